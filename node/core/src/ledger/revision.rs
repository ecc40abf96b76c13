//! The revisions of the ledger's rules. A chain keeps the one that its genesis names.

/// Which limits and prices hold on a chain. Later revisions compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Revision {
    /// `protocol_version` 1.
    First,
    /// `protocol_version` 2.
    Second,
}

impl Revision {
    /// What a new chain gets.
    pub const NEWEST: Self = Self::Second;

    /// The revision that a genesis names; `None` if this program does not know it.
    pub const fn of(protocol_version: u32) -> Option<Self> {
        match protocol_version {
            1 => Some(Self::First),
            2 => Some(Self::Second),
            _ => None,
        }
    }

    /// Its `protocol_version` in the genesis and in headers.
    pub const fn number(self) -> u32 {
        match self {
            Self::First => 1,
            Self::Second => 2,
        }
    }
}
