//! The ids of the occurrences of a fault.

use std::fmt;

/// The parts of an id such as `crash` or `crash/2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultId<'a> {
    /// The name of the fault in the experiment.
    pub name: &'a str,
    /// The number of the occurrence, starting at 1, if the fault repeats or takes its nodes in turns.
    pub turn: Option<u32>,
}

impl<'a> FaultId<'a> {
    pub fn parse(id: &'a str) -> Self {
        match id.split_once('/') {
            Some((name, turn)) => Self { name, turn: turn.parse().ok() },
            None => Self { name: id, turn: None },
        }
    }

    /// Returns the id of one occurrence of the fault with this name.
    pub(crate) fn of_turn(name: &'a str, turn: u32) -> String {
        Self { name, turn: Some(turn) }.to_string()
    }

    /// Returns whether both are occurrences of the same fault, such as `crash/2` and `crash/1`.
    pub fn is_repeat_of(self, other: Self) -> bool {
        self.turn.is_some() && other.turn.is_some() && self.name == other.name
    }
}

impl fmt::Display for FaultId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.turn {
            Some(turn) => write!(f, "{}/{turn}", self.name),
            None => f.write_str(self.name),
        }
    }
}
