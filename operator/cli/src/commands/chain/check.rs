//! `netsplit chain check`: starts a chain's nodes, shows each command, request and value that netsplit uses,
//! and reports the problems.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::Result;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, future::join_all};
use netsplit_chain_api::{
    BlockSeen, BlocksQuery, Chain as _, ChainClient, ClientError, Launch as _, Network, NodeHost, Process,
    StartAt,
};
use netsplit_declared::{Declared, Step};
use netsplit_host::paths::TestnetDir;
use netsplit_load::LoadGenerator;
use netsplit_plan::{TestnetPlan, plan_testnet};
use netsplit_proto::control::{Node, NodeState, Testnet as State};
use netsplit_spec::{Declaration, Document, Testnet};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::{sync::watch, time::timeout};

use super::{listeners, metrics, network, transactions};
use crate::{
    admission::{Purpose, admit},
    chains,
    cli::ChainCheckArgs,
    commands::{start, start_timeout::StartTimeout},
    documents::{self, Reader},
    problem::{ChainFailed, Usage},
    shutdown::{Interrupt, Signal},
    targets::{Launched, Target},
};

/// The number of blocks to read from each node.
const BLOCKS: usize = 3;
/// The time, in addition to one block time, that is allowed for `afterStart`, `connect` and the response to
/// `produce`.
const HOOKS: Duration = Duration::from_secs(1);
/// The number of times that the hooks are tried if there is a `produce`. The testnet keeps calling it too, and a
/// node may refuse a second call while it works on the first, as btcd does.
const PRODUCE_ATTEMPTS: u32 = 3;
/// The number of log lines to show for a node that does not start.
const LOG_LINES: usize = 15;
const LOG_BYTES: u64 = 16 << 10;

/// The results of the check. The field names are the keys of `--json`, so do not rename them.
#[derive(Default, Serialize)]
struct Findings {
    commands: Vec<CommandRun>,
    values: Vec<ValueRead>,
    notes: Vec<String>,
    problems: Vec<String>,
}

#[derive(Serialize)]
struct CommandRun {
    node: String,
    words: Vec<String>,
}

#[derive(Serialize)]
struct ValueRead {
    node: String,
    field: &'static str,
    calls: Vec<Call>,
    value: Option<String>,
    error: Option<String>,
}

#[derive(Serialize)]
struct Call {
    request: String,
    answer: String,
}

pub async fn run(target: &dyn Target, args: &ChainCheckArgs) -> Result<()> {
    let mut testnet = testnet_of(target, &args.file)?;
    let declaration = testnet.declaration.clone().ok_or_else(|| {
        Usage(format!("testnet `{}` runs the built-in chain: there is no Chain to check", testnet.name))
    })?;
    // Disable the load, whose transactions would hide whether the check's own transaction arrives.
    testnet.load = None;
    // These calls may need the load, or remove the blocks that the check reads.
    testnet.background.clear();
    let interrupt = Interrupt::catch(&[Signal::CtrlC, Signal::Terminate])?;
    let admitted = interrupt.unless_signalled(Box::pin(admit(target, testnet, Purpose::Run(&[])))).await??;
    let testnet = admitted.testnet().clone();
    let plan = plan_testnet(&testnet);
    let steps: Arc<Mutex<Vec<Step>>> = Arc::default();
    let noted = Arc::clone(&steps);
    let chains = plan.nodes.iter().map(|node| (node.name.clone(), plan.chain_of(node).as_str().to_owned()));
    let chains: HashMap<_, _> = chains.collect();
    let trace = Arc::new(move |step| note(&mut noted.lock(), step, &chains));
    let chain = Declared::new(&plan, Some(trace)).map_err(|mistake| Usage(mistake.to_string()))?;
    let start_timeout = start::start_timeout(target, &testnet, args.timeout);

    let mut launched = admitted.launch(true, &interrupt).await?;
    let mut trial = Trial { target, plan, chain, declaration, start_timeout, found: Findings::default() };
    let tried = interrupt.unless_signalled(trial.run(&mut launched)).await;
    interrupt.mark_shutting_down();
    launched.handle.end().await?;
    tried??;

    let Trial { mut found, .. } = trial;
    let steps = std::mem::take(&mut *steps.lock());
    found.values = steps.into_iter().map(ValueRead::from).collect();
    found.drop_repeated_causes();
    if args.json {
        println!("{:#}", serde_json::to_value(&found)?);
    } else {
        found.print();
    }
    let names: Vec<_> = testnet.declarations().iter().map(|chain| format!("`{}`", chain.name)).collect();
    let (noun, works, fails) = if names.len() == 1 {
        ("Chain", "works: its", "does not work")
    } else {
        ("Chains", "work together: their", "do not work together")
    };
    let names = names.join(" and ");
    if !found.problems.is_empty() {
        return Err(ChainFailed(format!("the {noun} {names} {fails} yet")).into());
    }
    eprintln!("the {noun} {names} {works} nodes start, and agree on {BLOCKS} final blocks");
    Ok(())
}

/// Returns the testnet that the file defines, or a small default testnet for its Chain.
fn testnet_of(target: &dyn Target, file: &Path) -> Result<Testnet> {
    if let Some(chain) = super::bundled_for(file)? {
        return chains::trial(&chain.declaration());
    }
    let read =
        documents::read(file, &Reader { rules: target.rules(), set: netsplit_spec::Overrides::default() })?;
    let name = documents::name(file);
    if read.iter().any(|document| matches!(document, Document::Testnet(_))) {
        return documents::testnet(read, &name, None);
    }
    chains::trial(&documents::chain(read, &name)?)
}

/// Records one step for each field of each Chain, in the order in which the fields were first evaluated. The
/// recorded step is the latest one of the node that evaluated the field first, unless it succeeded and another
/// node's step failed. `chains` has the name of each node's Chain.
fn note(steps: &mut Vec<Step>, step: Step, chains: &HashMap<String, String>) {
    let chain = chains.get(&step.node);
    match steps.iter_mut().find(|known| known.field == step.field && chains.get(&known.node) == chain) {
        Some(known) if known.node == step.node || known.outcome.is_ok() && step.outcome.is_err() => {
            *known = step;
        }
        Some(_) => {}
        None => steps.push(step),
    }
}

struct Trial<'a> {
    target: &'a dyn Target,
    plan: TestnetPlan,
    chain: Declared,
    declaration: Arc<Declaration>,
    start_timeout: StartTimeout,
    found: Findings,
}

impl Trial<'_> {
    async fn run(&mut self, launched: &mut Launched) -> Result<()> {
        let name = launched.name.clone();
        let plan = self.plan.clone();
        let mut load = None;
        let starts_load = transactions::load_when_idle(self.target, &name, &plan, self.start_timeout.limit);
        let network = tokio::select! {
            network = Box::pin(self.read(launched)) => network?,
            Err(error) = starts_load.map_ok(|started| load = started) => return Err(error),
        };
        if let Some(load) = &load {
            self.found.notes.push(
                "the nodes made no blocks for a while, so the check sent transactions: if the chain makes no \
                 empty blocks, give its testnets a `load`"
                    .to_owned(),
            );
            let error = load.live().borrow().most_frequent_error.clone();
            self.found.notes.extend(error.map(|error| format!("a transaction was not accepted: {error}")));
        }
        match network.filter(|_| self.found.problems.is_empty()) {
            Some(network) => start::spinning("sending a transaction", self.send(&network, load)).await,
            None => Ok(()),
        }
    }

    /// Returns the Chain that a node runs.
    fn declaration_of(&self, node: &str) -> &Declaration {
        self.plan.node(node).and_then(|node| self.plan.declaration_of(node)).unwrap_or(&self.declaration)
    }

    /// Waits for the start, and tries everything but the load. Returns the network if the nodes have started.
    async fn read(&mut self, launched: &mut Launched) -> Result<Option<Network>> {
        let started = start::first_final(self.target, launched, self.start_timeout).await;
        if let Err(error) = &started {
            self.found.problems.push(format!("{error:#}").trim().to_owned());
        }
        let Some(found) = self.target.get(&launched.name).await? else { return Ok(None) };
        let state = found.state;
        self.plan = self.plan.clone().with_genesis_time(state.genesis_time);
        self.chain = self.chain.with_genesis_time(state.genesis_time)?;
        self.note_commands(&state)?;
        let network = network::of(&self.chain, &*launched.handle, &state);
        let clients: Vec<_> =
            state.nodes.iter().map(|node| self.chain.client(&node.name, &network)).collect();
        let all_run = state.nodes.iter().all(|node| node.state() == NodeState::Running);
        let answers = all_run && self.ask_status(&clients).await;
        if answers {
            start::spinning("making the chain's own calls", self.try_hooks(&network, &state)).await?;
        }
        if started.is_err() || !answers {
            return self.explain_start(&launched.name, &state).await.map(|()| None);
        }
        self.note_ports(&state);
        let first = start::spinning("reading blocks", first_common_height(&clients)).await;
        start::spinning("reading blocks", self.compare_blocks(&clients, first)).await;
        if self.found.problems.is_empty() {
            self.note_failures(&self.chain.check_batches(&network, first..=first + BLOCKS as u64 - 1).await);
        }
        let scrapes = metrics::unserved(&self.chain, &self.plan, &network);
        for port in start::spinning("reading metrics", scrapes).await {
            let list =
                if port.is_served_elsewhere { &mut self.found.notes } else { &mut self.found.problems };
            list.push(port.message);
        }
        Ok(Some(network))
    }

    /// Records the setup and node commands, as rendered for the nodes' addresses. Records nothing for pods
    /// that have a name instead of an IP address.
    fn note_commands(&mut self, state: &State) -> Result<()> {
        let folder = TestnetDir::of(&state.name)?;
        let host =
            |node: &Node| Some(NodeHost::local(node.address.parse().ok()?, folder.nodes().join(&node.name)));
        let Some(hosts) = state.nodes.iter().map(host).collect::<Option<Vec<_>>>() else { return Ok(()) };
        let mut ceremony = self.chain.ceremony(&self.plan, &hosts)?;
        for words in ceremony.iter_mut().flat_map(netsplit_chain_api::Ceremony::commands) {
            self.found.commands.push(CommandRun { node: "setup".to_owned(), words: words.clone() });
        }
        for mut node in self.chain.build(&self.plan, &hosts)? {
            let name = node.node.clone();
            let run = |words: &mut Vec<String>| CommandRun { node: name.clone(), words: words.clone() };
            self.found.commands.extend(node.commands().map(run));
        }
        Ok(())
    }

    /// Records the first failure of each field of each Chain, given one answer for each node. Returns whether
    /// all nodes responded without an error.
    fn note_failures<T>(&mut self, answers: &[Result<T, ClientError>]) -> bool {
        let mut by_place = BTreeMap::new();
        for (node, answer) in self.plan.nodes.iter().zip(answers) {
            if let Err(error) = answer {
                by_place.entry(self.declaration_of(&node.name).place_of(error.call())).or_insert(error);
            }
        }
        self.found
            .problems
            .extend(by_place.iter().map(|(place, error)| format!("{place}: {}", error.with_causes())));
        by_place.is_empty()
    }

    async fn ask_status(&mut self, clients: &[Arc<dyn ChainClient>]) -> bool {
        let answers = join_all(clients.iter().map(|client| client.status())).await;
        let mut identities = HashMap::new();
        for (planned, status) in self.plan.nodes.iter().zip(&answers) {
            let Ok(status) = status else { continue };
            let name = &planned.name;
            if let Some(expected) =
                self.chain.identity(&self.plan, planned).filter(|it| *it != status.identity)
            {
                let place = self.declaration_of(name).place_of("expectedIdentity");
                self.found
                    .problems
                    .push(format!("{place}: {name} is `{}`, not `{expected}`", status.identity));
            }
            if let Some(other) =
                identities.insert(&status.identity, name).filter(|_| !status.identity.is_empty())
            {
                let place = self.declaration_of(name).place_of("identity");
                self.found
                    .problems
                    .push(format!("{place}: {other} and {name} are both `{}`", status.identity));
            }
        }
        if let Err(why) = self.chain.check_voting_powers(answers.iter().flatten()) {
            self.found.problems.push(format!("{}: {why}", self.declaration.place_of("votingPower")));
        }
        self.note_failures(&answers)
    }

    /// Repeats the chain's lifecycle calls, except for `prepare`. The testnet has already made them, but its
    /// calls cannot be traced from this process.
    async fn try_hooks(&mut self, network: &Network, state: &State) -> Result<()> {
        let Some(hooks) = self.chain.extras(&self.plan, network)?.hooks else { return Ok(()) };
        let process =
            |node: &Node| Some(Process { address: node.address.parse().ok()?, restarts: node.restarts });
        let (_kept, processes) = watch::channel(state.nodes.iter().map(process).collect());
        // The validators take turns, so it can take a whole round to reach the `produce` of each Chain.
        let turns = if self.plan.is_mixed() { self.plan.validators().count() as u32 } else { 1 };
        let limit = self.plan.block_time * turns + HOOKS;
        let attempts = if transactions::has_produce(&self.plan) { PRODUCE_ATTEMPTS } else { 1 };
        for _ in 0..attempts {
            // The future returns immediately if the chain has no lifecycle calls, and otherwise runs until the
            // timeout.
            timeout(limit, Arc::clone(&hooks).run(processes.clone(), false)).await.ok();
            if hooks.complaints().is_empty() {
                break;
            }
        }
        self.found.problems.extend(hooks.complaints().into_iter().map(|complaint| complaint.text));
        Ok(())
    }

    /// Records the open ports and the end of the log of the node that is furthest behind. A node that is not
    /// running is preferred.
    async fn explain_start(&mut self, testnet: &str, state: &State) -> Result<()> {
        let Some(node) =
            state.nodes.iter().min_by_key(|node| (node.state() == NodeState::Running, node.final_height))
        else {
            return Ok(());
        };
        if node.pid != 0 && node.state() == NodeState::Running {
            let open: Vec<String> = listeners::of(node.pid).iter().map(ToString::to_string).collect();
            let open = if open.is_empty() { "no TCP port".to_owned() } else { open.join(", ") };
            let api = self.declaration_of(&node.name).ports.api;
            self.found.notes.push(format!(
                "{} listens on {open}; netsplit connects to {} on port {api}",
                node.name, node.address
            ));
        }
        let log = self.target.end_of_log(testnet, &node.name, LOG_BYTES).await.unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n    ");
        let end = if end.is_empty() { "is empty".to_owned() } else { format!("ends with:\n    {end}") };
        self.found.notes.push(format!("the log of {} ({}) {end}", node.name, node.state_text));
        Ok(())
    }

    /// Records the undeclared ports, and the closed named ports, of the first node of each Chain.
    fn note_ports(&mut self, state: &State) {
        let mut seen = HashSet::new();
        for (planned, node) in self.plan.nodes.iter().zip(&state.nodes) {
            if node.pid == 0 || !seen.insert(self.plan.chain_of(planned).as_str()) {
                continue;
            }
            let ports = self.chain.ports(planned.index);
            let is_declared =
                |port| ports.is_called(port) || ports.peer.iter().any(|peer| peer.number == port);
            let mut others = listeners::of(node.pid);
            others.retain(|open| !open.ip().is_loopback());
            // A port with metrics is scraped instead.
            let expected =
                ports.named.iter().filter(|port| planned.processes.running_name(&port.process).is_some());
            for port in expected.filter(|port| port.metrics_path.is_none()) {
                if !others.iter().any(|open| open.port() == port.number) {
                    self.found.notes.push(format!(
                        "{} does not listen on its port `{}` ({}), or only on the loopback interface",
                        node.name, port.name, port.number
                    ));
                }
            }
            others.retain(|open| !is_declared(open.port()));
            for open in others {
                self.found.notes.push(format!(
                    "{} also listens on {open}, which `ports` does not name: add it to `ports.peer` if nodes use it",
                    node.name
                ));
            }
        }
    }

    async fn compare_blocks(&mut self, clients: &[Arc<dyn ChainClient>], height: u64) {
        let query = BlocksQuery { from: StartAt::Height(height), transaction_ids: true, state_roots: true };
        let first = async |client: &Arc<dyn ChainClient>| -> Result<Vec<BlockSeen>, ClientError> {
            client.blocks(query).await?.take(BLOCKS).try_collect().await
        };
        let Ok(read) = timeout(self.start_timeout.limit, join_all(clients.iter().map(first))).await else {
            let seconds = self.start_timeout.limit.as_secs();
            self.found.problems.push(format!(
                "{}: not every node has {BLOCKS} final blocks after {seconds} s; a chain that makes blocks on demand needs `produce`, `send` or `transfers`",
                self.declaration.place_of("height")
            ));
            return;
        };
        self.note_failures(&read);
        let read: Vec<_> =
            clients.iter().zip(read).filter_map(|(client, it)| Some((client.node(), it.ok()?))).collect();
        let Some(((first, expected), others)) = read.split_first() else { return };
        let accused = read.iter().find_map(|(node, blocks)| {
            Some((node, blocks.iter().find_map(|block| block.accusations.first())?))
        });
        if let Some((node, accusation)) = accused {
            let place = self.declaration_of(node).place_of("block.misbehaviour");
            self.found.problems.push(format!("{place}: {accusation}, although there was no fault"));
        }
        let difference = others.iter().find_map(|(node, blocks)| {
            let pairs = || expected.iter().zip(blocks);
            let by_id = pairs().find(|(one, other)| one.id != other.id).map(|(one, _)| ("block.id", one));
            let have_states = [first, node].iter().all(|node| self.declaration_of(node).block.state.is_some());
            let by_state = || pairs().find(|(one, other)| have_states && one.state_root != other.state_root);
            let (field, block) = by_id.or_else(|| Some(("block.state", by_state()?.0)))?;
            Some(format!(
                "{}: {first} and {node} give different values for block {}: either they are not connected, or the \
                 value includes node-specific data",
                self.declaration_of(node).place_of(field),
                block.height
            ))
        });
        self.found.problems.extend(difference);
    }

    /// Tries the load of each Chain that has senders. `running` is the load that an idle chain got.
    async fn send(&mut self, network: &Network, mut running: Option<LoadGenerator>) -> Result<()> {
        let limit = self.start_timeout.limit;
        let is_signed = self.declaration.transfers.is_some();
        let field = if is_signed { "transfers" } else { "send" };
        // A second signed load would use the same accounts, so the running one serves as the trial.
        if let Some(load) = running.take_if(|_| is_signed) {
            load.stop();
            let error = netsplit_load::finish_trial(load, limit).await.err();
            self.found
                .problems
                .extend(error.map(|error| format!("{}: {error}", self.declaration.place_of(field))));
            return Ok(());
        }
        let mut by_place: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (lane, node) in self.chain.senders()?.into_iter().enumerate() {
            by_place
                .entry(self.declaration_of(&self.plan.nodes[node].name).place_of(field))
                .or_default()
                .push(lane);
        }
        // A load without any sender has to fail.
        if by_place.is_empty() {
            by_place.insert(self.declaration.place_of(field), Vec::new());
        }
        for (place, lanes) in by_place {
            if let Err(error) = transactions::try_load(&self.chain, &self.plan, network, &lanes, limit).await
            {
                self.found.problems.push(format!("{place}: {error:#}"));
            }
        }
        Ok(())
    }
}

impl From<Step> for ValueRead {
    fn from(Step { node, field, exchanges, outcome }: Step) -> Self {
        let calls = exchanges.into_iter().map(|it| Call { request: it.request, answer: it.answer }).collect();
        Self { node, field, calls, value: outcome.as_ref().ok().cloned(), error: outcome.err() }
    }
}

impl Findings {
    /// Removes the later lines of the first problem if another problem says the same. The error of a failed
    /// start quotes the failed call, which the check then reports again with its file and line.
    fn drop_repeated_causes(&mut self) {
        let Some((first, others)) = self.problems.split_first_mut() else { return };
        let is_new = |line: &&str| !others.iter().any(|other| other.contains(line));
        let lines: Vec<&str> = first.lines().take(1).chain(first.lines().skip(1).filter(is_new)).collect();
        *first = lines.join("\n");
    }

    fn print(&self) {
        for CommandRun { node, words } in &self.commands {
            let shown = |word: &String| {
                let is_plain = !word.is_empty()
                    && !word.contains(|one: char| one.is_whitespace() || "'\"".contains(one));
                if is_plain { word.clone() } else { format!("{word:?}") }
            };
            println!("{node} $ {}", words.iter().map(shown).collect::<Vec<_>>().join(" "));
        }
        for ValueRead { node, field, calls, value, .. } in &self.values {
            println!("\n{field} of {node}");
            for Call { request, answer } in calls {
                println!("  > {request}\n  < {answer}");
            }
            println!("  = {}", value.as_deref().unwrap_or("no value"));
        }
        println!();
        for note in &self.notes {
            println!("note: {note}");
        }
        for problem in &self.problems {
            println!("problem: {problem}");
        }
    }
}

/// Returns the height from which the nodes' blocks are compared. If a node prunes, that is the newest final block,
/// because its oldest one may be gone in a moment.
async fn first_common_height(clients: &[Arc<dyn ChainClient>]) -> u64 {
    // Reading the blocks reports a node that does not answer.
    let states: Vec<_> =
        join_all(clients.iter().map(|client| client.status())).await.into_iter().flatten().collect();
    let prunes = states.iter().any(|state| state.lowest_height > Some(1));
    states.iter().map(|state| state.final_height).max().filter(|_| prunes).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_call_is_reported_once_with_its_location() {
        let problems = ["no block\nno such field\na hint", "chain.yaml:3: no such field"];
        let mut found = Findings { problems: problems.map(str::to_owned).into(), ..Findings::default() };
        found.drop_repeated_causes();
        assert_eq!(found.problems, ["no block\na hint", problems[1]]);
    }
}
