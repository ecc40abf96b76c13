//! Which calls pay for compiling their code.
//!
//! Compiling takes far longer than a start, and what a node has cached must not decide about fuel. So the state
//! names the codes that the block has used last, and a call of any other pays. A trial runs as the first
//! transaction of a new block, so it never burns less than the real one for this reason.

use borsh::{BorshDeserialize, BorshSerialize};
use netsplit_core::ledger::{Record, Run, StateError};
use netsplit_core::{Hash, Height};

pub(crate) const MAX_RECENT: usize = 4;

#[derive(Debug, BorshSerialize, BorshDeserialize)]
struct Recent {
    height: Height,
    /// The last one used is first.
    codes: Vec<Hash>,
}

impl Record for Recent {
    const PREFIX: u8 = b'R';
    type Key = ();
}

/// Notes a use of `code`, and tells whether it was among the recent ones.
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
