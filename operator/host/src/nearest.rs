//! The nearest valid name for a typo.

pub use netsplit_spec::typo_hint as hint;
