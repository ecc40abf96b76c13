//! `netsplit start`, and the wait for a testnet's first final block, which `up` and `run` share.

use std::time::Duration;

use anyhow::{Result, bail};
use futures::TryStreamExt as _;
use indicatif::ProgressBar;
use netsplit_plan::experiment::{Reason, last_error};
use netsplit_proto::control::{Node, NodeState, ProcessState, Testnet as State, TestnetState};
use netsplit_spec::Testnet;

use super::{
    first_start::FirstStart,
    start_hints,
    start_problems::StartProblems,
    start_timeout::{StartTimeout, time_to_genesis},
    up,
};
use crate::{
    cli::StartArgs,
    output::spinner,
    shutdown::Interrupt,
    targets::{Launched, Target, stays_down},
    units,
};

/// How often the last state is looked at again. A testnet sends its state only when that changes, but a problem
/// may have to be shown because it lasts.
const REVIEW_EVERY: Duration = Duration::from_secs(1);
/// How much of a log is read to find the error in its last line.
const LAST_LINE_BYTES: u64 = 4_096;

/// A node was not up at the genesis time.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct LateForGenesis(String);

/// Returns the reason code of a run whose testnet has failed to start with this error.
pub fn reason_of(error: &anyhow::Error) -> Reason {
    if error.is::<LateForGenesis>() { Reason::LateForGenesis } else { Reason::TestnetNotStarted }
}

/// Resumes a stopped testnet.
pub async fn run(target: &dyn Target, args: &StartArgs) -> Result<()> {
    let name = match args.name.name() {
        Some(name) => name.to_owned(),
        None => match target.stopped().await?.as_slice() {
            [name] => name.clone(),
            [] => bail!("no testnet is stopped {}: `netsplit up` creates one", target.place()),
            several => bail!("several testnets are stopped: name one of {}", several.join(", ")),
        },
    };
    let launch = async |interrupt: &Interrupt| target.resume(&name, interrupt).await;
    up::bring_up(target, launch, StartTimeout::new(args.timeout, target.default_timeout()), true).await
}

/// Returns how long a new testnet may take to finalize its first block.
pub fn start_timeout(target: &dyn Target, testnet: &Testnet, given: Option<units::Duration>) -> StartTimeout {
    StartTimeout::new(given, target.default_timeout() + testnet.first_final())
}

/// Returns a hint if a link's rate is so low that sessions may time out while they open. Otherwise returns an
/// empty string.
fn narrow_links(testnet: &Testnet) -> String {
    const NARROW_BITS: u64 = 100_000;
    let rates = testnet.links.iter().flat_map(|base| {
        let of_rows = base.rows().into_iter().map(|row| row.links.rate);
        of_rows.chain([base.links.rate]).flatten()
    });
    let Some(rate) = rates.min().filter(|rate| *rate < NARROW_BITS) else { return String::new() };
    format!(
        "`links` has a rate of {}, which may be too low for the nodes to open their sessions and to vote: raise it\n",
        netsplit_spec::units::format_bits(rate)
    )
}

/// Waits until every node has a final block, or a new final block if the testnet was resumed. Shows progress
/// on standard error.
pub async fn first_final(
    target: &dyn Target,
    launched: &mut Launched,
    start_timeout: StartTimeout,
) -> Result<State> {
    wait_for(Goal::FirstFinal, target, launched, start_timeout, false, &mut FirstStart::default()).await
}

/// What the start of a testnet has to reach.
#[derive(Clone, Copy)]
pub enum Goal {
    FirstFinal,
    /// A node runs. With `interpose.firstStart`, it gets no further without the experiment.
    Launched,
}

impl Goal {
    fn is_reached(self, state: &State) -> bool {
        match self {
            Self::FirstFinal => {
                state.state() == TestnetState::Running
                    && !state.nodes.is_empty()
                    && state.nodes.iter().all(|node| node.final_height > state.resumed_height)
            }
            Self::Launched => state.nodes.iter().any(|node| node.state() == NodeState::Running),
        }
    }
}

/// Works like [`first_final`] for any goal. It measures the start, and shows no progress if `is_quiet` is set.
pub async fn wait_for(
    goal: Goal,
    target: &dyn Target,
    launched: &mut Launched,
    start_timeout: StartTimeout,
    is_quiet: bool,
    first_start: &mut FirstStart,
) -> Result<State> {
    let mut problems = StartProblems::default();
    let started =
        follow_start(goal, target, launched, start_timeout, is_quiet, first_start, &mut problems).await;
    if let Some(problem) = problems.withheld().filter(|_| started.is_err() && !is_quiet) {
        eprintln!("{} was waiting: {problem}", launched.name);
    }
    started
}

async fn follow_start(
    goal: Goal,
    target: &dyn Target,
    launched: &mut Launched,
    start_timeout: StartTimeout,
    is_quiet: bool,
    first_start: &mut FirstStart,
    problems: &mut StartProblems,
) -> Result<State> {
    let spinner = if is_quiet { ProgressBar::hidden() } else { spinner() };
    let began = tokio::time::Instant::now();
    let mut deadline = start_timeout.begin(began);
    let mut last = String::from("no state was received");
    // Without a terminal, there is no progress line to show the countdown.
    let mut announces_genesis = spinner.is_hidden() && !is_quiet;
    let mut latest = State::default();
    loop {
        if let Some(problem) = problems.see(&latest, tokio::time::Instant::now()).filter(|_| !is_quiet) {
            spinner.suspend(|| eprintln!("{} waits: {problem}", latest.name));
        }
        let next = tokio::select! {
            next = tokio::time::timeout_at(deadline.at, launched.states.try_next()) => next,
            () = tokio::time::sleep(REVIEW_EVERY) => continue,
        };
        let Ok(next) = next else {
            spinner.finish_and_clear();
            let diagnosis = launched.handle.diagnosis().await;
            let problem = problems.take_recent();
            let why = if diagnosis.contains(&problem) { String::new() } else { format!("{problem}\n") };
            // The spec is only needed for a hint, so an error is ignored.
            let testnet = launched.handle.current_spec().await.ok();
            let genesis =
                testnet.as_ref().and_then(Testnet::genesis_difference).map(|text| format!("{text}\n"));
            let mut hints = Vec::from_iter(unopened_port(&latest.nodes));
            hints.extend(start_hints::find(target, launched, &latest.nodes).await);
            bail!(
                "no block was final on every node after {} s: {last}; `--timeout` sets how long to wait\n{}{}{}{why}{diagnosis}",
                (deadline.at - began).as_secs(),
                hints.into_iter().map(|hint| hint + "\n").collect::<String>(),
                genesis.unwrap_or_default(),
                testnet.as_ref().map_or_default(narrow_links),
            );
        };
        let Some(state) = next? else {
            spinner.finish_and_clear();
            bail!("the testnet went away:\n{}", launched.handle.diagnosis().await);
        };
        if state.state() == TestnetState::Failed || lacks_first_block(&state) {
            spinner.finish_and_clear();
            let why = format!("testnet `{}` cannot start: {}", state.name, state.problem);
            anyhow::ensure!(!state.is_late_for_genesis, LateForGenesis(why));
            bail!(why);
        }
        if let Some(left) = time_to_genesis(&state).filter(|_| announces_genesis) {
            announces_genesis = false;
            eprintln!("{} waits: the genesis is in {:.0} s", state.name, left.as_secs_f64());
        }
        first_start.see(&state, tokio::time::Instant::now());
        deadline.update(&state, tokio::time::Instant::now());
        last = progress(&state);
        spinner.set_message(last.clone());
        if goal.is_reached(&state) {
            spinner.finish_and_clear();
            return Ok(state);
        }
        if let Some(node) = state.nodes.iter().find(|node| stays_down(node)) {
            spinner.finish_and_clear();
            // The log only adds a cause, so an error is ignored.
            let log =
                target.end_of_log(&launched.name, &node.name, LAST_LINE_BYTES).await.unwrap_or_default();
            let mut lines = vec![early_exit(node, &String::from_utf8_lossy(&log))];
            lines.extend(start_hints::find(target, launched, std::slice::from_ref(node)).await);
            bail!(lines.join("\n"));
        }
        latest = state;
    }
}

/// Returns whether the chain begins above height 1. If any node has shown a block, the others may still fetch
/// the first one.
fn lacks_first_block(state: &State) -> bool {
    state.lacks_first_block && state.nodes.iter().all(|node| node.final_height == 0)
}

/// Describes the exit of a node. If none of its processes has caused it, the launcher has failed before it started
/// them, as in `init` or a patch, and has logged why.
fn early_exit(node: &Node, log: &str) -> String {
    let lines: Vec<String> = log.lines().map(str::to_owned).collect();
    let cause = if node.exit.is_empty() { last_error(&lines) } else { Some(node.exit.as_str()) };
    let cause = cause.map_or_default(|cause| format!(": {}", cause.trim_start_matches("error: ")));
    let subject = if node.final_height == 0 { "it" } else { "every node" };
    format!("{} {} before {subject} had a final block{cause}", node.name, node.state_text)
}

/// Names the first process that a node's launcher still waits for. The processes after it have not been started, so
/// the refused calls to them do not show the cause.
fn unopened_port(nodes: &[Node]) -> Option<String> {
    nodes.iter().find_map(|node| {
        let awaited = node.processes.iter().find(|process| process.state() == ProcessState::Starting)?;
        Some(format!(
            "process `{}` of {} has not opened its `port`: check that field and the process's log",
            awaited.name, node.name
        ))
    })
}

fn progress(state: &State) -> String {
    if state.nodes.is_empty() {
        return format!("{}: no node has started yet", state.name);
    }
    let running = state.nodes.iter().filter(|node| node.state() == NodeState::Running).count();
    let with_block = state.nodes.iter().filter(|node| node.final_height > state.resumed_height).count();
    let total = state.nodes.len();
    // A node's `height` is that of its next block.
    let head = state.nodes.iter().map(|node| node.height.saturating_sub(1)).max().unwrap_or(0);
    let awaited = match time_to_genesis(state) {
        Some(left) => format!("waiting {:.0} s for the genesis", left.as_secs_f64()),
        None if !state.hangs.is_empty() => {
            state.hangs.iter().map(|hang| format!("{} hangs", hang.node)).collect::<Vec<_>>().join(", ")
        }
        None if with_block == 0 && head > state.resumed_height => {
            format!("waiting for finality, with the head at height {head}")
        }
        None => format!("{with_block} have a new final block"),
    };
    format!("{}: {running} of {total} nodes run, {awaited}", state.name)
}

pub async fn spinning<T>(message: &'static str, work: impl Future<Output = T>) -> T {
    let spinner = spinner().with_message(message);
    let done = work.await;
    spinner.finish_and_clear();
    done
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_line_says_what_is_awaited() {
        let nodes = vec![Node { height: 8, ..Node::default() }];
        let state = State { nodes, genesis_time: 1, ..State::default() };
        assert!(progress(&state).ends_with("waiting for finality, with the head at height 7"));
        assert!(progress(&State { genesis_time: u32::MAX.into(), ..state }).ends_with(" s for the genesis"));
    }

    #[test]
    fn a_node_of_this_machine_that_exits_ends_the_wait_also_after_its_first_block() {
        let node = Node {
            name: "v-0".to_owned(),
            state: NodeState::Ended.into(),
            state_text: "exited (7)".to_owned(),
            pid: 9,
            final_height: 1,
            exit: "process `signer` exited (7)".to_owned(),
            ..Node::default()
        };
        let said = "v-0 exited (7) before every node had a final block: process `signer` exited (7)";
        assert_eq!((stays_down(&node), early_exit(&node, "error: earlier")), (true, said.to_owned()));
        assert!(!stays_down(&Node { pid: 0, ..node.clone() }), "the kubelet starts it again");
        assert!(!stays_down(&Node { state: NodeState::Running.into(), ..node }));
    }

    #[test]
    fn a_timeout_names_the_process_that_has_not_opened_its_port() {
        let node = |name: &str, states: [ProcessState; 2]| {
            let process = |(name, state): (&str, ProcessState)| netsplit_proto::control::Process {
                name: name.to_owned(),
                state: state.into(),
                ..Default::default()
            };
            let processes = ["signer", "node"].into_iter().zip(states).map(process).collect();
            Node { name: name.to_owned(), processes, ..Node::default() }
        };
        let nodes = [
            node("v-0", [ProcessState::Running; 2]),
            node("v-1", [ProcessState::Starting, ProcessState::Waiting]),
        ];
        assert_eq!(unopened_port(&nodes[..1]), None);
        assert!(
            unopened_port(&nodes).unwrap().starts_with("process `signer` of v-1 has not opened its `port`")
        );
    }

    #[test]
    fn the_error_of_the_launcher_explains_an_exit_that_no_process_has_caused() {
        let node = Node { name: "v-0".to_owned(), state_text: "exited (3)".to_owned(), ..Node::default() };
        let said = early_exit(&node, "no key\nerror: `keygen` of `init` has failed (exit status: 7)\n");
        assert!(said.ends_with("final block: `keygen` of `init` has failed (exit status: 7)"), "{said}");
    }
}
