//! How the caller learns about slow work.

/// Receives progress and warnings. An image that is already cached causes no call of `begin`.
pub trait Progress: Sync {
    /// Starts a step, such as "pulling NAME", which ends the previous step.
    fn begin(&self, what: &str, total_bytes: Option<u64>);
    /// Reports that the current step has processed this many more bytes.
    fn advance(&self, bytes: u64);
    fn warn(&self, text: &str);
}

/// Discards progress and warnings.
#[derive(Clone, Copy, Debug)]
pub struct Silent;

impl Progress for Silent {
    fn begin(&self, _: &str, _: Option<u64>) {}
    fn advance(&self, _: u64) {}
    fn warn(&self, _: &str) {}
}
