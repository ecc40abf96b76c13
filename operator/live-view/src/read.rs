//! Builds the parts of a snapshot from a session. None of these functions waits for a backend or iterates
//! over all links.

use std::{collections::HashMap, sync::Arc, time::Duration};

use netsplit_backend::{NodeState as Process, NodeStatus};
use netsplit_engine::{RunView, Session, faults, unix_ms};
use netsplit_observe::{ChainBlock, ChainView, NodeView};
use netsplit_plan::{Effect, PlannedFault, PlannedNode, TestnetPlan, experiment as judge};

use crate::branches;
use crate::snapshot::{
    Block, Branch, Chain, Expectation, Experiment, Fault, Health, LinkSet, Links, Node, NodeLayout,
    NodeState, Outcome, Quality, Span, Verdict,
};

const BLOCKS_SHOWN: usize = 12;
/// A chain counts as stalled after two block times plus this margin, which allows for a round that is lost
/// because its proposer is down.
const STALL_MARGIN: Duration = Duration::from_secs(3);
/// The maximum number of nodes that a sentence names. The rest are only counted.
const NAMED: usize = 3;

pub(crate) fn layout(plan: &TestnetPlan) -> Vec<NodeLayout> {
    let mut zones = HashMap::new();
    let place = |node: &PlannedNode| {
        let next = zones.len();
        NodeLayout {
            name: node.name.clone(),
            group: node.group.clone(),
            role: node.role.as_str().to_owned(),
            region: node.region.clone(),
            zone: *zones.entry(node.region.clone()).or_insert(next),
            neighbours: (node.peers.len() + 1 < plan.nodes.len()).then(|| node.peers.clone()),
        }
    };
    plan.nodes.iter().map(place).collect()
}

/// Adds the currently connected peers to the layout as neighbours, if the testnet uses discovery.
pub(crate) fn with_sessions(session: &Session, mut layout: Vec<NodeLayout>) -> Vec<NodeLayout> {
    if session.plan.discovery.is_none() {
        return layout;
    }
    for [a, b] in netsplit_engine::graph::sessions(&session.views()) {
        layout[a].neighbours.get_or_insert_default().push(b);
        layout[b].neighbours.get_or_insert_default().push(a);
    }
    layout
}

pub(crate) fn base(session: &Session, layout: &[NodeLayout]) -> Vec<Vec<Quality>> {
    let book = session.faults.book();
    let firsts: Vec<usize> =
        (0..layout.len()).map_while(|zone| layout.iter().position(|place| place.zone == zone)).collect();
    firsts.iter().map(|from| firsts.iter().map(|to| quality(book.base(*from, *to))).collect()).collect()
}

fn quality(links: netsplit_spec::Links) -> Quality {
    Quality {
        latency_ms: links.latency.map(|latency| latency.as_micros() as f64 / 1e3),
        loss_percent: links.loss.map(|loss| f64::from(loss.as_millionths()) / 1e4),
        bits_per_second: links.rate,
    }
}

/// Returns one view for each node, even before the nodes are followed.
pub(crate) fn views(session: &Session) -> Vec<NodeView> {
    let mut views = session.views();
    views.resize_with(session.plan.nodes.len(), NodeView::default);
    views
}

pub(crate) fn chain_view(session: &Session) -> ChainView {
    session.observer().map_or_default(|observer| observer.chain(BLOCKS_SHOWN))
}

pub(crate) fn chain(session: &Session) -> Chain {
    let (ChainView { blocks, forks }, now_ms) = (chain_view(session), unix_ms());
    let stall_after_ms = (2 * session.plan.block_time + STALL_MARGIN).as_millis() as u64;
    let views = views(session);
    let branches = lasting_branches(session, &views);
    let health = match blocks.first() {
        Some(_) if forks > 0 => Health::Forked,
        _ if !branches.is_empty() => Health::Branched,
        None => Health::Starting,
        Some(newest) if now_ms > newest.final_at_ms + stall_after_ms => Health::Stalled,
        Some(_) => Health::Live,
    };
    let block = |block: ChainBlock| Block {
        height: block.height,
        id: format!("{:.6}", block.id.to_string()),
        transactions: block.transactions,
        final_at_ms: block.final_at_ms,
    };
    let heights = views.iter().map(NodeView::held_height).collect();
    Chain { now_ms, health, heights, blocks: blocks.into_iter().map(block).collect(), branches }
}

/// Returns the branches of the chain. Two blocks that were merely mined at the same time do not count,
/// because that happens without any fault.
fn lasting_branches(session: &Session, views: &[NodeView]) -> Vec<Branch> {
    let counts = |(node, view): &(usize, &NodeView)| view.following && session.plan.nodes[*node].is_honest();
    let finals = || session.observer().map_or_default(|observer| observer.chain(branches::FINALS).blocks);
    let found = branches::of(views.iter().enumerate().filter(counts), finals);
    let is_long = |branch: &&Branch| branch.after.is_none_or(|after| branch.height > after + 1);
    let is_cut = || active_faults(session).iter().any(|fault| fault.effect.cut().is_some());
    let lasts = found.len() > 1 && (found.iter().filter(is_long).count() > 1 || is_cut());
    if lasts { found } else { Vec::new() }
}

pub(crate) async fn nodes(session: &Session) -> Vec<Node> {
    let statuses = session.state().await.nodes;
    let by_name: HashMap<&str, &NodeStatus> =
        statuses.iter().map(|status| (status.name.as_str(), status)).collect();
    // Without this check, every node of a chain that reports no peers would appear to have lost them.
    let reports_peers = session.spec.capabilities().has(netsplit_spec::Feature::Peers);
    let node = |(index, view): (usize, NodeView)| {
        let peers_wanted = if reports_peers { session.plan.wanted_peers(index) as u32 } else { 0 };
        let Some(status) = by_name.get(view.name.as_str()) else {
            return Node { peers_wanted, ..Node::default() };
        };
        let state = match status.state {
            Process::Running if status.paused => NodeState::Paused,
            Process::Running if view.following => NodeState::Running,
            Process::Running if view.final_height > 0 => NodeState::Silent,
            Process::Starting | Process::Running => NodeState::Starting,
            Process::Exited { .. } | Process::Failed { .. } => NodeState::Down,
        };
        // If a node has stopped answering, its last answer is outdated.
        let peers = if state == NodeState::Running { view.peers } else { 0 };
        Node { state, peers, peers_wanted, restarts: status.restarts }
    };
    views(session).into_iter().enumerate().map(node).collect()
}

pub(crate) fn links(session: &Session) -> Links {
    let review = session.faults.links_seen().review;
    Links { measured: review.measured, as_configured: review.as_configured, off: review.off }
}

pub(crate) fn active_faults(session: &Session) -> Vec<faults::Fault> {
    session.faults.watch().borrow().iter().filter(|fault| fault.healed_at_ms.is_none()).cloned().collect()
}

/// Returns what each power loss took back, also after its heal.
pub(crate) fn power_losses(session: &Session) -> Vec<Arc<judge::PowerLoss>> {
    session.faults.watch().borrow().iter().flat_map(faults::Fault::power_losses).cloned().collect()
}

pub(crate) fn fault(session: &Session, fault: &faults::Fault) -> Fault {
    let by_index = session.faults.book().cuts([fault.effect.kind().link_sets()].into_iter());
    let link_sets = by_index.into_iter().flat_map(|links| links.link_sets);
    Fault {
        id: fault.id.clone(),
        kind: fault.effect.label().to_owned(),
        affects_disk_or_clock: fault.effect.affects_disk_or_clock(),
        title: title(&fault.effect),
        state: fault.stage().as_str().to_owned(),
        link_sets: link_sets.map(|set| LinkSet { from: set.from, to: set.to }).collect(),
        quality: fault.quality().map(quality),
    }
}

pub(crate) fn title(effect: &Effect<String>) -> String {
    let ends = match effect.kind().link_sets() {
        [] => return effect.rename(|nodes| vec![short_list(nodes)]).to_string(),
        [one] => format!("{} → {}", short_list(&one.from), short_list(&one.to)),
        [one, _] => format!("{} ↔ {}", short_list(&one.from), short_list(&one.to)),
        sides => format!("between {} sides", sides.len()),
    };
    effect.link().map_or_else(|| format!("cut {ends}"), |link| format!("{}: {ends}", link.links))
}

/// Formats a list of names briefly, such as `a, b and 48 more`.
pub(crate) fn short_list(names: &[String]) -> String {
    match names.len() {
        ..=NAMED => names.join(", "),
        all => format!("{} and {} more", names[..NAMED - 1].join(", "), all + 1 - NAMED),
    }
}

pub(crate) fn experiment(run: RunView) -> Experiment {
    let zero_ms = run.zero_ms.unwrap_or(run.started_ms);
    let span = |fault: &PlannedFault| Span {
        name: fault.id.clone(),
        kind: fault.effect.label().to_owned(),
        from_ms: zero_ms + fault.at_ms,
        to_ms: zero_ms + fault.heals_at_ms(),
    };
    let faults = run.faults.iter().map(span).collect();
    let (phase, verdict) = (run.phase.as_str().to_owned(), run.verdict.as_ref().map(verdict));
    Experiment { name: run.name, phase, started_ms: run.started_ms, faults, verdict }
}

fn verdict(verdict: &judge::Verdict) -> Verdict {
    let expectation = |result: &judge::ExpectationResult| Expectation {
        text: result.text.clone(),
        outcome: match result.outcome {
            judge::Outcome::Passed => Outcome::Passed,
            judge::Outcome::Failed => Outcome::Failed,
            judge::Outcome::Invalid => Outcome::Invalid,
            judge::Outcome::NotJudged => Outcome::NotJudged,
        },
        detail: result.detail.clone(),
        measured_ms: result.measured_ms,
    };
    Verdict {
        phase: verdict.phase.as_str().to_owned(),
        expectations: verdict.expectations.iter().map(expectation).collect(),
        reasons: verdict.problems.iter().map(|problem| problem.text.clone()).collect(),
        reason_codes: verdict.problems.iter().map(|problem| problem.reason.to_string()).collect(),
        lasted_ms: verdict.lasted_ms,
    }
}
