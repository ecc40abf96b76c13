//! A table that exists for as long as the process that made it.

use crate::{
    kernel::Tables,
    netlink::{Batch, NetlinkError, Socket},
    nft,
};

#[derive(Debug)]
pub(crate) struct OwnTable {
    socket: Socket,
    name: &'static str,
    /// The table's `NFPROTO_*` family.
    protocol: u8,
    tables: Tables,
}

impl OwnTable {
    /// Opens the netlink socket, but does not create the table yet.
    pub(crate) fn open(name: &'static str, protocol: u8, tables: Tables) -> Result<Self, NetlinkError> {
        Ok(Self { socket: Socket::open()?, name, protocol, tables })
    }

    /// Creates the table, with the content that `fill` adds.
    pub(crate) fn make(&mut self, fill: impl FnOnce(&mut Batch)) -> Result<(), NetlinkError> {
        let mut batch = self.batch();
        match self.tables {
            Tables::Owned => nft::owned_table(&mut batch, self.name),
            // A process that was killed may have left its table behind.
            Tables::Unowned => nft::recreate_table(&mut batch, self.name),
        }
        fill(&mut batch);
        self.commit(batch)
    }

    /// Starts a transaction on this table.
    pub(crate) fn batch(&self) -> Batch {
        Batch::for_family(self.protocol)
    }

    pub(crate) fn commit(&mut self, batch: Batch) -> Result<(), NetlinkError> {
        self.socket.commit(batch)
    }

    /// Returns the number of rules in the table, or 0 if the table is gone.
    pub(crate) fn rules(&mut self) -> Result<usize, NetlinkError> {
        Ok(nft::list_rules_of(&mut self.socket, self.protocol, self.name)?.len())
    }
}

impl Drop for OwnTable {
    fn drop(&mut self) {
        if self.tables == Tables::Unowned {
            let mut batch = self.batch();
            nft::delete_table(&mut batch, self.name);
            // The table may not exist. If it remains, it is as harmless as the table of a killed process.
            self.commit(batch).ok();
        }
    }
}
