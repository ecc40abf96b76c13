//! The engine's application in the simulator: the real ledger over an in-memory store. Each effect counts
//! against the node's fuse, so the node can crash there.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netsplit_bft::{Application, Fatal, Verdict};
use netsplit_chain::{Chain, CheckError, CheckedBlock, CheckedSnapshot, Draft};
use netsplit_core::ledger::{GenesisParts, Moment, Pace, StakeAction};
use netsplit_core::{
    Action, Address, Commit, Evidence, Hash, Height, Seal, SecretKey, SignedTransaction, TransactionBody,
    ValidatorSet, WholeBlock,
};
use netsplit_store::MemoryStore;

use crate::fuse::Fuse;
use crate::node::validator;
use crate::rng::Rng;

/// What all nodes of a run share.
#[derive(Debug)]
pub struct Shared {
    pub genesis: GenesisParts,
    pub accounts: Vec<SecretKey>,
    /// Transactions signed in this run, which need no check.
    pub signed: RefCell<HashMap<u64, SignedTransaction>>,
    /// Unix time in milliseconds, by a correct clock.
    pub clock_ms: Cell<u64>,
    /// The current offset of each node's clock.
    pub off_ms: RefCell<Vec<i64>>,
}

#[derive(Debug)]
pub struct SimApp {
    pub chain: Chain<Arc<MemoryStore>>,
    pub evidence: Option<Evidence>,
    node: usize,
    shared: Rc<Shared>,
    fuse: Fuse,
    rng: Rng,
    checked: Option<CheckedBlock>,
    /// The time at which this node got `checked`, according to a correct clock.
    checked_since_ms: u64,
    pace: Pace,
}

impl SimApp {
    pub fn new(
        store: Arc<MemoryStore>,
        node: usize,
        shared: Rc<Shared>,
        fuse: Fuse,
        rng: Rng,
    ) -> Result<Self, Fatal> {
        let chain =
            Chain::open(store, &shared.genesis).map_err(|error| Fatal::application("open", 0, error))?;
        let chain = chain.with_threads(std::num::NonZeroUsize::MIN);
        let pace = Pace::from_block(chain.head().time_ms, shared.clock_ms.get());
        Ok(Self { chain, evidence: None, node, shared, fuse, rng, checked: None, checked_since_ms: 0, pace })
    }

    /// Restores a snapshot, and returns the validators of the next height.
    pub fn restore(&mut self, snapshot: CheckedSnapshot) -> Result<ValidatorSet, Fatal> {
        self.burn("restore")?;
        self.chain.restore(snapshot).map_err(|error| self.failed("restore", error))?;
        self.burn("restore")?;
        Ok((*self.chain.validators(self.height() + 1)).clone())
    }

    /// Returns the time according to this node's clock.
    fn now_ms(&self) -> u64 {
        self.shared.clock_ms.get().saturating_add_signed(self.shared.off_ms.borrow()[self.node])
    }

    fn burn(&self, action: &'static str) -> Result<(), Fatal> {
        self.fuse.burn().map_err(|_| Fatal::application(action, self.height(), "simulated crash"))
    }

    fn transfers(&mut self) -> Result<Vec<Arc<SignedTransaction>>, Fatal> {
        let mut transfers = Vec::new();
        for _ in 0..self.rng.below(3) {
            let from = self.rng.pick(&self.shared.accounts).clone();
            let to = self.rng.pick(&self.shared.accounts).public();
            let account =
                self.chain.account(&from.public()).map_err(|error| self.failed("account", error))?;
            let body = TransactionBody {
                chain_id: self.shared.genesis.chain_id,
                nonce: account.nonce,
                fee: 1,
                gas_limit: 0,
                action: self.action(to),
            };
            let transfer = SignedTransaction::sign(&body, &from);
            self.shared.signed.borrow_mut().insert(transfer.id().short(), transfer.clone());
            transfers.push(Arc::new(transfer));
        }
        Ok(transfers)
    }

    /// Returns a random action. Some actions do not apply, and are left out of the block.
    fn action(&mut self, to: Address) -> Action {
        let amount = self.rng.range(1, 100);
        if self.shared.genesis.rules.is_fixed() {
            return Action::Transfer { to, amount };
        }
        let action = *self.rng.pick(&[
            StakeAction::Bond { amount: 5 * amount },
            StakeAction::Unbond { amount },
            StakeAction::Withdraw,
        ]);
        Action::Stake { candidate: self.rng.pick(self.shared.genesis.validators.as_slice()).address, action }
    }

    fn failed(&self, action: &'static str, error: impl std::error::Error + Send + Sync + 'static) -> Fatal {
        Fatal::application(action, self.height(), error)
    }

    fn check_at(&self, block: &WholeBlock, now_ms: u64) -> Result<CheckedBlock, CheckError> {
        let signed = self.shared.signed.borrow();
        self.chain.check_on(&self.chain.as_parent(), block, now_ms, &|id, transfer| {
            signed.get(&id.short()) == Some(transfer)
        })
    }
}

impl Application for SimApp {
    fn propose(&mut self, _: Height, last_commit: &Commit) -> Result<WholeBlock, Fatal> {
        self.burn("propose")?;
        let transfers = self.transfers()?;
        let proposer = validator(self.node);
        let moment = Moment {
            now_ms: self.now_ms(),
            parent_ms: self.chain.head().time_ms,
            paced_ms: self.pace.time_at(self.shared.clock_ms.get()),
        };
        let draft = Draft {
            proposer,
            time_ms: self.chain.block_time(moment),
            transactions: transfers,
            last_commit: last_commit.clone(),
            evidence: self.evidence.iter().cloned().collect(),
            seal: Seal::Bft,
        };
        let (block, checked) =
            self.chain.propose(draft, &mut |_, _| ()).map_err(|error| self.failed("build", error))?;
        self.checked = checked;
        self.checked_since_ms = self.shared.clock_ms.get();
        Ok(block)
    }

    fn check(&mut self, block: &WholeBlock) -> Result<Verdict, Fatal> {
        match self.check_at(block, self.now_ms()) {
            Ok(checked) => {
                let id = checked.id();
                if self.checked.replace(checked).is_none_or(|before| before.id() != id) {
                    self.checked_since_ms = self.shared.clock_ms.get();
                }
                Ok(Verdict::Valid { id })
            }
            Err(CheckError::Invalid(reason)) => Ok(Verdict::Invalid { reason: reason.to_string() }),
            Err(CheckError::Store(error)) => Err(self.failed("check", error)),
        }
    }

    fn decide(&mut self, block: &WholeBlock, commit: &Commit) -> Result<ValidatorSet, Fatal> {
        self.burn("decide")?;
        let known = self.checked.take().filter(|checked| checked.id() == commit.block);
        let since_ms = if known.is_some() { self.checked_since_ms } else { self.shared.clock_ms.get() };
        self.pace.see(block.header.time_ms, since_ms);
        let checked = if let Some(checked) = known {
            checked
        } else {
            self.check_at(block, u64::MAX).map_err(|error| self.failed("check", error))?
        };
        let applied = self.chain.commit(checked, commit).map_err(|error| self.failed("commit", error))?;
        self.burn("decide")?;
        Ok((*applied.next_validators).clone())
    }

    fn block(&self, height: Height) -> Result<Option<(Bytes, Commit)>, Fatal> {
        self.chain.block(height).map_err(|error| self.failed("read", error))
    }

    fn has_relayed(&self, id: &Hash, _: Duration) -> bool {
        self.waiting(id.short()).is_some()
    }

    /// Looks up a transaction in the simulated mempool. Each node has missed a quarter of the transactions.
    fn waiting(&self, short_id: u64) -> Option<Arc<SignedTransaction>> {
        let has_arrived = short_id % 4 != self.node as u64 % 4;
        self.shared.signed.borrow().get(&short_id).filter(|_| has_arrived).cloned().map(Arc::new)
    }

    fn height(&self) -> Height {
        self.chain.height()
    }

    fn sync(&mut self) -> Result<(), Fatal> {
        self.burn("sync")?;
        self.chain.sync().map_err(|error| self.failed("sync", error))?;
        self.burn("sync")
    }
}
