//! Writes a dry run as JSON. Scripts rely on the keys, so do not rename them.
//!
//! The output can have a million rows. They are therefore written one at a time, from fragments that
//! `serde_json` serializes only once.

use std::io::{self, Write};

use netsplit_plan::{Ends, LinkDoes, LinkRule, Stretch};
use netsplit_spec::Links;
use serde_json::{Value, json};

use super::Preview;

/// The maximum number of `links` and `others` rows in all phases together. Above it, each row names groups of
/// nodes, and the output has the key `grouped`.
const MOST_ROWS: usize = 1_000_000;
const ROW_START: &str = "\n        {";
const FIELD_START: &str = "\n          ";
const ROW_END: &str = "\n        }";

pub fn write(out: &mut dyn Write, preview: &Preview<'_>) -> io::Result<()> {
    let rows = |stretch: &Stretch| {
        stretch.links.most_links() + stretch.others.iter().map(|other| other.nodes.len()).sum::<usize>()
    };
    let is_grouped = preview.stretches.iter().map(rows).sum::<usize>() > MOST_ROWS;
    let nodes = preview.valid.nodes.iter().map(|name| json!(name).to_string()).collect();
    let mut writer = Writer { preview, is_grouped, nodes, asked: vec![None; preview.base.zones().pow(2)] };
    write!(out, "{{")?;
    if is_grouped {
        write!(out, "\n  \"baseLinks\": {},", indented(&base_links(preview), "\n  "))?;
    }
    write!(out, "\n  \"experiment\": {},", json!(preview.valid.name))?;
    if is_grouped {
        write!(out, "\n  \"grouped\": true,")?;
    }
    write!(out, "\n  \"phases\": [")?;
    for (place, stretch) in preview.stretches.iter().enumerate() {
        write!(out, "{}\n    {{", if place > 0 { "," } else { "" })?;
        writer.phase(out, stretch)?;
        write!(out, "\n    }}")?;
    }
    let end = if preview.stretches.is_empty() { "" } else { "\n  " };
    writeln!(out, "{end}],\n  \"testnet\": {}\n}}", json!(preview.valid.testnet))
}

/// Returns the quality of the links without any fault, either between all nodes or between each pair of
/// regions.
fn base_links(preview: &Preview<'_>) -> Value {
    let row = |from: String, to: String, asked: Links| {
        (!asked.is_empty()).then(|| json!({ "from": from, "to": to, "asked": asked }))
    };
    if let Some(asked) = preview.base.all_alike() {
        return row("all nodes".to_owned(), "all nodes".to_owned(), asked).into_iter().collect();
    }
    let regions = &preview.names.regions;
    let pairs = regions.iter().flat_map(|from| regions.iter().map(move |to| (from, to)));
    pairs
        .filter_map(|(from, to)| {
            row(from.selector(), to.selector(), preview.base.link(from.nodes[0], to.nodes[0]))
        })
        .collect()
}

/// Pretty-prints a value. `line_start` is a line feed followed by the value's indentation.
fn indented(value: &Value, line_start: &str) -> String {
    format!("{value:#}").replace('\n', line_start)
}

struct Writer<'a> {
    preview: &'a Preview<'a>,
    is_grouped: bool,
    /// The names of the nodes, serialized as JSON.
    nodes: Vec<String>,
    /// A cache of the last link quality that was written for each pair of zones, with its JSON.
    asked: Vec<Option<(Links, String)>>,
}

impl Writer<'_> {
    fn phase(&mut self, out: &mut dyn Write, stretch: &Stretch) -> io::Result<()> {
        let mut rows = Rows::begin(out, "clocks")?;
        for (node, offset) in &stretch.clocks {
            rows.add(&[("node", &self.nodes[*node]), ("offsetMs", &offset.as_millis().to_string())])?;
        }
        rows.end()?;
        write!(out, "\n      \"faults\": {},", indented(&json!(stretch.faults), "\n      "))?;
        write!(out, "\n      \"fromMs\": {},", stretch.from_ms)?;
        let mut rows = Rows::begin(out, "links")?;
        if self.is_grouped {
            stretch.links.rules().try_for_each(|rule| self.rule(&mut rows, rule))?;
        } else {
            self.links(&mut rows, stretch)?;
        }
        rows.end()?;
        let mut rows = Rows::begin(out, "nodes")?;
        for alike in stretch.nodes.chunk_by(|(_, one), (_, next)| one == next) {
            let fault = json!(alike[0].1).to_string();
            alike
                .iter()
                .try_for_each(|(node, _)| rows.add(&[("fault", &fault), ("node", &self.nodes[*node])]))?;
        }
        rows.end()?;
        let mut rows = Rows::begin(out, "others")?;
        for other in &stretch.others {
            let does = json!(other.does).to_string();
            if self.is_grouped {
                rows.add(&[
                    ("does", &does),
                    ("node", &json!(self.preview.names.set(&other.nodes)).to_string()),
                ])?;
            } else {
                other
                    .nodes
                    .iter()
                    .try_for_each(|node| rows.add(&[("does", &does), ("node", &self.nodes[*node])]))?;
            }
        }
        rows.end()?;
        write!(out, "\n      \"phase\": {},", json!(self.preview.phase(stretch)))?;
        write!(out, "\n      \"toMs\": {}", stretch.to_ms)
    }

    /// Writes a row for each directed link that is cut or shaped. The cut links come first.
    fn links(&mut self, rows: &mut Rows<'_>, stretch: &Stretch) -> io::Result<()> {
        let base = &self.preview.base;
        if stretch.links.rules().any(|rule| rule.does == LinkDoes::Cut) {
            for (from, name) in self.nodes.iter().enumerate() {
                for (to, does) in &stretch.links.leaving(from) {
                    if matches!(does, LinkDoes::Cut) {
                        rows.add(&[("cut", "true"), ("from", name), ("to", &self.nodes[*to])])?;
                    }
                }
            }
        }
        for (from, name) in self.nodes.iter().enumerate() {
            for (to, does) in &stretch.links.leaving(from) {
                let LinkDoes::Shape(links) = does else { continue };
                let last = &mut self.asked[base.zone(from) * base.zones() + base.zone(*to)];
                last.take_if(|(last, _)| last != links);
                let (_, asked) = last.get_or_insert_with(|| (*links, indented(&json!(links), FIELD_START)));
                rows.add(&[("asked", asked), ("from", name), ("to", &self.nodes[*to])])?;
            }
        }
        Ok(())
    }

    /// Writes the rows for the effect of one fault, without regard to other faults.
    fn rule(&self, rows: &mut Rows<'_>, rule: &LinkRule) -> io::Result<()> {
        let names = &self.preview.names;
        let ends = match &rule.ends {
            Ends::Sides(sides) if sides.len() == 2 => {
                [[0, 1], [1, 0]].into_iter().map(|ends| ends.map(|side| names.set(&sides[side]))).collect()
            }
            Ends::Sides(sides) => {
                let sides = names.sides(sides);
                vec![[sides.clone(), sides]]
            }
            Ends::Between { from, to, one_way } => {
                let there = [names.set(from), names.set(to)];
                let back = (!one_way).then(|| [there[1].clone(), there[0].clone()]);
                [there].into_iter().chain(back).collect()
            }
        };
        let (key, does) = match rule.does {
            LinkDoes::Cut => ("cut", "true".to_owned()),
            LinkDoes::Shape(links) => ("asked", indented(&json!(links), FIELD_START)),
        };
        for [from, to] in ends {
            rows.add(&[(key, &does), ("from", &json!(from).to_string()), ("to", &json!(to).to_string())])?;
        }
        Ok(())
    }
}

/// A writer for a list of objects in a phase. It ends the list with a comma, because more keys follow.
struct Rows<'w> {
    out: &'w mut dyn Write,
    is_empty: bool,
    row: String,
}

impl<'w> Rows<'w> {
    fn begin(out: &'w mut dyn Write, key: &str) -> io::Result<Self> {
        write!(out, "\n      \"{key}\": [")?;
        Ok(Self { out, is_empty: true, row: String::new() })
    }

    /// Writes one object. Each field is a key and a value that is already serialized as JSON.
    fn add(&mut self, fields: &[(&str, &str)]) -> io::Result<()> {
        self.row.clear();
        if !std::mem::take(&mut self.is_empty) {
            self.row.push(',');
        }
        self.row.push_str(ROW_START);
        for (key, value) in fields {
            self.row.push_str(FIELD_START);
            self.row.push('"');
            self.row.push_str(key);
            self.row.push_str("\": ");
            self.row.push_str(value);
            self.row.push(',');
        }
        self.row.pop();
        self.row.push_str(ROW_END);
        self.out.write_all(self.row.as_bytes())
    }

    fn end(self) -> io::Result<()> {
        write!(self.out, "{}],", if self.is_empty { "" } else { "\n      " })
    }
}
