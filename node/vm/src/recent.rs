//! Which calls pay for compiling their code.
//!
//! Compiling takes far longer than starting an instance, but the contents of a node's cache must not affect
//! fuel. The state therefore lists the code that the current block has used most recently, and a call of any
//! other code pays for compiling it. A trial begins with an empty list, so this rule never
//! makes it burn less than the real transaction.

use borsh::{BorshDeserialize, BorshSerialize};
use netsplit_core::ledger::{Record, Run, StateError};
use netsplit_core::{Hash, Height};

pub(crate) const MAX_RECENT: usize = 4;

#[derive(Debug, BorshSerialize, BorshDeserialize)]
struct Recent {
    height: Height,
    /// The hashes of the recently used code, most recent first.
    codes: Vec<Hash>,
}

impl Record for Recent {
    const PREFIX: u8 = b'R';
    type Key = ();
}

/// Empties the list for a trial. The node may commit the block at the trial's height while the trial runs, and
/// the trial would then read the list of that block.
pub(crate) fn clear(run: &mut Run<'_>) {
    Recent { height: run.block.height, codes: Vec::new() }.write(&mut run.state, &());
}

/// Records a use of `code`, and returns whether it was among the recently used code.
pub(crate) fn note_use(run: &mut Run<'_>, code: Hash) -> Result<bool, StateError> {
    let height = run.block.height;
    let recent = Recent::read(&run.state, &())?.filter(|recent| recent.height == height);
    let before = recent.map_or_else(Vec::new, |recent| recent.codes);
    if before.first() != Some(&code) {
        let others = before.iter().copied().filter(|other| *other != code);
        let codes = [code].into_iter().chain(others).take(MAX_RECENT).collect();
        Recent { height, codes }.write(&mut run.state, &());
    }
    Ok(before.contains(&code))
}
