//! An outcome that fits into an object's status.

use netsplit_engine::outcome::{LinkSnapshot, RunOutcome, Series};
use netsplit_plan::experiment::Verdict;

/// Heights in a slim outcome: some 60 KiB.
const MAX_HEIGHTS: usize = 10_000;
/// Links in it, over all snapshots: some 200 KiB.
const MAX_LINKS: usize = 1_200;
/// Bytes of a text in it: two sides of a hundred nodes each fit.
const MAX_TEXT: usize = 4_000;
/// Bytes of a slim outcome as JSON: etcd takes 1.5 MiB in one object, and an object's status holds more than
/// the outcome.
const MAX_BYTES: usize = 600_000;

/// As JSON that is small enough for an object of Kubernetes: few points, and of very many links some, those
/// that are not as configured first. The larger the run, the less of each; every count is there.
pub fn to_json(outcome: &RunOutcome) -> serde_json::Result<String> {
    let mut part = 1;
    loop {
        let json = serde_json::to_string(&slimmer(outcome, part))?;
        if json.len() <= MAX_BYTES || part > MAX_TEXT {
            return Ok(json);
        }
        part *= 4;
    }
}

/// With one `part` of what a slim outcome may hold.
fn slimmer(outcome: &RunOutcome, part: usize) -> RunOutcome {
    let heights = outcome.series.points.len() * outcome.nodes.len().max(1);
    let step = heights.div_ceil((MAX_HEIGHTS / part).max(1)).max(1);
    let points = outcome.series.points.iter().step_by(step).cloned().collect();
    let most = MAX_LINKS / part / outcome.links.len().max(1);
    let snapshot = |snapshot: &LinkSnapshot| {
        let mut links = snapshot.links.clone();
        if links.len() > most {
            links.sort_by_key(|link| link.problem.is_none());
            links.truncate(most);
        }
        LinkSnapshot { links, ..snapshot.clone() }
    };
    let mut slim = RunOutcome {
        series: Series { points },
        links: outcome.links.iter().map(snapshot).collect(),
        ..outcome.clone()
    };
    let most = MAX_TEXT / part;
    for fault in &mut slim.faults {
        shorten(&mut fault.description, most);
        shorten(&mut fault.evidence, most);
    }
    for line in slim.exits.iter_mut().flat_map(|event| &mut event.exit.lines) {
        shorten(line, most);
    }
    // The end of an output says most.
    for script in &mut slim.scripts {
        let start = script.output.ceil_char_boundary(script.output.len().saturating_sub(4 * most));
        if start > 0 {
            script.output.replace_range(..start, "(earlier output is left out)\n");
        }
    }
    let Verdict { expectations, reasons, .. } = &mut slim.verdict;
    for result in expectations.iter_mut() {
        shorten(&mut result.detail, most);
    }
    for reason in reasons.iter_mut() {
        shorten(reason, most);
    }
    slim.timeline.iter_mut().for_each(|event| shorten(&mut event.text, most));
    slim
}

/// Cuts a text off after so many bytes, and says how much of it is missing.
pub fn shorten(text: &mut String, most: usize) {
    if text.len() > most {
        let end = text.floor_char_boundary(most);
        let missing = text.len() - end;
        text.truncate(end);
        let rest = format!("... ({missing} more bytes)");
        text.push_str(&rest);
    }
}

#[cfg(test)]
mod tests {
    use netsplit_engine::outcome::{FaultOutcome, LinkOutcome, NodeOutcome, sample};
    use netsplit_plan::experiment::TimelineEvent;

    use super::*;

    /// Of a thousand nodes, with as many faults and events as there can be.
    #[test]
    fn the_largest_run_fits_into_an_object() {
        let nodes: Vec<String> = (0..1_000).map(|n| format!("validator-{n}")).collect();
        let mut outcome = sample::failed();
        let link = outcome.links[0].links[0].clone();
        let wrong = LinkOutcome { problem: Some("it lost 9 %".to_owned()), ..link.clone() };
        outcome.links[0].links = [vec![link; 2_000], vec![wrong]].concat();
        outcome.nodes = nodes
            .iter()
            .map(|name| NodeOutcome {
                name: name.clone(),
                final_height: 80,
                final_id: "c0ffee".repeat(10),
                peak_memory_bytes: Some(1 << 30),
            })
            .collect();
        let fault = FaultOutcome {
            description: nodes.join(",").repeat(40),
            links: 999_000,
            ..outcome.faults[0].clone()
        };
        outcome.faults = vec![fault; 100];
        let event = TimelineEvent { text: "what happened ".repeat(100), ..outcome.timeline[0].clone() };
        outcome.timeline = vec![event; 1_000];

        let json = to_json(&outcome).unwrap();
        assert!(json.len() <= MAX_BYTES, "{} bytes", json.len());
        let slim: RunOutcome = serde_json::from_str(&json).unwrap();
        assert_eq!((slim.verdict.phase, slim.faults.len()), (outcome.verdict.phase, 100));
        assert_eq!((slim.faults[99].links, slim.links[0].counts), (999_000, outcome.links[0].counts));
        assert!(slim.links[0].links[0].problem.is_some(), "the worst comes first");

        let usual = sample::passed();
        let whole = serde_json::to_string(&usual).unwrap();
        assert_eq!(to_json(&usual).unwrap(), whole, "nothing is left out of a small one");
    }
}
