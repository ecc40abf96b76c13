//! The revisions of the ledger's rules. A chain keeps the one that its genesis names.

/// A revision of the rules, which determines the limits and prices that apply on a chain. Later revisions
/// compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Revision {
    /// The rules of `protocol_version` 1.
    First,
    /// The rules of `protocol_version` 2.
    Second,
}

impl Revision {
    /// The revision that a new chain gets.
    pub const NEWEST: Self = Self::Second;

    /// Returns the revision that a genesis names, or `None` if this program does not know it.
    pub const fn of(protocol_version: u32) -> Option<Self> {
        match protocol_version {
            1 => Some(Self::First),
            2 => Some(Self::Second),
            _ => None,
        }
    }

    /// Returns the revision's `protocol_version`, as it appears in the genesis and in headers.
    pub const fn number(self) -> u32 {
        match self {
            Self::First => 1,
            Self::Second => 2,
        }
    }
}
