//! The state of one account, as a lane knows it.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Nonce {
    Unknown,
    Requested,
    Known,
}

/// One account of a lane.
pub(super) struct Account {
    pub number: usize,
    pub nonce: Nonce,
    /// The next nonce to sign.
    pub next: u64,
    /// Changes when signing restarts at another nonce, which voids earlier signatures.
    pub epoch: u32,
    /// As of the last check.
    pub confirmed: u64,
    pub checks_without_progress: u32,
}

impl Account {
    pub fn new(number: usize) -> Self {
        Self { number, nonce: Nonce::Unknown, next: 0, epoch: 0, confirmed: 0, checks_without_progress: 0 }
    }

    /// The chain reports this next nonce.
    pub fn set_nonce(&mut self, next: u64) {
        self.nonce = Nonce::Known;
        self.confirmed = next;
        self.checks_without_progress = 0;
        self.rewind(next);
    }

    /// Signs from that nonce on, and voids earlier signatures.
    pub fn rewind(&mut self, next: u64) {
        self.next = next;
        self.epoch = self.epoch.wrapping_add(1);
    }

    /// Requests the nonce again, and voids earlier signatures.
    pub fn start_over(&mut self) {
        self.nonce = Nonce::Unknown;
        self.checks_without_progress = 0;
        self.rewind(self.next);
    }

    /// Compares with the last check. `confirmed` is the lowest nonce not known to be final, `grown` whether
    /// the chain has grown since: while it has not, no transfer is late. Returns how many checks in a row
    /// found transfers in flight and none of them final.
    pub fn check(&mut self, confirmed: u64, grown: bool) -> u32 {
        let moved = confirmed != self.confirmed || self.next <= confirmed || self.nonce != Nonce::Known;
        self.confirmed = confirmed;
        if moved {
            self.checks_without_progress = 0;
        } else if grown {
            self.checks_without_progress += 1;
        }
        self.checks_without_progress
    }
}
