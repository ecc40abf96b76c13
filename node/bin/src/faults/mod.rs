//! The faults that a node applies to itself when a test asks for them.

pub(crate) mod admin;
pub(crate) mod clock;
pub(crate) mod disk;
pub(crate) mod wipe;
