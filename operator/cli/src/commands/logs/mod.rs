//! `netsplit logs`: of one node as it is, of several merged by time.

mod merge;

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result, ensure};
use futures::{Stream, StreamExt as _, stream};

use self::merge::{Added, Merge, Sink};
use crate::{
    cli::LogsArgs,
    output,
    problem::Usage,
    shutdown::{Interrupt, Signal},
    targets::{self, Logged, Target},
};

/// Output is written in pieces of about so many bytes.
const PIECE: usize = 64 << 10;
/// How often a followed testnet is asked for new nodes.
const NEW_NODES_EVERY: Duration = Duration::from_secs(2);

pub async fn run(target: &dyn Target, args: &LogsArgs) -> Result<()> {
    let testnet = testnet(target, args.testnet.testnet.as_deref()).await?;
    let selectors: Vec<String> =
        args.nodes.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
    let logged = target.logged(&testnet).await?;
    let nodes = select(&testnet, &logged, &selectors)?;
    let mut merge = Merge::new(nodes.iter().map(|node| target.log(&testnet, node, args.lines)).collect());
    // By the selectors, not by the number of nodes: a script's format must not change with a group's size.
    let is_one_by_name = nodes.len() == 1 && nodes == selectors;
    let width = nodes.iter().map(String::len).max().filter(|_| !is_one_by_name);
    let mut printer = Printer { nodes, width, text: String::new(), failures: 0 };
    merge.past(&mut printer).await?;
    if args.follow {
        let interrupt = Interrupt::catch(&[Signal::CtrlC])?;
        let added = added(target, &testnet, &selectors, logged.nodes);
        merge.follow(&mut printer, added, interrupt.asked()).await?;
    }
    printer.flush()?;
    ensure!(printer.failures == 0, "{} of {} logs are incomplete", printer.failures, printer.nodes.len());
    Ok(())
}

/// The testnet meant: running or not.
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

/// The nodes of the selectors; without any, all. A node's name needs no spec: its log outlives a `scale`.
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

/// The whole logs of the selected nodes that are not `known`, as they appear.
fn added<'a>(
    target: &'a dyn Target,
    testnet: &'a str,
    selectors: &'a [String],
    known: Vec<String>,
) -> impl Stream<Item = Added> {
    let rounds = stream::unfold(known, move |mut known| async move {
        tokio::time::sleep(NEW_NODES_EVERY).await;
        // A testnet that is gone has no new node; its logs tell of that themselves.
        let logged = target.logged(testnet).await.unwrap_or_default();
        let mut new = Vec::new();
        for node in select(testnet, &logged, selectors).unwrap_or_default() {
            // A pod has no log until its container has started.
            if !known.contains(&node) && target.end_of_log(testnet, &node, 0).await.is_ok() {
                known.push(node.clone());
                new.push(Added { log: target.log(testnet, &node, None), node });
            }
        }
        Some((stream::iter(new), known))
    });
    rounds.flatten()
}

struct Printer {
    nodes: Vec<String>,
    /// Of the node's name before each line; none for lines without it.
    width: Option<usize>,
    /// Not written yet.
    text: String,
    failures: usize,
}

impl Sink for Printer {
    fn add(&mut self, node: String) {
        self.width = self.width.map(|width| width.max(node.len()));
        self.nodes.push(node);
    }

    fn line(&mut self, log: usize, line: &str) -> Result<()> {
        if let Some(width) = self.width {
            let name = format!("{:<width$} | ", self.nodes[log]);
            self.text.push_str(&name);
        }
        self.text.push_str(line);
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
