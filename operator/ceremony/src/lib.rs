//! Runs a setup [ceremony](netsplit_chain_api::Ceremony), in the same way on one machine and in a pod. The caller's
//! [`CommandRunner`] starts its commands, and this crate carries out all other steps.

mod addresses;
mod encoding;
mod ethereum;
mod job;
#[cfg(test)]
mod tests;

pub use self::job::{CeremonyError, CeremonyJob, CommandRunner};
