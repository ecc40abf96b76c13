//! Drops peer traffic from unknown addresses while links are cut.
//!
//! A cut names addresses. A node that comes back at another address would cross the cut until its new address
//! is known, so during a cut an unknown address reaches no peer port. The guard expires with its lease, as
//! cuts do.

use std::{net::IpAddr, time::Duration};

use crate::{
    cuts::{CutError, remove_generation, set_id, set_names, sorted},
    family::Family,
    netlink::Batch,
    nft::{self, ListedRule, RuleKey},
};

/// A rule that drops peer traffic from all addresses except `known`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guard {
    pub known: Vec<IpAddr>,
    /// The destination addresses that the guard protects.
    pub to: Vec<IpAddr>,
    pub lease: Duration,
}

impl Guard {
    /// Checks the family of the addresses and sorts them, so that equal guards compare equal.
    pub(crate) fn normalized(&self, family: Family) -> Result<Self, CutError> {
        if let Some(address) = family.find_foreign(self.known.iter().chain(&self.to)) {
            return Err(CutError::Guard { address, family });
        }
        Ok(Self { known: sorted(&self.known), to: sorted(&self.to), lease: self.lease })
    }
}

/// A guard in the kernel.
#[derive(Debug)]
pub(crate) struct ActiveGuard {
    guard: Guard,
    pub(crate) generation: u32,
}

impl ActiveGuard {
    pub(crate) fn create(batch: &mut Batch, family: Family, guard: Guard, generation: u32) -> Self {
        let active = Self { guard, generation };
        let (known, to) = set_names(generation, 0);
        let stay = (known.as_str(), set_id(generation, 0));
        nft::lasting_set(batch, nft::TABLE, family, stay, &active.guard.known);
        nft::new_set(batch, nft::TABLE, family, &to, set_id(generation, 1));
        nft::guard_rule(batch, nft::TABLE, family, active.rule_key(), (&known, &to));
        active.renew(batch, active.guard.lease)
    }

    /// Returns whether `guard` differs from this guard in nothing but its lease.
    pub(crate) fn is_renewed_by(&self, guard: &Guard) -> bool {
        self.guard.known == guard.known && self.guard.to == guard.to
    }

    pub(crate) fn renew(&self, batch: &mut Batch, lease: Duration) -> Self {
        let (_, to) = set_names(self.generation, 0);
        nft::put_elements(batch, nft::TABLE, &to, &self.guard.to, lease);
        Self { guard: Guard { lease, ..self.guard.clone() }, generation: self.generation }
    }

    pub(crate) fn remove(&self, batch: &mut Batch, listed: &[ListedRule]) {
        remove_generation(batch, nft::PEERS_CHAIN, self.generation, 1, listed);
    }

    pub(crate) fn rule_key(&self) -> RuleKey {
        RuleKey { generation: self.generation, index: 0 }
    }
}
