//! Asks an image's own dynamic loader whether it finds the libraries of a program.

use std::{
    io::{self, ErrorKind, PipeReader, Read as _},
    os::fd::AsFd as _,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use netsplit_shim_protocol::output::printable;
use nix::poll::{PollFd, PollFlags};

use crate::{kernel, spawn};

/// A loader needs milliseconds. If it is slower than this, the host is overloaded, and the program is not blamed.
const LIMIT: Duration = Duration::from_secs(3);
const MAX_OUTPUT_BYTES: u64 = 256 << 10;
/// The texts with which glibc and musl report a missing library, symbol or version.
const COMPLAINTS: [&str; 3] =
    ["error while loading shared libraries", "Error loading shared library", " not found"];

/// `loader` starts the loader in the container. With `--list`, it maps the program and runs none of its code.
pub(super) fn check(mut loader: Command, program: &Path) -> Result<(), String> {
    loader.arg("--list").arg(program);
    let output =
        output_of(loader).map_err(|error| format!("cannot run the image's dynamic loader: {error}"))?;
    match complaint_in(&String::from_utf8_lossy(&output)) {
        None => Ok(()),
        Some(line) => Err(format!(
            "the image lacks a library, or the version of it that the program needs ({}); use a static build, \
             build it in this image, or use another image",
            printable(line.trim().as_bytes())
        )),
    }
}

/// The exit code is of no use. glibc exits with 0 although a version is missing, and Alpine's `gcompat` has a loader
/// that fails only because it does not know `--list`.
fn complaint_in(output: &str) -> Option<&str> {
    let is_complaint = |line: &&str| COMPLAINTS.iter().any(|text| line.contains(text));
    output.lines().filter(|line| !line.contains("weak version")).find(is_complaint)
}

fn output_of(mut command: Command) -> io::Result<Vec<u8>> {
    let pipe = spawn::capture_output(&mut command)?;
    spawn::tie_to_parent(&mut command);
    let mut child = command.stdin(Stdio::null()).spawn()?;
    // This closes our copies of the pipe's writing end.
    drop(command);
    let output = read_until(&pipe, Instant::now() + LIMIT);
    child.kill()?;
    child.wait()?;
    output
}

fn read_until(pipe: &PipeReader, deadline: Instant) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    let mut limited = pipe.take(MAX_OUTPUT_BYTES);
    while Instant::now() < deadline {
        kernel::poll_until(&mut [PollFd::new(pipe.as_fd(), PollFlags::POLLIN)], Some(deadline))?;
        match limited.read_to_end(&mut output) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            read => return read.map(|_| output),
        }
    }
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_musl_count_and_the_warnings_of_glibc_do_not() {
        for error in [
            "Error loading shared library libgcc_s.so.1: No such file or directory (needed by /node)",
            "Error relocating /node: fcntl64: symbol not found",
        ] {
            assert_eq!(complaint_in(&format!("\t/lib/ld-musl-x86_64.so.1 (0x7f00)\n{error}\n")), Some(error));
        }
        let warnings = "/node: /lib/libz.so.1: no version information available (required by /node)\n\
            /node: /lib/libc.so.6: weak version `GLIBC_2.39' not found (required by /node)\n";
        assert_eq!(complaint_in(warnings), None);
    }
}
