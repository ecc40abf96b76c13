//! Replaces the listener on architectures other than x86-64, so that the rest of netsplit builds there.

use std::{
    io,
    os::unix::net::UnixStream,
    process::{Command, ExitCode},
};

use crate::{Config, Unsupported, protocol::Features};

/// Fails, because the listener needs x86-64.
pub fn serve(_: &Config) -> io::Result<ExitCode> {
    Err(io::Error::other(Unsupported::Architecture))
}

pub(crate) fn check_kernel() -> Result<(), Unsupported> {
    Err(Unsupported::Architecture)
}

pub(crate) fn install_before_exec(_: &mut Command, _: Features, _: UnixStream) {
    unreachable!("no listener can have answered on this architecture");
}
