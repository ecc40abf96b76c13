//! Writes a dry run as text. Nodes and links are grouped, so that the output does not grow with the testnet.

use std::{
    collections::BTreeMap,
    io::{self, Write},
    time::Duration,
};

use netsplit_plan::{Effect, Ends, LinkDoes, NodeIndex, Stretch};
use netsplit_spec::{Links, ValidFault, format_duration};

use super::{Preview, names::Region};

/// The maximum number of lines for the combined effect of the faults in one stretch.
const MOST_LINES: usize = 40;
/// The maximum number of regions for which each pair gets its own line. Above it, one line summarizes a
/// region's links to all other regions.
const MOST_REGIONS: usize = 14;

pub fn write(out: &mut dyn Write, preview: &Preview<'_>) -> io::Result<()> {
    let valid = preview.valid;
    writeln!(out, "{} on {}, {} nodes", valid.name, valid.testnet, valid.nodes.len())?;
    if preview.base.all_alike().is_none() {
        writeln!(out, "\nLinks without a fault")?;
        write_lines(out, &between_regions(preview))?;
    }
    if valid.faults.iter().any(|fault| fault.live.is_some()) {
        writeln!(
            out,
            "`leader:` and `stake:` pick their nodes when a fault begins: those below are an example"
        )?;
    }
    if valid.faults.iter().any(|fault| fault.trigger.is_some()) {
        writeln!(
            out,
            "a fault with `height`, `log`, `after`, `awaits`, `halt`, `before` or `inTurn` waits for an event: its times below are a guess"
        )?;
    }
    for stretch in &preview.stretches {
        let time = |ms| format_duration(Duration::from_millis(ms));
        let faults =
            if stretch.faults.is_empty() { "no fault".to_owned() } else { stretch.faults.join(", ") };
        let phase = preview.phase(stretch);
        writeln!(out, "\n{} to {}  {phase}: {faults}", time(stretch.from_ms), time(stretch.to_ms))?;
        write_lines(
            out,
            &combined_effect(preview, stretch).unwrap_or_else(|| separate_effects(preview, stretch)),
        )?;
    }
    Ok(())
}

fn write_lines(out: &mut dyn Write, lines: &[String]) -> io::Result<()> {
    lines.iter().try_for_each(|line| writeln!(out, "  {line}"))
}

fn between_regions(preview: &Preview<'_>) -> Vec<String> {
    let regions = &preview.names.regions;
    let link = |from: &Region<'_>, to: &Region<'_>| preview.base.link(from.nodes[0], to.nodes[0]);
    let mut lines = Vec::new();
    for (place, from) in regions.iter().enumerate() {
        let name = from.selector();
        if from.nodes.len() > 1 {
            lines.push(format!("within {name}: {}", link(from, from)));
        }
        let others = regions.iter().enumerate().filter(|(other, _)| *other != place);
        if regions.len() > MOST_REGIONS {
            let links: Vec<Links> = others.map(|(_, to)| link(from, to)).collect();
            lines.push(format!("{name} -> other regions: {}", span(&links)));
            continue;
        }
        for (other, to) in others {
            let there = link(from, to);
            if there != link(to, from) {
                lines.push(format!("{name} -> {}: {there}", to.selector()));
            } else if place < other {
                lines.push(format!("{name} <-> {}: {there}", to.selector()));
            }
        }
    }
    lines
}

/// Returns a summary such as `latency 3ms to 120ms`, followed by the other fields if they are equal on all
/// links.
fn span(links: &[Links]) -> String {
    let latencies = || links.iter().map(|link| link.latency.unwrap_or_default());
    let least = format_duration(latencies().min().unwrap_or_default());
    let most = format_duration(latencies().max().unwrap_or_default());
    let mut rests = links.iter().map(|link| Links { latency: None, ..*link });
    let first = rests.next().unwrap_or_default();
    let rest = if rests.any(|rest| rest != first) {
        ", other fields as in the table".to_owned()
    } else if first.is_empty() {
        String::new()
    } else {
        format!(", {first}")
    };
    format!("latency {least} to {most}{rest}")
}

/// Describes the combined effect of a stretch's faults. Returns `None` if that takes too many lines.
fn combined_effect(preview: &Preview<'_>, stretch: &Stretch) -> Option<Vec<String>> {
    let names = &preview.names;
    let groups = stretch.links.groups()?;
    let suspended = by_value(&stretch.nodes);
    let clocks = by_value(&stretch.clocks);
    let ramps = preview.valid.faults.iter().filter_map(|fault| Some((&fault.id, fault.ramp?)));
    let ramps: Vec<_> = ramps.filter(|(id, _)| stretch.faults.contains(id)).collect();
    if ramps.len() + suspended.len() + clocks.len() + stretch.others.len() + groups.len() > MOST_LINES {
        return None;
    }
    let mut lines = Vec::new();
    lines.extend(
        ramps.iter().map(|(id, ramp)| format!("{id} reaches this after {}", format_duration(ramp.over))),
    );
    lines.extend(suspended.iter().map(|(what, nodes)| format!("{}: {}", names.set(nodes), what.as_str())));
    lines.extend(clocks.iter().map(|(offset, nodes)| format!("{}: clock {offset}", names.set(nodes))));
    lines.extend(stretch.others.iter().map(|other| format!("{}: {}", names.set(&other.nodes), other.does)));
    lines.extend(
        groups.iter().map(|group| links(preview, &group.from, &group.to, group.both_ways, group.does)),
    );
    let nodes = preview.valid.nodes.len();
    let others = nodes * (nodes - 1) - groups.iter().map(|group| group.links).sum::<usize>();
    if others > 0 {
        let rest = if groups.is_empty() { "all" } else { "the other" };
        let does =
            preview.base.all_alike().map_or("as without a fault".to_owned(), |links| links.to_string());
        lines.push(format!("{rest} {others} links: {does}"));
    }
    Some(lines)
}

fn by_value<T: Copy + Ord>(nodes: &[(NodeIndex, T)]) -> BTreeMap<T, Vec<NodeIndex>> {
    let mut groups: BTreeMap<T, Vec<NodeIndex>> = BTreeMap::new();
    for (node, value) in nodes {
        groups.entry(*value).or_default().push(*node);
    }
    groups
}

fn links(
    preview: &Preview<'_>,
    from: &[NodeIndex],
    to: &[NodeIndex],
    both_ways: bool,
    does: LinkDoes,
) -> String {
    let arrow = if both_ways { "<->" } else { "->" };
    let does = match does {
        LinkDoes::Cut => "cut".to_owned(),
        LinkDoes::Shape(links) => links.to_string(),
    };
    format!("{} {arrow} {}: {does}", preview.names.set(from), preview.names.set(to))
}

/// Describes each fault separately. Only the faults that begin with this stretch are included, so that a long
/// fault is not described a hundred times.
fn separate_effects(preview: &Preview<'_>, stretch: &Stretch) -> Vec<String> {
    let beginning =
        preview.valid.faults.iter().filter(|fault| fault.at.as_millis() as u64 == stretch.from_ms);
    let mut lines: Vec<String> = beginning.map(|fault| effect_of(preview, stretch, fault)).collect();
    if lines.len() < stretch.faults.len() {
        lines.push("the earlier faults remain active".to_owned());
    }
    lines
}

fn effect_of(preview: &Preview<'_>, stretch: &Stretch, fault: &ValidFault) -> String {
    let does = match stretch.links.rules().find(|rule| rule.fault == fault.id) {
        Some(rule) => match &rule.ends {
            Ends::Sides(sides) => format!("{}: cut between these sides", preview.names.sides(sides)),
            Ends::Between { from, to, one_way } => links(preview, from, to, !one_way, rule.does),
        },
        None => {
            Effect::of_valid(fault, &fault.kind).rename(|nodes| vec![preview.names.set(nodes)]).to_string()
        }
    };
    let ramp = fault.ramp.map(|ramp| format!(", reached after {}", format_duration(ramp.over)));
    format!("{} by itself: {does}{}", fault.id, ramp.unwrap_or_default())
}
