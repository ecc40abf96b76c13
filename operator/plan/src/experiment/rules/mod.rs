//! The second stage of a step: rules that read the record, and return problems.
//!
//! No rule can change the record or end a run. The expectations are in [`crate::expectations`], and `judges` keeps them.

pub(crate) mod conclusion;
pub(crate) mod evidence;
pub(crate) mod exits;
pub(crate) mod interception;
pub(crate) mod judges;
pub(crate) mod liveness;
pub(crate) mod outcome;
mod quorums;
pub(crate) mod safety;
pub(crate) mod soundness;
pub(crate) mod stops;
