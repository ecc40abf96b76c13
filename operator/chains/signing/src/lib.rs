//! Encodes and signs the transfers of a declared chain's load. This crate is pure, and has one module for
//! each transaction format.
//!
//! Use it only for test accounts. Their keys follow from a testnet's seed and are no secret, so signing does
//! not run in constant time.

pub mod cosmos;
pub mod ethereum;
mod secp256k1;
