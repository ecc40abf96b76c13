//! Follows a node's log file. A shared lock on the file [postpones its rotation](super::logs), which could
//! lose lines.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Read as _, Seek as _, SeekFrom},
    os::unix::fs::FileExt as _,
    path::Path,
    time::{Duration, SystemTime},
};

use netsplit_backend::{BackendError, LogAsks, LogSink};
use tokio::time::sleep;

use super::{client::io_error, logs::rotated_path};

/// The polling interval. A line gets its timestamp when it is read, so the timestamp is late by up to this
/// much.
const EVERY: Duration = Duration::from_millis(50);
const PIECE_BYTES: usize = 64 << 10;
/// The number of most recently read bytes that are kept to detect a rewritten file. It is enough for several
/// lines with their timestamps.
const TAIL_BYTES: u64 = 1 << 10;

pub(super) async fn follow(log: &Path, asks: LogAsks, sink: &dyn LogSink) -> Result<(), BackendError> {
    read(log, asks, sink).await.map_err(io_error(format!("read {}", log.display())))
}

async fn read(log: &Path, asks: LogAsks, sink: &dyn LogSink) -> io::Result<()> {
    let mut file = File::open(log)?;
    loop {
        match file.try_lock_shared() {
            Ok(()) => break,
            // The log is being rotated.
            Err(TryLockError::WouldBlock) => sleep(EVERY).await,
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    let rotated_path = rotated_path(log);
    let mut rotated = changed_at(&rotated_path)?;
    let mut beginning = Vec::new();
    let mut offset = file.seek(SeekFrom::End(0))?;
    let wanted = u64::from(sink.beginning_bytes());
    File::open(log)?.take(offset.min(wanted)).read_to_end(&mut beginning)?;
    let mut piece = vec![0; PIECE_BYTES];
    let mut tail = before(&file, offset)?;
    let is_partial = offset > wanted || rotated.is_some();
    sink.opened((offset > 0 || rotated.is_some()).then_some(&beginning), is_partial);
    while asks.has_changed().is_ok() {
        let asked = *asks.borrow();
        let length = file.metadata()?.len();
        // A shell's `>/dev/stderr` empties the file, which may have grown past the offset again.
        if length < offset || before(&file, offset)? != tail {
            sink.lost("its log was rotated or cut short".to_owned());
            offset = file.seek(SeekFrom::Start(0))?;
            tail.clear();
        }
        // Recently written data is read from memory, so these reads do not block the thread.
        while offset < length {
            let read = file.read(&mut piece)?;
            if read == 0 {
                sink.lost("its log was rotated or cut short".to_owned());
                break;
            }
            offset += read as u64;
            tail.extend_from_slice(&piece[read.saturating_sub(TAIL_BYTES as usize)..read]);
            tail.drain(..tail.len().saturating_sub(TAIL_BYTES as usize));
            sink.text(&piece[..read]);
            tokio::task::coop::consume_budget().await;
        }
        // At offset 0, the rotated file's modification time is the only sign of a rotation.
        let newest = changed_at(&rotated_path)?;
        if std::mem::replace(&mut rotated, newest) != newest {
            sink.lost("its log was rotated".to_owned());
        }
        sink.whole(asked);
        sleep(EVERY).await;
    }
    Ok(())
}

/// Returns the bytes just before the offset, or as many of them as the file still has.
fn before(file: &File, offset: u64) -> io::Result<Vec<u8>> {
    let length = offset.min(TAIL_BYTES);
    let mut bytes = vec![0; length as usize];
    let read = file.read_at(&mut bytes, offset - length)?;
    bytes.truncate(read);
    Ok(bytes)
}

fn changed_at(file: &Path) -> io::Result<Option<SystemTime>> {
    match fs::metadata(file) {
        Ok(found) => found.modified().map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Write as _, sync::Mutex};

    use tokio::sync::watch;

    use super::*;
    use crate::logs::rotate;

    #[derive(Default)]
    struct RecordingSink {
        text: Mutex<Vec<u8>>,
        lost: Mutex<Vec<String>>,
        whole: watch::Sender<u64>,
    }

    impl LogSink for RecordingSink {
        fn restarted(&self) {
            unreachable!("only pods have containers");
        }

        fn beginning_bytes(&self) -> u32 {
            0
        }

        fn opened(&self, _: Option<&[u8]>, _: bool) {}

        fn text(&self, bytes: &[u8]) {
            self.text.lock().unwrap().extend(bytes);
        }

        fn lost(&self, why: String) {
            self.lost.lock().unwrap().push(why);
        }

        fn whole(&self, number: u64) {
            self.whole.send_replace(number);
        }
    }

    #[tokio::test]
    async fn a_followed_log_is_rotated_later_and_then_counts_as_lost() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("n.log");
        let mut node = File::options().create(true).append(true).open(&log).unwrap();
        node.write_all(b"before\n").unwrap();
        let recorder = RecordingSink::default();
        let (ask, asks) = watch::channel(0);
        let test = async {
            let read = async |number| {
                ask.send_replace(number);
                recorder.whole.subscribe().wait_for(|whole| *whole == number).await.unwrap();
            };
            read(1).await;
            node.write_all(b"during\n").unwrap();
            assert!(!rotate(&log, 10).unwrap());
            read(2).await;
            assert_eq!(*recorder.text.lock().unwrap(), b"during\n");
            assert!(recorder.lost.lock().unwrap().is_empty());

            // The log ends up longer than what was read, so its length does not reveal the loss.
            node.write_all(&[b'x'; 1_000]).unwrap();
            assert!(rotate(&log, 10).unwrap());
            node.write_all(&[b'y'; 100]).unwrap();
            read(3).await;
            assert!(recorder.lost.lock().unwrap().drain(..).any(|why| why == "its log was rotated"));

            fs::write(&log, [b'z'; 200]).unwrap();
            read(4).await;
            assert_eq!(*recorder.lost.lock().unwrap(), ["its log was rotated or cut short"]);
            assert!(recorder.text.lock().unwrap().ends_with(&[b'z'; 200]));
        };
        tokio::select! {
            ended = follow(&log, asks, &recorder) => panic!("{ended:?}"),
            () = test => {}
        }
    }
}
