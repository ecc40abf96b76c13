//! Keeps a link agent running. When an agent dies, its state is restored in a new one.
//!
//! One task owns the agent, and stores the desired cuts with the expiry times of their leases. A new agent
//! receives only the remainder of each lease, so that no fault lasts longer than the supervisor renews it.

use std::{
    collections::BTreeMap,
    io,
    net::IpAddr,
    os::fd::{AsFd as _, OwnedFd},
    process::Stdio,
    time::{Duration, Instant},
};

use netsplit_backend::rpc::Caller;
use netsplit_links::{
    Cut, CutEvidence, CutState, Family, PeerPorts, ProbeTotals, Proof,
    agent::{Options, Request, Response},
    emulator::LinksEvidence,
    frame,
    shape::{LinkTable, LinkUpdate},
};
use tokio::{
    process::{Child, Command},
    sync::{mpsc, oneshot},
    time::sleep,
};
use tracing::warn;

use super::AGENT_COMMAND;

/// The initial delay before a new agent is started. It doubles each time, up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// The time for which an agent must have run before the delay is reset to `FIRST_PAUSE`.
const STABLE_UPTIME: Duration = Duration::from_secs(10);
const QUEUE: usize = 64;
/// The maximum number of namespaces that are sent in one message.
const NODES_PER_MESSAGE: usize = 64;
/// The number of agents on which a command is tried before it fails.
const ATTEMPTS: u32 = 3;

#[derive(Debug)]
enum AgentCommand {
    AddNodes(Vec<(IpAddr, OwnedFd)>),
    SetCuts(Vec<Cut>),
    SetLinks(LinkUpdate),
    Renew,
    Evidence,
    Links,
    Pid,
}

#[derive(Debug)]
enum Answer {
    Done,
    Evidence(Vec<CutEvidence>),
    Links(LinksEvidence),
    Pid(Option<u32>),
}

type Reply = oneshot::Sender<Result<Answer, String>>;

/// Sends commands to the task that owns the agent.
#[derive(Debug, Clone)]
pub(super) struct Agents {
    commands: mpsc::Sender<(AgentCommand, Reply)>,
}

impl Agents {
    pub(super) fn start(family: Family, ports: PeerPorts) -> Self {
        let (commands, queue) = mpsc::channel(QUEUE);
        let task = AgentTask {
            family,
            ports,
            nodes: Vec::new(),
            desired: Vec::new(),
            links: None,
            notes: BTreeMap::new(),
            lost: 0,
        };
        tokio::spawn(task.run(queue));
        Self { commands }
    }

    pub(super) async fn add_nodes(&self, nodes: Vec<(IpAddr, OwnedFd)>) -> Result<(), String> {
        self.ask(AgentCommand::AddNodes(nodes)).await.map(drop)
    }

    pub(super) async fn set_cuts(&self, cuts: Vec<Cut>) -> Result<(), String> {
        self.ask(AgentCommand::SetCuts(cuts)).await.map(drop)
    }

    pub(super) async fn set_links(&self, update: LinkUpdate) -> Result<(), String> {
        self.ask(AgentCommand::SetLinks(update)).await.map(drop)
    }

    pub(super) async fn links(&self) -> Result<LinksEvidence, String> {
        match self.ask(AgentCommand::Links).await? {
            Answer::Links(evidence) => Ok(evidence),
            other => Err(format!("the link agent answered {other:?}")),
        }
    }

    pub(super) async fn renew(&self) -> Result<(), String> {
        self.ask(AgentCommand::Renew).await.map(drop)
    }

    pub(super) async fn evidence(&self) -> Result<Vec<CutEvidence>, String> {
        match self.ask(AgentCommand::Evidence).await? {
            Answer::Evidence(evidence) => Ok(evidence),
            other => Err(format!("the link agent answered {other:?}")),
        }
    }

    pub(super) async fn pid(&self) -> Result<Option<u32>, String> {
        match self.ask(AgentCommand::Pid).await? {
            Answer::Pid(pid) => Ok(pid),
            other => Err(format!("the link agent answered {other:?}")),
        }
    }

    async fn ask(&self, command: AgentCommand) -> Result<Answer, String> {
        const GONE: &str = "the task of the link agent has ended";
        let (reply, answer) = oneshot::channel();
        self.commands.send((command, reply)).await.map_err(|_| GONE.to_owned())?;
        answer.await.map_err(|_| GONE.to_owned())?
    }
}

struct Desired {
    cut: Cut,
    deadline: Instant,
}

struct DesiredLinks {
    table: LinkTable,
    /// When the faulted links return to their base.
    deadline: Instant,
}

struct AgentTask {
    family: Family,
    ports: PeerPorts,
    nodes: Vec<(IpAddr, OwnedFd)>,
    desired: Vec<Desired>,
    /// The desired links, or `None` until links are set.
    links: Option<DesiredLinks>,
    /// The agent failures that happened during each cut, by the cut's id. A new agent does not know about
    /// them.
    notes: BTreeMap<String, Vec<String>>,
    /// The number of agents that died while they were shaping links.
    lost: u32,
}

struct Running {
    child: Child,
    caller: Caller,
}

impl Running {
    fn start(family: Family, ports: PeerPorts) -> io::Result<Self> {
        let (ours, theirs) = frame::pair()?;
        let options = Options { family, ports, ..Options::default() };
        frame::send(ours.as_fd(), &frame::encode(&options)?, &[])?;
        // `/proc/self/exe` is the running program, even if its file has been replaced.
        let child = Command::new("/proc/self/exe")
            .arg0("netsplit")
            .arg(AGENT_COMMAND)
            .stdin(Stdio::from(theirs))
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self { child, caller: Caller::new(ours)? })
    }

    async fn call(&mut self, request: &Request, fds: &[OwnedFd]) -> Result<Response, String> {
        let answer = self.caller.ask(request, fds).await;
        answer.map_err(|error| format!("the link agent did not answer: {error}"))
    }
}

/// Why a command failed.
enum CommandError {
    /// The agent works, and refused the command.
    Refused(String),
    /// The agent must be replaced.
    Agent(String),
}

impl AgentTask {
    async fn run(mut self, mut queue: mpsc::Receiver<(AgentCommand, Reply)>) {
        let mut pause = FIRST_PAUSE;
        let mut waiting: Option<(AgentCommand, Reply, u32)> = None;
        loop {
            let started = Instant::now();
            match self.start().await {
                Ok(mut agent) => {
                    let end = self.serve(&mut agent, &mut queue, &mut waiting).await;
                    // The agent hangs or is dead. `kill` also reaps it.
                    agent.child.kill().await.ok();
                    let Some(reason) = end else { return };
                    self.note(&reason);
                    warn!(%reason, "starting a new link agent");
                }
                Err(error) => {
                    warn!(%error, "cannot start a link agent");
                    if let Some((_, reply, _)) = waiting.take() {
                        reply.send(Err(error)).ok();
                    }
                }
            }
            if started.elapsed() >= STABLE_UPTIME {
                pause = FIRST_PAUSE;
            }
            sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    /// Starts an agent with the nodes, the links, and the cuts whose leases have not expired.
    async fn start(&mut self) -> Result<Running, String> {
        let mut agent = Running::start(self.family, self.ports)
            .map_err(|error| format!("cannot start the link agent: {error}"))?;
        for nodes in self.nodes.chunks(NODES_PER_MESSAGE) {
            let nodes: Vec<_> = nodes
                .iter()
                .map(|(address, namespace)| Ok((*address, namespace.try_clone()?)))
                .collect::<io::Result<_>>()
                .map_err(|error| format!("cannot share a namespace: {error}"))?;
            done(share_nodes(&mut agent, nodes).await?)?;
        }
        let now = Instant::now();
        let cuts: Vec<Cut> = self
            .desired
            .iter()
            .map(|desired| Cut {
                lease: desired.deadline.saturating_duration_since(now),
                ..desired.cut.clone()
            })
            .filter(|cut| cut.lease >= Cut::MIN_LEASE)
            .collect();
        if !self.desired.is_empty() {
            done(agent.call(&Request::SetCuts { cuts }, &[]).await?)?;
        }
        if let Some(DesiredLinks { table, deadline }) = &self.links {
            let left = table.clone().with_lease(deadline.saturating_duration_since(now));
            let update = LinkUpdate::of(left, false);
            done(agent.call(&Request::SetLinks { update }, &[]).await?)?;
        }
        Ok(agent)
    }

    /// Serves commands. Returns why the agent must be replaced, or `None` once all callers are gone.
    async fn serve(
        &mut self,
        agent: &mut Running,
        queue: &mut mpsc::Receiver<(AgentCommand, Reply)>,
        waiting: &mut Option<(AgentCommand, Reply, u32)>,
    ) -> Option<String> {
        loop {
            let (mut command, reply, attempt) = if let Some(again) = waiting.take() {
                again
            } else {
                tokio::select! {
                    next = queue.recv() => {
                        let (command, reply) = next?;
                        (command, reply, 1)
                    }
                    ended = agent.child.wait() => return Some(match ended {
                        Ok(status) => format!("the link agent ended ({status})"),
                        Err(error) => format!("the link agent cannot be waited for: {error}"),
                    }),
                }
            };
            match self.perform(agent, &mut command).await {
                // The caller may have cancelled the call.
                Ok(answer) => drop(reply.send(Ok(answer))),
                Err(CommandError::Refused(sentence)) => drop(reply.send(Err(sentence))),
                Err(CommandError::Agent(reason)) => {
                    if attempt < ATTEMPTS {
                        *waiting = Some((command, reply, attempt + 1));
                    } else {
                        drop(reply.send(Err(reason.clone())));
                    }
                    return Some(reason);
                }
            }
        }
    }

    async fn perform(
        &mut self,
        agent: &mut Running,
        command: &mut AgentCommand,
    ) -> Result<Answer, CommandError> {
        match command {
            AgentCommand::AddNodes(nodes) => {
                // The originals are kept for later agents.
                let copies: io::Result<Vec<_>> =
                    nodes.iter().map(|(address, namespace)| Ok((*address, namespace.try_clone()?))).collect();
                let copies = copies
                    .map_err(|error| CommandError::Refused(format!("cannot share a namespace: {error}")))?;
                self.nodes.append(nodes);
                let mut copies = copies.into_iter().peekable();
                while copies.peek().is_some() {
                    let chunk = copies.by_ref().take(NODES_PER_MESSAGE).collect();
                    let response = share_nodes(agent, chunk).await.map_err(CommandError::Agent)?;
                    done(response).map_err(CommandError::Refused)?;
                }
                Ok(Answer::Done)
            }
            AgentCommand::SetCuts(cuts) => {
                let cuts = cuts.clone();
                self.set(agent, cuts).await
            }
            AgentCommand::SetLinks(update) => {
                // As in `set`, the deadline is computed before the agent's lease starts.
                let deadline = Instant::now() + update.lease();
                // The agent has the unchanged part of the base from an earlier command, or from its start.
                let request = Request::SetLinks { update: update.clone() };
                let response = agent.call(&request, &[]).await.map_err(CommandError::Agent)?;
                done(response).map_err(CommandError::Refused)?;
                let before = self.links.take().map_or_default(|links| links.table);
                self.links = Some(DesiredLinks { table: update.clone().onto(&before), deadline });
                Ok(Answer::Done)
            }
            AgentCommand::Renew => {
                self.renew_links(agent).await?;
                let now = Instant::now();
                let (live, ended): (Vec<_>, Vec<_>) =
                    self.desired.iter().partition(|desired| desired.deadline > now);
                let ended: Vec<_> = ended.iter().map(|desired| desired.cut.id.clone()).collect();
                let live = live.iter().map(|desired| desired.cut.clone()).collect();
                self.set(agent, live).await?;
                if ended.is_empty() {
                    Ok(Answer::Done)
                } else {
                    Err(CommandError::Refused(format!("cannot renew an expired lease: {}", ended.join(", "))))
                }
            }
            AgentCommand::Evidence => {
                match agent.call(&Request::Evidence, &[]).await.map_err(CommandError::Agent)? {
                    Response::Evidence(evidence) => Ok(Answer::Evidence(self.complete(evidence))),
                    other => Err(CommandError::Agent(format!("the link agent answered {other:?}"))),
                }
            }
            AgentCommand::Links => {
                match agent.call(&Request::Links, &[]).await.map_err(CommandError::Agent)? {
                    Response::Links(mut evidence) => {
                        if self.lost > 0 {
                            evidence.faults.push(format!(
                            "the link agent was restarted ({}): packets passed unshaped until it had its link table",
                            self.lost
                        ));
                        }
                        Ok(Answer::Links(evidence))
                    }
                    Response::Failed(sentence) => Err(CommandError::Refused(sentence)),
                    other => Err(CommandError::Agent(format!("the link agent answered {other:?}"))),
                }
            }
            AgentCommand::Pid => Ok(Answer::Pid(agent.child.id())),
        }
    }

    async fn set(&mut self, agent: &mut Running, cuts: Vec<Cut>) -> Result<Answer, CommandError> {
        // The time is read before the kernel's lease starts, so that the remainder of a lease is never too
        // long.
        let now = Instant::now();
        let response =
            agent.call(&Request::SetCuts { cuts: cuts.clone() }, &[]).await.map_err(CommandError::Agent)?;
        done(response).map_err(CommandError::Refused)?;
        self.notes.retain(|id, _| cuts.iter().any(|cut| cut.id == *id));
        self.desired = cuts.into_iter().map(|cut| Desired { deadline: now + cut.lease, cut }).collect();
        Ok(Answer::Done)
    }

    /// Renews the lease of the faulted links. An expired lease is not renewed, not even with a new agent.
    async fn renew_links(&mut self, agent: &mut Running) -> Result<(), CommandError> {
        let now = Instant::now();
        let Some(links) = self.links.as_mut().filter(|links| !links.table.faulted().is_empty()) else {
            return Ok(());
        };
        if links.deadline <= now {
            return Err(CommandError::Refused("cannot renew an expired lease: the faulted links".to_owned()));
        }
        let lease = links.table.lease();
        let response = agent.call(&Request::RenewLinks { lease }, &[]).await.map_err(CommandError::Agent)?;
        links.deadline = now + lease;
        done(response).map_err(CommandError::Refused)
    }

    /// Adds evidence that the agent does not have: its restarts, and cuts that ended while no agent ran.
    fn complete(&self, mut evidence: Vec<CutEvidence>) -> Vec<CutEvidence> {
        for desired in &self.desired {
            let notes = self.notes.get(&desired.cut.id).map_or_default(Vec::as_slice);
            // The last entry is current, since an id may be used again.
            match evidence.iter_mut().rfind(|known| known.id == desired.cut.id) {
                Some(known) => known.problems.extend(notes.iter().cloned()),
                None => evidence.push(CutEvidence {
                    id: desired.cut.id.clone(),
                    state: CutState::LeaseEnded,
                    drops: 0,
                    lease_left_ms: 0,
                    probes: ProbeTotals::default(),
                    proof: Proof::Unproven("its lease ended while the link agent was down".to_owned()),
                    problems: notes.to_vec(),
                }),
            }
        }
        evidence
    }

    fn note(&mut self, reason: &str) {
        self.lost += u32::from(self.links.as_ref().is_some_and(|links| !links.table.is_empty()));
        for desired in &self.desired {
            let notes = self.notes.entry(desired.cut.id.clone()).or_default();
            if notes.len() < 8 {
                notes.push(format!("{reason}; its measurements are lost"));
            }
        }
    }
}

async fn share_nodes(agent: &mut Running, nodes: Vec<(IpAddr, OwnedFd)>) -> Result<Response, String> {
    let (addresses, namespaces): (Vec<_>, Vec<_>) = nodes.into_iter().unzip();
    agent.call(&Request::AddNodes { addresses }, &namespaces).await
}

fn done(response: Response) -> Result<(), String> {
    match response {
        Response::Done => Ok(()),
        Response::Failed(sentence) => Err(sentence),
        Response::Evidence(_) | Response::Links(_) => {
            Err("the link agent sent an unexpected answer".to_owned())
        }
    }
}
