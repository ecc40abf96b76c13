//! `netsplit logs`: prints the log of one node, or the logs of several nodes merged by time.

mod merge;
mod process;

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result, ensure};
use futures::{Stream, StreamExt as _, stream};
use netsplit_engine::log_text::{split_tag, without_colours};

use self::merge::{Added, Merge, Sink};
use crate::{
    cli::LogsArgs,
    output,
    problem::Usage,
    shutdown::{Interrupt, Signal},
    targets::{self, Logged, Target},
};

/// The approximate number of bytes that are buffered before they are written.
const PIECE: usize = 64 << 10;
/// How often `--follow` checks the testnet for new nodes.
const NEW_NODES_EVERY: Duration = Duration::from_secs(2);

pub async fn run(target: &dyn Target, args: &LogsArgs) -> Result<()> {
    let testnet = testnet(target, args.testnet.testnet.as_deref()).await?;
    let selectors: Vec<String> =
        args.nodes.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
    let logged = target.logged(&testnet).await?;
    let nodes = select(&testnet, &logged, &selectors)?;
    let only = args.process.as_deref();
    let sidecars = logged.spec.as_ref().map(|spec| process::sidecars(spec, &nodes));
    if let Some((name, sidecars)) = only.zip(sidecars.as_ref()) {
        process::ensure_known(name, sidecars)?;
    }
    let open = |node: &str, lines| match only {
        Some(name) => {
            let name = process::logged_name(logged.spec.as_ref(), node, name);
            process::only(target.log(&testnet, node, None), name.to_owned(), lines)
        }
        None => target.log(&testnet, node, lines),
    };
    let mut merge = Merge::new(nodes.iter().map(|node| open(node, args.lines)).collect());
    // The format depends on the selectors rather than on the number of nodes, so that a script's input does
    // not change with the size of a group.
    let is_one_by_name = nodes.len() == 1 && nodes == selectors;
    let width = nodes.iter().map(String::len).max().filter(|_| !is_one_by_name);
    let suffix = sidecars.iter().flatten().map(|name| 1 + name.len()).max().filter(|_| only.is_none());
    let width = width.map(|width| width + suffix.unwrap_or_default());
    let mut printer = Printer { nodes, width, text: String::new(), failures: 0 };
    merge.past(&mut printer).await?;
    if args.follow {
        let interrupt = Interrupt::catch(&[Signal::CtrlC])?;
        let added = added(target, &testnet, &selectors, logged.nodes)
            .map(|node| Added { log: open(&node, None), node });
        merge.follow(&mut printer, added, interrupt.signalled()).await?;
    }
    printer.flush()?;
    ensure!(printer.failures == 0, "{} of {} logs are incomplete", printer.failures, printer.nodes.len());
    Ok(())
}

/// Returns the name of the testnet that the command refers to, which does not have to be running.
async fn testnet(target: &dyn Target, name: Option<&str>) -> Result<String> {
    if let Some(name) = name {
        return Ok(name.to_owned());
    }
    let mut all = target.names().await?;
    if all.len() == 1 {
        return Ok(all.remove(0));
    }
    targets::find(target, None).await.map(|found| found.state.name)
}

/// Returns the nodes that match the selectors, or all nodes if there are no selectors. Node names are
/// resolved without the spec, because a node's log remains after `scale` has removed the node.
fn select(testnet: &str, logged: &Logged, selectors: &[String]) -> Result<Vec<String>> {
    ensure!(!logged.nodes.is_empty(), "testnet `{testnet}` has left no logs");
    let is_node = |selector: &&String| logged.nodes.contains(selector);
    let mut nodes: BTreeSet<String> = selectors.iter().filter(is_node).cloned().collect();
    if selectors.is_empty() {
        nodes.extend(logged.nodes.iter().cloned());
    }
    let others: Vec<String> = selectors.iter().filter(|selector| !is_node(selector)).cloned().collect();
    if let Some(unknown) = others.first() {
        let Some(spec) = &logged.spec else {
            let hint = netsplit_spec::typo_hint(unknown, &logged.nodes);
            return Err(Usage(format!("testnet `{testnet}` has no node `{unknown}`{hint}")).into());
        };
        nodes.extend(netsplit_spec::select(spec, &[others]).map_err(Usage)?.into_iter().flatten());
    }
    Ok(nodes.into_iter().collect())
}

/// Returns a stream that yields the name of each selected node that appears and is not in `known`.
fn added<'a>(
    target: &'a dyn Target,
    testnet: &'a str,
    selectors: &'a [String],
    known: Vec<String>,
) -> impl Stream<Item = String> {
    let rounds = stream::unfold(known, move |mut known| async move {
        tokio::time::sleep(NEW_NODES_EVERY).await;
        // Ignore errors: a testnet that is gone has no new nodes, and its open logs report the problem
        // themselves.
        let logged = target.logged(testnet).await.unwrap_or_default();
        let mut new = Vec::new();
        for node in select(testnet, &logged, selectors).unwrap_or_default() {
            // A pod has no log until its container has started.
            if !known.contains(&node) && target.end_of_log(testnet, &node, 0).await.is_ok() {
                known.push(node.clone());
                new.push(node);
            }
        }
        Some((stream::iter(new), known))
    });
    rounds.flatten()
}

struct Printer {
    nodes: Vec<String>,
    /// The width of the node name before each line, or `None` if lines have no such prefix.
    width: Option<usize>,
    /// The output that has not been written yet.
    text: String,
    failures: usize,
}

impl Sink for Printer {
    fn add(&mut self, node: String) {
        self.width = self.width.map(|width| width.max(node.len()));
        self.nodes.push(node);
    }

    fn line(&mut self, log: usize, mut line: &str) -> Result<()> {
        if let Some(width) = self.width {
            let (sidecar, text) = split_tag(line);
            let node = &self.nodes[log];
            let source = sidecar.map_or_else(|| node.clone(), |sidecar| format!("{node}/{sidecar}"));
            let prefix = format!("{source:<width$} | ");
            self.text.push_str(&prefix);
            line = text;
        }
        self.text.push_str(&without_colours(line));
        self.text.push('\n');
        if self.text.len() >= PIECE { self.flush() } else { Ok(()) }
    }

    fn failure(&mut self, log: usize, error: anyhow::Error) -> Result<()> {
        self.flush()?;
        if self.nodes.len() == 1 {
            return Err(error);
        }
        self.failures += 1;
        eprintln!("warning: {}: {error:#}", self.nodes[log]);
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        output::try_print(&std::mem::take(&mut self.text)).context("cannot write to standard output")
    }
}
