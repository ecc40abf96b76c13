//! Runs loads in paused time against a node that checks sequences as the Cosmos SDK or geth does.

use std::collections::HashSet;

use netsplit_chain_api::{
    BlockSeen, BlockStream, BlocksQuery, ChainClient, Id, LoadSource, NodeState, StartAt,
};
use netsplit_plan::experiment::SendErrors;

use async_trait::async_trait;

use super::*;
use crate::{LoadConfig, LoadGenerator, LoadReport, Transactions, TrialError, trial};

const SECOND: Duration = Duration::from_secs(1);
/// The sequence that all accounts have at the start.
const FIRST: u64 = 7;

#[derive(Clone, Copy, Default, PartialEq)]
enum Api {
    #[default]
    Works,
    Down,
    LosesAnswers,
    NotReady,
    KnowsNoAccount,
    Refuses(RefusalKind, Option<u64>),
}

#[derive(Default)]
struct State {
    api: Api,
    /// The transfers that wait behind a gap, on a node that accepts gaps.
    queued: Option<Vec<Id>>,
    is_stalled: bool,
    fails_in_blocks: bool,
    blocks: Vec<Vec<Id>>,
    mempool: Vec<Id>,
    cache: HashSet<Id>,
}

impl State {
    fn final_sequence(&self, account: u8) -> u64 {
        FIRST + self.blocks.iter().flatten().filter(|id| id.0[0] == account).count() as u64
    }

    fn pending_sequence(&self, account: u8) -> u64 {
        self.final_sequence(account) + self.mempool.iter().filter(|id| id.0[0] == account).count() as u64
    }

    fn restart(&mut self) {
        let queued = self.queued.as_ref().map(|_| Vec::new());
        *self = Self { blocks: std::mem::take(&mut self.blocks), queued, ..Self::default() };
    }

    fn admit_with_gaps(&mut self, id: Id) -> Admission {
        if u64::from(id.0[1]) < self.final_sequence(id.0[0]) {
            return refused(RefusalKind::StaleNonce, None);
        }
        if !self.cache.insert(id) {
            return refused(RefusalKind::Duplicate, None);
        }
        let mut queued = self.queued.take().unwrap_or_default();
        queued.push(id);
        while let Some(next) =
            queued.iter().position(|id| u64::from(id.0[1]) == self.pending_sequence(id.0[0]))
        {
            self.mempool.push(queued.remove(next));
        }
        self.queued = Some(queued);
        Admission::Accepted
    }
}

/// The first two bytes of a transfer's id are its account and its sequence.
#[derive(Clone, Default)]
struct Fake(Arc<parking_lot::Mutex<State>>);

impl Fake {
    fn start(state: State) -> Self {
        let fake = Self(Arc::new(state.into()));
        let chain = fake.clone();
        tokio::spawn(async move {
            loop {
                sleep(SECOND / 2).await;
                let mut state = chain.0.lock();
                if !state.is_stalled {
                    let block = std::mem::take(&mut state.mempool);
                    state.blocks.push(block);
                }
            }
        });
        fake
    }

    fn source(&self, accounts: usize) -> LoadSource {
        LoadSource::Sequenced {
            nodes: vec![Arc::new(self.clone())],
            followed: vec![Arc::new(self.clone())],
            accounts,
        }
    }

    /// Starts a load of ten transfers per second.
    fn load(&self, accounts: usize, seconds: u32) -> LoadGenerator {
        LoadGenerator::start(LoadConfig::new(10).lasting(seconds * SECOND), self.source(accounts)).unwrap()
    }

    fn executed(&self) -> u64 {
        self.0.lock().blocks.iter().flatten().count() as u64
    }
}

fn refused(kind: RefusalKind, expected: Option<u64>) -> Admission {
    Admission::Refused { refusal: Refusal { kind, message: kind.label().to_owned() }, expected }
}

fn closed() -> ClientError {
    ClientError::unreachable("n-0", "a call", "connection closed")
}

#[async_trait]
impl SequencedNode for Fake {
    fn name(&self) -> &'static str {
        "n-0"
    }

    fn accepts_gaps(&self) -> bool {
        self.0.lock().queued.is_some()
    }

    async fn account(&self, account: usize) -> Result<AccountState, ClientError> {
        let state = self.0.lock();
        match state.api {
            Api::Down => Err(closed()),
            Api::KnowsNoAccount => Err(ClientError::Unusable {
                node: "n-0".to_owned(),
                call: "a call",
                what: "not found".to_owned(),
            }),
            _ => Ok(AccountState {
                number: account as u64 + 40,
                sequence: if state.queued.is_some() {
                    state.pending_sequence(account as u8)
                } else {
                    state.final_sequence(account as u8)
                },
            }),
        }
    }

    fn sign(&self, account: usize, state: AccountState) -> SignedTransfer {
        assert_eq!(state.number, account as u64 + 40);
        let mut id = [0; 32];
        id[..2].copy_from_slice(&[account as u8, state.sequence as u8]);
        SignedTransfer { id: Id(id), bytes: Vec::new().into(), kind: None }
    }

    async fn submit(&self, transfer: &SignedTransfer) -> Result<Admission, ClientError> {
        let [account, sequence, ..] = transfer.id.0;
        // Concurrent calls of one account would overtake each other.
        sleep(Duration::from_millis(if sequence % 2 == 0 { 3 } else { 1 })).await;
        let mut state = self.0.lock();
        match state.api {
            Api::Down => return Err(closed()),
            Api::Refuses(kind, expected) => return Ok(refused(kind, expected)),
            _ if state.queued.is_some() => return Ok(state.admit_with_gaps(transfer.id)),
            _ => {}
        }
        if state.cache.contains(&transfer.id) {
            let message = "tx already exists in cache".to_owned();
            return Err(ClientError::Refused {
                node: "n-0".to_owned(),
                call: "a call",
                message: message.into(),
            });
        }
        let expected = state.pending_sequence(account);
        if u64::from(sequence) != expected {
            return Ok(refused(RefusalKind::StaleNonce, Some(expected)));
        }
        if state.api == Api::NotReady {
            return Ok(Admission::NotReady);
        }
        state.cache.insert(transfer.id);
        state.mempool.push(transfer.id);
        if state.api == Api::LosesAnswers { Err(closed()) } else { Ok(Admission::Accepted) }
    }
}

#[async_trait]
impl ChainClient for Fake {
    fn node(&self) -> &'static str {
        "n-0"
    }

    async fn status(&self) -> Result<NodeState, ClientError> {
        Ok(NodeState { final_height: self.0.lock().blocks.len() as u64, ..NodeState::default() })
    }

    async fn blocks(&self, query: BlocksQuery) -> Result<BlockStream, ClientError> {
        let StartAt::Height(from) = query.from else { unreachable!("a load names its first height") };
        let blocks = stream::unfold((self.clone(), from), |(fake, height)| async move {
            while fake.0.lock().blocks.len() < height as usize {
                sleep(SECOND / 20).await;
            }
            let transaction_ids = fake.0.lock().blocks[height as usize - 1].clone();
            let transactions = transaction_ids.len() as u32;
            let block = BlockSeen {
                height,
                transactions,
                transaction_ids,
                failed: (0..transactions).filter(|_| fake.0.lock().fails_in_blocks).collect(),
                ..BlockSeen::default()
            };
            Some((Ok(block), (fake, height + 1)))
        });
        Ok(blocks.boxed())
    }
}

#[track_caller]
fn assert_all_final(report: &LoadReport, finalized: u64) {
    assert_eq!(report.transactions, Transactions { finalized, ..Transactions::default() });
    assert_eq!(report.send_errors, BTreeMap::new());
}

#[tokio::test(start_paused = true)]
async fn the_transfers_of_one_account_arrive_in_order() {
    let fake = Fake::start(State::default());
    let load = LoadGenerator::start(LoadConfig::new(400).lasting(SECOND / 10), fake.source(1)).unwrap();
    assert_all_final(&load.finish().await, 40);
    assert_eq!(fake.executed(), 40);
}

#[tokio::test(start_paused = true)]
async fn transfers_that_an_unnoticed_restart_loses_are_sent_again_and_keep_their_age() {
    // With 200 accounts, none has a second turn.
    for (accounts, slowest_ms) in [(2, 3_000.0..4_000.0), (200, 12_000.0..15_000.0)] {
        let fake = Fake::start(State { is_stalled: true, ..State::default() });
        let load = fake.load(accounts, 16);
        sleep(3 * SECOND + SECOND / 20).await;
        fake.0.lock().restart();
        let report = load.finish().await;
        assert_all_final(&report, 160);
        assert!(slowest_ms.contains(&report.latency.max_ms), "{:?}", report.latency);
    }
}

#[tokio::test(start_paused = true)]
async fn lost_transfers_are_sent_again_as_soon_as_their_node_is_back() {
    let fake = Fake::start(State { is_stalled: true, ..State::default() });
    let load = fake.load(200, 7);
    sleep(2 * SECOND).await;
    fake.0.lock().api = Api::Down;
    sleep(2 * SECOND).await;
    fake.0.lock().restart();
    let report = load.finish().await;
    let Transactions { finalized, pending, not_sent, .. } = report.transactions;
    assert_eq!((finalized, pending), (fake.executed(), 0));
    assert!((18..=24).contains(&not_sent) && report.latency.max_ms > 4_000.0, "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn transfers_wait_with_their_age_for_a_node_that_is_not_ready() {
    for accounts in [2, 200] {
        let fake = Fake::start(State { api: Api::NotReady, ..State::default() });
        let load = fake.load(accounts, 6);
        sleep(3 * SECOND + SECOND / 2).await;
        fake.0.lock().api = Api::Works;
        let report = load.finish().await;
        assert_all_final(&report, 60);
        assert!(report.latency.max_ms > 3_000.0, "{:?}", report.latency);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_whose_answer_is_lost_counts_once() {
    let fake = Fake::start(State { api: Api::LosesAnswers, ..State::default() });
    let load = fake.load(1, 4);
    sleep(2 * SECOND).await;
    fake.0.lock().api = Api::Works;
    let report = load.finish().await;
    assert_eq!((report.committed, report.refused_total()), (fake.executed(), 0));
    assert_eq!(report.send_errors["n-0"].unusable + report.accepted, 40);
    assert!(report.unanswered > 0 && report.committed == report.accepted + report.unanswered, "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn a_load_continues_behind_the_pending_transfers_of_an_earlier_one() {
    for has_cache in [true, false] {
        let fake = Fake::start(State { is_stalled: true, ..State::default() });
        assert_eq!(fake.load(2, 2).finish().await.transactions.pending, 20);
        fake.0.lock().cache.retain(|_| has_cache);
        let load = fake.load(2, 2);
        sleep(SECOND).await;
        fake.0.lock().is_stalled = false;
        assert_all_final(&load.finish().await, 20);
        assert_eq!(fake.executed(), 40);
    }
}

#[tokio::test(start_paused = true)]
async fn each_refusal_counts_against_its_node_and_uses_no_sequence() {
    let blamed = SendErrors { blamed_on_load: 10, blamed_in_a_row: 10, ..SendErrors::default() };
    for (api, errors) in [
        (Api::Refuses(RefusalKind::StaleNonce, None), blamed),
        (Api::Refuses(RefusalKind::StaleNonce, Some(0)), blamed),
        (Api::Refuses(RefusalKind::StaleNonce, Some(99)), blamed),
        (Api::Refuses(RefusalKind::Funds, None), blamed),
        (Api::Refuses(RefusalKind::Fee, None), blamed),
        (Api::Refuses(RefusalKind::Full, None), SendErrors { refused: 10, ..SendErrors::default() }),
        (Api::KnowsNoAccount, SendErrors { unusable: 10, ..SendErrors::default() }),
    ] {
        let fake = Fake::start(State { api, ..State::default() });
        let load = fake.load(2, 2);
        sleep(SECOND + SECOND / 20).await;
        fake.0.lock().api = Api::Works;
        let report = load.finish().await;
        let refused = errors.refused;
        let not_sent = 10 - errors.refused;
        assert_eq!(
            report.transactions,
            Transactions { finalized: 10, refused, not_sent, ..Transactions::default() }
        );
        assert_eq!((report.send_errors["n-0"], report.not_sent(), fake.executed()), (errors, not_sent, 10));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_calls_every_transfer_a_duplicate_is_not_believed() {
    let fake = Fake::start(State { api: Api::Refuses(RefusalKind::Duplicate, None), ..State::default() });
    let report = fake.load(2, 1).finish().await;
    assert_eq!((report.send_errors["n-0"].blamed_on_load, report.accepted), (10, 0));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_fails_in_its_block_uses_its_sequence() {
    let report = Fake::start(State { fails_in_blocks: true, ..State::default() }).load(2, 2).finish().await;
    assert_eq!(report.transactions, Transactions { failed: 20, ..Transactions::default() });
}

#[tokio::test(start_paused = true)]
async fn a_trial_says_why_no_transfer_succeeded() {
    let with = |state| trial(Fake::start(state).source(2), 2 * SECOND);
    with(State::default()).await.unwrap();
    let refused = with(State { api: Api::Refuses(RefusalKind::Fee, None), ..State::default() }).await;
    assert!(refused.unwrap_err().to_string().ends_with("fee too low"));
    let failed = with(State { fails_in_blocks: true, ..State::default() }).await;
    assert!(matches!(failed, Err(TrialError::Failed)));
    let stalled = with(State { is_stalled: true, ..State::default() }).await;
    assert!(matches!(stalled, Err(TrialError::NotFinal(2))));
}

#[tokio::test(start_paused = true)]
async fn a_gap_that_the_node_accepts_is_filled() {
    for (api, slowest_ms) in [(Api::Down, 4_000.0..5_000.0), (Api::Works, 5_000.0..9_000.0)] {
        let fake = Fake::start(State { is_stalled: true, queued: Some(Vec::new()), ..State::default() });
        let load = fake.load(2, 12);
        sleep(3 * SECOND + SECOND / 20).await;
        fake.0.lock().api = api;
        sleep(SECOND).await;
        fake.0.lock().restart();
        let report = load.finish().await;
        assert!(report.committed > 100 && report.transactions.pending == 0, "{:?}", report.transactions);
        assert!(slowest_ms.contains(&report.latency.max_ms), "{:?}", report.latency);
    }
}

#[tokio::test(start_paused = true)]
async fn a_used_sequence_is_skipped_although_the_node_names_no_other() {
    let fake = Fake::start(State { queued: Some(Vec::new()), ..State::default() });
    let load = fake.load(1, 2);
    sleep(SECOND + SECOND / 20).await;
    {
        let mut state = fake.0.lock();
        let mut block = std::mem::take(&mut state.mempool);
        block.extend([Id([0; 32]); 2 * MAX_SKIPS]);
        state.blocks.push(block);
    }
    assert_all_final(&load.finish().await, 20);
}
