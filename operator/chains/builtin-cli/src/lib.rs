//! The commands of `netsplit` that only work with the built-in chain: [`stake`], [`wallet`], [`files`] and
//! `init --contract` ([`init_contract`]).
//!
//! Each module defines the arguments of its command and prints the result. The clients that call the nodes are in
//! [`netsplit_builtin`]. The doc comments of arguments are their help texts. After you change one, run `make gen`.
//!
//! This crate uses `anyhow` although it is a library, because it is only a part of the program `netsplit`. That
//! program prints an error, and downcasts it to choose the exit code.

// The standard library's print macros panic on write errors, and do not escape control characters.
#![deny(clippy::print_stdout, clippy::print_stderr)]

// This replaces the standard library's print macros in every module.
#[macro_use]
extern crate netsplit_cli_base;

pub mod files;
pub mod init_contract;
pub mod stake;
pub mod wallet;
