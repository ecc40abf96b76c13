//! Runs real programs in containers, as root and as a user. The images are made of the host's own programs.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

mod containers;
mod lab;
mod launcher;
#[cfg(target_arch = "x86_64")]
mod listener;
mod programs;
