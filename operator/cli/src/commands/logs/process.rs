//! Selects the lines of one process from a node's log.

use std::collections::VecDeque;

use anyhow::Result;
use futures::{StreamExt as _, stream};
use netsplit_engine::log_text::split_tag;
use netsplit_plan::plan_testnet;
use netsplit_spec::{MAIN_PROCESS, Testnet};

use crate::{
    problem::Usage,
    targets::{LogEntry, Updates},
};

/// Returns the sorted names of the entries of `sidecars` that any of these nodes runs.
pub(super) fn sidecars(spec: &Testnet, nodes: &[String]) -> Vec<String> {
    let plan = plan_testnet(spec);
    let mut names = Vec::new();
    // A node that `scale` has removed may have had any of the sidecars.
    let has_removed = nodes.iter().any(|name| plan.node(name).is_none());
    for node in plan.nodes.iter().filter(|node| has_removed || nodes.contains(&node.name)) {
        names.extend(node.processes.entries().map(|entry| entry.written.name.clone()));
    }
    names.sort();
    names.dedup();
    names
}

/// Returns the name under which the process `name` appears in a node's log.
pub(super) fn logged_name<'a>(spec: Option<&Testnet>, node: &str, name: &'a str) -> &'a str {
    spec.and_then(|spec| spec.processes_of(spec.group_of(node)?).running_name(name)).unwrap_or(name)
}

pub(super) fn ensure_known(name: &str, sidecars: &[String]) -> Result<()> {
    let known: Vec<&str> = sidecars.iter().map(String::as_str).chain([MAIN_PROCESS]).collect();
    if known.contains(&name) {
        return Ok(());
    }
    Err(Usage(format!("--process: these nodes have no process `{name}`: use `{}`", known.join("` or `")))
        .into())
}

/// Returns the lines of one process, without their tags. `last` limits the lines that were already written.
pub(super) fn only(log: Updates<LogEntry>, process: String, mut last: Option<usize>) -> Updates<LogEntry> {
    let mut kept = VecDeque::new();
    // The final `None` releases the kept lines of a log that ends without a marker.
    let entries = log.map(Some).chain(stream::iter([None]));
    let released = entries.flat_map(move |entry| {
        if let Some(Ok(LogEntry::Line { at, text })) = entry {
            let (sidecar, text) = split_tag(&text);
            if sidecar.unwrap_or(MAIN_PROCESS) == process {
                kept.push_back(Ok(LogEntry::Line { at, text: text.to_owned() }));
            }
        } else {
            last = None;
            kept.extend(entry);
        }
        let Some(count) = last else { return stream::iter(std::mem::take(&mut kept)) };
        kept.drain(..kept.len().saturating_sub(count));
        stream::iter(VecDeque::new())
    });
    released.boxed()
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    #[tokio::test]
    async fn the_last_lines_are_those_of_the_process() {
        let shown = async |process: &str, last| {
            let written =
                ["[sidecar app] 1", "[sidecar app] 2", "a", "b", "|", "[sidecar app] 3", "[sidecar app] 4"];
            let entries = written.map(|text| match text {
                "|" => Ok(LogEntry::UpToDate),
                _ => Ok(LogEntry::Line { at: Timestamp::MIN, text: text.to_owned() }),
            });
            let texts =
                only(stream::iter(entries).boxed(), process.to_owned(), last).map(|entry| {
                    match entry.unwrap() {
                        LogEntry::Line { text, .. } => text,
                        LogEntry::UpToDate => "|".to_owned(),
                    }
                });
            texts.collect::<String>().await
        };
        assert_eq!(shown("app", Some(1)).await, "2|34");
        assert_eq!(shown("app", Some(0)).await, "|34");
        assert_eq!(shown("node", None).await, "ab|");
    }
}
