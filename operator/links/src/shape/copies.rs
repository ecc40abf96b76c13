//! Duplicates packets. The kernel copies each packet that leaves a queue with [`TWICE_MARK`]. Sending the
//! copy from a raw socket would need `NET_RAW`, which link agents in pods do not have.
//!
//! The copy has the same destination, and is routed like a local packet. If the destination is in this
//! network namespace, the copy passes PREROUTING again, where [`COPY_MARK`] shows that it has already been
//! shaped.

use super::rules::HOOK_PRIORITY;
use crate::{
    family::Family,
    kernel::Tables,
    netlink::NetlinkError,
    nft::{self, RuleKey},
    own_table::OwnTable,
};

const TABLE: &str = "netsplit-copies";
const CHAIN: &str = "prerouting";
/// The mark that a verdict sets on a packet to have it duplicated.
pub(super) const TWICE_MARK: u32 = 0x6e73_0003;
pub(super) const COPY_MARK: u32 = 0x6e73_0002;
const RULES: usize = 1;

/// The rule that copies packets. Dropping this value removes the rule.
#[derive(Debug)]
pub(super) struct Copies(OwnTable);

impl Copies {
    pub(super) fn open(family: Family, tables: Tables) -> Result<Self, NetlinkError> {
        // The `dup` expression is available only in tables of a single address family.
        let mut table = OwnTable::open(TABLE, family.protocol(), tables)?;
        table.make(|batch| {
            nft::hook_chain(batch, TABLE, CHAIN, nft::HOOK_PREROUTING, HOOK_PRIORITY + 1);
            nft::rule(batch, TABLE, CHAIN, RuleKey { generation: RuleKey::FIXED, index: 0 }, |e| {
                nft::meta(e, nft::META_MARK);
                nft::equals(e, &TWICE_MARK.to_ne_bytes());
                // Change the mark before making the copy, or the copy would be copied too.
                nft::mark(e, COPY_MARK);
                nft::destination(e, family);
                nft::duplicate(e);
                nft::mark(e, 0);
            });
        })?;
        Ok(Self(table))
    }

    pub(super) fn are_intact(&mut self) -> Result<bool, NetlinkError> {
        Ok(self.0.rules()? == RULES)
    }
}
