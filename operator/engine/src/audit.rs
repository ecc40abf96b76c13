//! The audit asks every honest node for its newest final block, with a direct call instead of the block
//! stream. It also reads each node's older blocks again, once, and the results of their transactions.

mod results;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use netsplit_chain_api::Reread;
use netsplit_plan::{
    PlannedNode,
    experiment::{Audited, Observed, State, limits::HISTORY_MS},
};
use netsplit_spec::ValidExpectation;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout, timeout_at},
};

use self::results::Results;
use crate::{
    Session,
    collectors::{Collector, Snapshot},
};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The pause between two audits while the run waits for blocks.
const PAUSE: Duration = Duration::from_millis(200);
/// The first of these pauses, which then double. A healthy node is rarely more than a moment behind.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The number of attempts that one audit makes to read a node's older blocks. The run allows `HISTORY_MS` for
/// the first audit only, so one failed call among thousands must not end that audit.
const READ_ATTEMPTS: u32 = 3;

#[derive(Default)]
pub(crate) struct Audit {
    of_all: Option<Auditor>,
    /// The single audit of a node that is stuck, which may be so because it has executed a block differently. The
    /// run would otherwise find that only after all of its limits have expired.
    of_one: Option<Auditor>,
    /// When the standstill began for which each node was last audited by itself.
    audited: BTreeMap<usize, u64>,
}

impl Collector for Audit {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        if state.wants_audit() {
            self.of_one = None;
            observed.audit = self.of_all.get_or_insert_with(|| Auditor::start(snapshot, None)).answers();
            return;
        }
        // Answers from the baseline say nothing about the end of the run.
        self.of_all = None;
        if let Some(auditor) = &mut self.of_one {
            let is_excused = auditor.node.is_some_and(|node| !state.may_audit(node));
            observed.audit = auditor.answers().filter(|_| !is_excused);
            self.of_one.take_if(|_| is_excused || observed.audit.is_some());
        } else {
            let mut stuck = state.stuck_nodes();
            let new = stuck.find(|(node, since_ms)| self.audited.insert(*node, *since_ms) != Some(*since_ms));
            self.of_one = new.map(|(node, _)| Auditor::start(snapshot, Some(node)));
        }
    }
}

/// Audits the honest nodes repeatedly until it is dropped.
struct Auditor {
    /// The only node to audit.
    node: Option<usize>,
    receiver: mpsc::Receiver<Vec<Audited>>,
}

impl Auditor {
    fn start(snapshot: &Snapshot<'_>, node: Option<usize>) -> Self {
        // Only a `validity` expectation indicates that the chain's states can be compared. A single
        // honest node can never meet it, so its states are always compared with its own earlier answers.
        let with_states = snapshot.valid.expect.contains(&ValidExpectation::Validity)
            || snapshot.session.plan.nodes.iter().filter(|node| node.is_honest()).count() == 1;
        let (sender, receiver) = mpsc::channel(1);
        let session = Arc::clone(snapshot.session);
        tokio::spawn(async move {
            let mut histories = vec![None; session.plan.nodes.len()];
            let mut pause = FIRST_PAUSE;
            loop {
                let answers = tokio::select! {
                    answers = audit(&session, node, &mut histories, with_states) => answers,
                    () = sender.closed() => return,
                };
                if sender.send(answers).await.is_err() {
                    return;
                }
                sleep(pause).await;
                pause = PAUSE.min(2 * pause);
            }
        });
        Self { node, receiver }
    }

    /// Returns the answers of an audit that has finished since the last call.
    fn answers(&mut self) -> Option<Vec<Audited>> {
        self.receiver.try_recv().ok()
    }
}

/// The result of reading a node's older final blocks again.
#[derive(Clone)]
struct History {
    reread: Reread,
    results: Results,
}

/// Audits all honest nodes or `only` one, and omits those that do not answer. `histories` has one entry for each node.
async fn audit(
    session: &Session,
    only: Option<usize>,
    histories: &mut [Option<History>],
    with_states: bool,
) -> Vec<Audited> {
    let nodes = &session.plan.nodes;
    let deadline = Instant::now() + Duration::from_millis(HISTORY_MS);
    let reads = nodes.iter().zip(histories.iter_mut()).map(|(node, history)| async move {
        if node.is_honest() && only.is_none_or(|only| only == node.index) && history.is_none() {
            *history = read_history(session, node, with_states, deadline).await;
        }
    });
    // This may take long, and heights from before it would be out of date.
    join_all(reads).await;
    // One node that hangs may have used up the time, and the others still have to be asked.
    let deadline = deadline.max(Instant::now() + ANSWER_WITHIN);
    let answers =
        nodes.iter().zip(histories).map(|(node, history)| ask(session, node, history.as_mut(), deadline));
    join_all(answers).await.into_iter().flatten().collect()
}

fn has_results(session: &Session) -> bool {
    session.plan.declaration.as_ref().is_some_and(|chain| chain.block.results.is_some())
}

async fn with_retries<T, E, F: Future<Output = Result<T, E>>>(
    mut attempt: impl FnMut() -> F,
) -> Result<T, E> {
    for _ in 1..READ_ATTEMPTS {
        if let Ok(value) = attempt().await {
            return Ok(value);
        }
        sleep(PAUSE).await;
    }
    attempt().await
}

async fn read_history(
    session: &Session,
    node: &PlannedNode,
    with_states: bool,
    deadline: Instant,
) -> Option<History> {
    let view = session.observer()?.node(node.index)?;
    let streamed_height = view.final_height;
    let search = with_retries(|| session.clients[node.index].reread(streamed_height, with_states));
    let found = timeout_at(deadline, search).await.ok()?;
    let reread = found
        .inspect_err(|error| tracing::debug!(node = node.name, %error, "cannot read its blocks again"))
        .ok()?;
    let mut results = Results::default();
    if has_results(session) {
        // `ask` reads whatever this leaves.
        results
            .read(
                session.clients[node.index].as_ref(),
                view.lowest_height.unwrap_or(1)..=streamed_height,
                deadline,
            )
            .await;
    }
    Some(History { reread, results })
}

async fn ask(
    session: &Session,
    node: &PlannedNode,
    history: Option<&mut History>,
    deadline: Instant,
) -> Option<Audited> {
    let History { reread, results } = history?;
    let state = timeout(ANSWER_WITHIN, session.clients[node.index].status()).await.ok()?;
    let state = state
        .inspect_err(|error| tracing::debug!(node = node.name, %error, "no answer to the audit"))
        .ok()?;
    // The blocks from the time of the faults may become final only during the audit.
    let client = session.clients[node.index].as_ref();
    let kept = state.lowest_height.unwrap_or(1)..=state.final_height;
    if has_results(session) && !results.read(client, kept, deadline).await {
        return None;
    }
    let rival = state.final_id.and_then(|id| session.observer()?.rival_of(state.final_height, id));
    Some(Audited {
        name: node.name.clone(),
        final_height: state.final_height,
        final_id: state.final_id.map(|id| id.to_string()),
        streamed_id: rival.map(|id| id.to_string()),
        replaced: reread.replaced.clone(),
        missing: reread.missing,
        results: results.shown(),
        unread_results: results.missing(),
        unusable_results: results.unusable(),
    })
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_read_is_repeated_after_an_error_but_not_for_ever() {
        for (failures, expected) in [(0, Ok(1)), (2, Ok(3)), (3, Err(3))] {
            let mut attempts = 0;
            let read = with_retries(|| {
                attempts += 1;
                ready(if attempts > failures { Ok(attempts) } else { Err(attempts) })
            });
            assert_eq!(read.await, expected);
        }
    }
}
