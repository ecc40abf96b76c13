//! Replaces the listener on architectures other than x86-64, so that the rest of netsplit builds there.

use std::{
    io,
    os::unix::net::UnixStream,
    process::{Command, ExitCode},
    time::Duration,
};

use crate::{Config, Unsupported, protocol::Features};

/// Fails, because the listener needs x86-64.
pub fn serve(_: &Config) -> io::Result<ExitCode> {
    Err(io::Error::other(Unsupported::Architecture))
}

/// Fails, because the filter needs x86-64.
pub fn check_kernel() -> Result<(), Unsupported> {
    Err(Unsupported::Architecture)
}

pub(crate) fn install_before_exec(
    _: &mut Command,
    _: Features,
    _: Vec<u8>,
    _: Option<Duration>,
    _: UnixStream,
) {
    unreachable!("no listener can have answered on this architecture");
}
