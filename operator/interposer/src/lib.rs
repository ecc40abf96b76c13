//! Power loss, crash points, failing disks and shifted clocks for unchanged programs, without privileges.
//!
//! A seccomp filter reports a node's system calls to the *listener*, which is a separate process. The node's
//! parent, its *owner*, starts a [`Listener`] and passes each command of the node to [`Client::attach`].
//! Any process that can reach the listener's socket can then request faults through a [`Client`].
//! `docs/internals/disk-and-clock.md` explains the mechanism and its limits.
//!
//! # Where to change what
//!
//! * `model` decides what is durable and what a power loss takes back. It is pure.
//! * `protocol.rs` defines the requests and answers, and `cause.rs` the reasons why a run is Invalid.
//! * `listener/filter.rs` selects the system calls, and `listener/disk/decode.rs` interprets their arguments.
//! * `listener/disk/paths.rs` resolves their paths, also for a node that runs in an image on one machine.
//! * `listener/disk/faults.rs` delays and fails calls, and `listener/disk/tracker.rs` feeds the model.
//! * `listener/disk/space.rs` finds out which writes need new blocks.
//! * `listener/disk/unattached.rs` notices processes whose calls the listener cannot see.
//! * `points` defines crash points, and `listener/disk/points.rs` counts and holds their calls.
//! * `power_off.rs` has the steps of a power loss.
//! * `listener/clock` shifts the clock.

mod cause;
mod client;
mod config;
mod fd_path;
pub mod frame;
#[cfg_attr(not(target_arch = "x86_64"), path = "unsupported.rs")]
mod listener;
pub mod model;
pub mod outside_paths;
mod owner;
pub mod points;
mod power_off;
mod probe;
pub mod protocol;

use std::{fmt, io};

pub use self::{
    cause::{Cause, CauseKind},
    client::Client,
    config::Config,
    listener::{check_kernel, serve},
    owner::Listener,
    power_off::power_off,
    probe::{Unsupported, probe, probe_running},
};

/// The environment variable in which an owner that is the listener's child finds the socket.
pub const SOCKET_VARIABLE: &str = "NETSPLIT_LISTENER";

/// Returns a function that prefixes an error with the action that failed.
fn failed_to<E: Into<io::Error>>(action: impl fmt::Display) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("failed to {action}: {error}"))
    }
}

fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message.into())
}
