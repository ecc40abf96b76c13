//! `netsplit logs`: of one node as it is, of several merged by time.

mod merge;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};

use self::merge::{Merge, Sink};
use crate::{
    cli::LogsArgs,
    nearest, output,
    problem::Usage,
    shutdown::{Interrupt, Signal},
    targets::{self, Logged, Target},
};

/// Output is written in pieces of about so many bytes.
const PIECE: usize = 64 << 10;

pub async fn run(target: &dyn Target, args: &LogsArgs) -> Result<()> {
    let testnet = testnet(target, args.testnet.testnet.as_deref()).await?;
    let selectors: Vec<String> =
        args.nodes.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
    let nodes = select(&testnet, &target.logged(&testnet).await?, &selectors)?;
    let mut merge = Merge::new(nodes.iter().map(|node| target.log(&testnet, node, args.lines)).collect());
    // By the selectors, not by the number of nodes: a script's format must not change with a group's size.
    let is_one_by_name = nodes.len() == 1 && nodes == selectors;
    let width = nodes.iter().map(String::len).max().filter(|_| !is_one_by_name);
    let mut printer = Printer { nodes: &nodes, width, text: String::new(), failures: 0 };
    merge.past(&mut printer).await?;
    if args.follow {
        let interrupt = Interrupt::catch(&[Signal::CtrlC])?;
        merge.follow(&mut printer, interrupt.asked()).await?;
    }
    printer.flush()?;
    ensure!(printer.failures == 0, "{} of {} logs are incomplete", printer.failures, nodes.len());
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
            let hint = nearest::hint(unknown, &logged.nodes);
            return Err(Usage(format!("testnet `{testnet}` has no node `{unknown}`{hint}")).into());
        };
        nodes.extend(netsplit_spec::select(spec, &[others]).map_err(Usage)?.into_iter().flatten());
    }
    Ok(nodes.into_iter().collect())
}

struct Printer<'a> {
    nodes: &'a [String],
    /// Of the node's name before each line; none for lines without it.
    width: Option<usize>,
    /// Not written yet.
    text: String,
    failures: usize,
}

impl Sink for Printer<'_> {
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
