//! Reads the end of a log file.

use std::{
    fs::File,
    io::{self, ErrorKind, Read as _, Seek as _, SeekFrom},
    path::Path,
};

/// Returns at most `most` bytes from the end of a log, starting at the beginning of a line. `before` is the
/// log's rotated file, which does not have to exist.
pub fn read(before: &Path, log: &Path, most: u64) -> io::Result<Vec<u8>> {
    let mut last = end_of(log, most)?;
    let room = most.saturating_sub(last.len() as u64);
    if room > 0 {
        match end_of(before, room) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            earlier => {
                let mut all = earlier?;
                all.append(&mut last);
                last = all;
            }
        }
    }
    if last.len() as u64 == most {
        let whole = last.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        last.drain(..whole);
    }
    Ok(last)
}

fn end_of(path: &Path, most: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let from = file.metadata()?.len().saturating_sub(most);
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    // Limit the read, because the file may still be growing.
    file.take(most).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_log_includes_its_rotated_part() {
        let dir = tempfile::tempdir().unwrap();
        let (before, log) = (dir.path().join("n.log.1"), dir.path().join("n.log"));
        assert_eq!(read(&before, &log, 10).unwrap_err().kind(), ErrorKind::NotFound);
        std::fs::write(&log, "three\nfour\n").unwrap();
        let last = |most| String::from_utf8(read(&before, &log, most).unwrap()).unwrap();
        assert_eq!((last(100).as_str(), last(7).as_str()), ("three\nfour\n", "four\n"));
        std::fs::write(&before, "one\ntwo\n").unwrap();
        assert_eq!(
            (last(100).as_str(), last(17).as_str()),
            ("one\ntwo\nthree\nfour\n", "two\nthree\nfour\n")
        );
    }
}
