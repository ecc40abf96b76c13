//! Hands a file to the patcher, a container of the pod that has the parsers which the launcher lacks. The
//! patcher sees only what it is sent, and mounts none of the node's files.

use std::{
    io::{self, Write as _},
    os::unix::net::UnixStream,
    path::Path,
    thread,
    time::Duration,
};

use netsplit_interposer::frame;
use serde_bytes::{ByteBuf, Bytes};

/// A patched file, or a message for the user about why the edits do not fit the file.
pub type Patched = Result<Vec<u8>, String>;
/// A function that applies encoded edits to the contents of a file. After an I/O error, it may succeed later.
pub type Patcher = fn(edits: &[u8], file: &[u8]) -> io::Result<Patched>;

/// The patcher's socket, in the folder that contains the launcher's program.
pub const SOCKET: &str = "patcher.sock";
/// The maximum size of a file that is patched.
pub const MAX_FILE_BYTES: usize = 64 << 20;
/// The maximum size of a message. A patched file is indented anew, so it may grow.
const MAX_MESSAGE_BYTES: usize = 4 * MAX_FILE_BYTES;
/// The wait for the patcher is counted in attempts, so that a pause of the node does not use it up.
const CONNECT_ATTEMPTS: u32 = 1_200;
const CONNECT_PAUSE: Duration = Duration::from_millis(50);
const ANSWER_LIMIT: Duration = Duration::from_mins(2);

/// The [`Patcher`] of a launcher in a pod.
pub fn ask(edits: &[u8], file: &[u8]) -> io::Result<Patched> {
    std::env::current_exe()
        .and_then(|program| connect(&program.with_file_name(SOCKET)))
        .and_then(|patcher| exchange(patcher, edits, file))
        .map_err(|error| io::Error::other(format!("the pod's container `patcher` does not answer: {error}")))
}

fn connect(socket: &Path) -> io::Result<UnixStream> {
    for _ in 1..CONNECT_ATTEMPTS {
        if let Ok(patcher) = UnixStream::connect(socket) {
            return Ok(patcher);
        }
        thread::sleep(CONNECT_PAUSE);
    }
    UnixStream::connect(socket)
}

fn exchange(mut patcher: UnixStream, edits: &[u8], file: &[u8]) -> io::Result<Patched> {
    patcher.set_read_timeout(Some(ANSWER_LIMIT))?;
    patcher.set_write_timeout(Some(ANSWER_LIMIT))?;
    patcher.write_all(&frame::encode(&[edits, file].map(Bytes::new)))?;
    let patched: Result<ByteBuf, String> = frame::read(patcher, MAX_MESSAGE_BYTES)?;
    Ok(patched.map(ByteBuf::into_vec))
}

/// Answers the request of one connection.
pub fn answer(mut launcher: UnixStream, apply: fn(&[u8], &[u8]) -> Patched) -> io::Result<()> {
    let [edits, file]: [ByteBuf; 2] = frame::read(&launcher, MAX_MESSAGE_BYTES)?;
    launcher.write_all(&frame::encode(&apply(&edits, &file).map(ByteBuf::from)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(edits: &[u8], file: &[u8]) -> Patched {
        edits.strip_prefix(b"+").map(|added| [file, added].concat()).ok_or_else(|| "no plus".to_owned())
    }

    #[test]
    fn the_launcher_gets_the_patched_file_or_the_error() {
        for edits in ["+a", "wrong"] {
            let (ours, theirs) = UnixStream::pair().unwrap();
            let patcher = thread::spawn(move || answer(theirs, append));
            assert_eq!(exchange(ours, edits.as_bytes(), b"file").unwrap(), append(edits.as_bytes(), b"file"));
            patcher.join().unwrap().unwrap();
        }
    }
}
