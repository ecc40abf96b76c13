//! Queries other than those for blocks and accounts: receipts, lists of records, and dry runs of operations.

use std::collections::{BTreeMap, BTreeSet};

use borsh::BorshSerialize;
use bytes::Bytes;
use netsplit_core::ledger::{
    Account, BlockContext, COIN, MAX_FUEL, Overlay, Receipt, Record, StateView, account_key, perform,
};
use netsplit_core::{Action, Address, DecodeError, Height, Operation, TransactionBody, decode, encode};

use crate::Chain;
use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

/// The receipts of one block, keyed by the index of their transaction.
pub type Receipts = BTreeMap<u32, Receipt>;

/// Returns the key which records that `contract` emitted events at `height`. Newer heights sort first. It
/// cannot collide with the keys of receipts, because no height begins with the first byte of an address.
fn event_key(contract: &Address, height: Height) -> Vec<u8> {
    [&contract.to_bytes()[..], &(!height).to_be_bytes()].concat()
}

fn event_keys(height: Height, receipts: &Receipts) -> impl Iterator<Item = Vec<u8>> {
    let contracts: BTreeSet<_> =
        receipts.values().flat_map(|receipt| &receipt.events).map(|event| &event.contract).collect();
    contracts.into_iter().map(move |contract| event_key(contract, height))
}

fn corrupt(column: Column) -> impl Fn(DecodeError) -> StoreError {
    move |source| StoreError::Corrupt { column, source }
}

pub(crate) fn put_receipts(batch: &mut Batch, height: Height, receipts: &Receipts) {
    if !receipts.is_empty() {
        batch.put(Column::Receipts, height.to_be_bytes(), encode(receipts));
        event_keys(height, receipts).for_each(|key| batch.put(Column::Receipts, key, Bytes::new()));
    }
}

impl<S: Store> Chain<S> {
    /// Returns the receipts of a block. They are empty for a block that this node has not executed.
    pub fn receipts(&self, height: Height) -> Result<Receipts, StoreError> {
        let bytes = self.store.get(Column::Receipts, &height.to_be_bytes())?;
        bytes.map_or(Ok(Receipts::new()), |bytes| {
            decode("receipts", &bytes).map_err(corrupt(Column::Receipts))
        })
    }

    pub(crate) fn delete_receipts(&self, height: Height, batch: &mut Batch) -> Result<(), StoreError> {
        let receipts = self.receipts(height)?;
        if !receipts.is_empty() {
            batch.delete(Column::Receipts, height.to_be_bytes());
            event_keys(height, &receipts).for_each(|key| batch.delete(Column::Receipts, key));
        }
        Ok(())
    }

    /// Returns the heights up to `newest` at which the contract has emitted events, newest first.
    pub fn event_heights(
        &self,
        contract: &Address,
        newest: Height,
        limit: usize,
    ) -> Result<Vec<Height>, StoreError> {
        let found = self.store.scan(
            Column::Receipts,
            &event_key(contract, newest),
            &event_key(contract, 0),
            limit,
        )?;
        Ok(found.iter().filter_map(|(key, _)| Some(!Height::from_be_bytes(*key.last_chunk()?))).collect())
    }

    /// Returns the records whose keys begin with `group`, in the order of the encoded keys.
    pub fn records<R: Record>(
        &self,
        group: &impl BorshSerialize,
        after: Option<&R::Key>,
        limit: usize,
    ) -> Result<Vec<(R::Key, R)>, StoreError> {
        let from = after.map_or(encode(&(R::PREFIX, group)), |key| encode(&(R::PREFIX, key, 0_u8)));
        let found =
            self.store.scan(Column::State, &from, &encode(&(R::PREFIX, group, [u8::MAX; 64])), limit)?;
        let read = found.iter().map(|(key, value)| Ok((decode("key", &key[1..])?, decode("record", value)?)));
        read.collect::<Result<_, _>>().map_err(corrupt(Column::State))
    }

    /// Executes `operation` as a dry run, which changes nothing. It runs as the first transaction after the
    /// last final block, but free of charge and with the maximum fuel.
    pub fn try_out(
        &self,
        signer: &Address,
        operation: &Operation,
        time_ms: u64,
    ) -> Result<Receipt, StoreError> {
        self.try_on(&self.state(), signer, operation, MAX_FUEL, time_ms)
    }

    /// Executes a dry run like [`Self::try_out`], but under the conditions of a block: the body's fuel limit
    /// applies, and the signer has already paid for the fee and the fuel. The nonce and the chain id are not
    /// checked.
    pub fn try_out_paying(
        &self,
        signer: &Address,
        body: &TransactionBody,
        time_ms: u64,
    ) -> Result<Receipt, StoreError> {
        let account = self.account(signer)?;
        let rest = u64::try_from(body.cost()).ok().and_then(|cost| account.balance.checked_sub(cost));
        let Some(balance) = rest else {
            let failure = format!("{signer} has {} {COIN}", account.balance);
            return Ok(Receipt { failure: Some(failure), ..Receipt::default() });
        };
        let Action::Operation(operation) = &body.action else { return Ok(Receipt::default()) };
        let mut state = Overlay::new(self.state());
        state.set(account_key(signer), Some(encode(&Account { balance, ..account })));
        self.try_on(&state, signer, operation, body.fuel(), time_ms)
    }

    fn try_on(
        &self,
        state: &dyn StateView,
        signer: &Address,
        operation: &Operation,
        fuel: u64,
        time_ms: u64,
    ) -> Result<Receipt, StoreError> {
        // No block is older than its parent, whatever the clock says.
        let time_ms = time_ms.max(self.head().time_ms.saturating_add(1));
        let block = BlockContext {
            chain_id: self.id,
            height: self.height() + 1,
            time_ms,
            proposer: *signer,
            revision: self.revision,
        };
        let nonce = self.account(signer)?.nonce;
        Ok(perform(state, &block, &self.vm.trial(), (signer, nonce), operation, fuel)?.0)
    }
}
