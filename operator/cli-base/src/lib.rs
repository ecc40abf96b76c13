//! What the crates of the command line share.
//!
//! * [`targets`] has the traits against which every command is written, wherever its testnet runs.
//! * [`admission`] is the way from a user's testnet to one that can be launched. It applies the target's [`rules`], and
//!   the [`checks`] of its experiments.
//! * [`output`] is the only way to print. A crate imports its macros with `#[macro_use] extern crate`.
//! * [`shutdown`] is the only listener for Ctrl-C and SIGTERM.
//! * [`units`] parses the values of options, such as `20s`.
//! * [`errors`] has the errors that commands in several crates return.
//!
//! This crate uses `anyhow` although it is a library, because it is only a part of the program `netsplit`. That
//! program prints an error, and downcasts it to choose the exit code.

// The standard library's print macros panic on write errors, and do not escape control characters.
#![deny(clippy::print_stdout, clippy::print_stderr)]

// This module comes first, because the modules after it use its macros.
#[macro_use]
pub mod output;

pub mod admission;
pub mod checks;
pub mod errors;
pub mod rules;
pub mod shutdown;
pub mod targets;
pub mod units;
