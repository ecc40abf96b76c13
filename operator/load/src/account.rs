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
    /// A counter that changes whenever signing restarts at another nonce. Transfers that were signed in an
    /// earlier epoch are obsolete.
    pub epoch: u32,
    /// The lowest nonce that was not known to be final at the last check.
    pub confirmed: u64,
    pub checks_without_progress: u32,
}

impl Account {
    pub fn new(number: usize) -> Self {
        Self { number, nonce: Nonce::Unknown, next: 0, epoch: 0, confirmed: 0, checks_without_progress: 0 }
    }

    /// Records the next nonce that the chain reports for the account.
    pub fn set_nonce(&mut self, next: u64) {
        self.nonce = Nonce::Known;
        self.confirmed = next;
        self.checks_without_progress = 0;
        self.rewind(next);
    }

    /// Restarts signing at the nonce `next`, which makes earlier signatures obsolete.
    pub fn rewind(&mut self, next: u64) {
        self.next = next;
        self.epoch = self.epoch.wrapping_add(1);
    }

    /// Marks the nonce as unknown so that it is requested again, and makes earlier signatures obsolete.
    pub fn start_over(&mut self) {
        self.nonce = Nonce::Unknown;
        self.checks_without_progress = 0;
        self.rewind(self.next);
    }

    /// Checks for progress since the last call. Returns the number of consecutive checks at which the account
    /// had transfers in flight and none of them had become final.
    ///
    /// `confirmed` is the lowest nonce that is not known to be final. `grown` is whether the chain has grown
    /// since the last call. While it has not, no transfer counts as late.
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
