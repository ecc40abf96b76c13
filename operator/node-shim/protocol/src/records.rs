//! The encoding of the files that outlast a release: launch files, joins, patched files, upgrades and exits. Each
//! record consists of a word, a space, a length, a line feed, and that many bytes.
//!
//! These formats must not change. Node folders and volumes have such files, and so have the pods of an earlier release,
//! which keep running after `helm upgrade`. When such a pod restarts its container, it reads the launch file and the
//! upgrade that the new operator has written. A changed launch file would also replace every pod.

pub fn push(all: &mut Vec<u8>, word: &str, bytes: &[u8]) {
    all.extend_from_slice(format!("{word} {}\n", bytes.len()).as_bytes());
    all.extend_from_slice(bytes);
}

/// Splits the bytes into records, or returns `None` if they are malformed.
pub fn split(mut rest: &[u8]) -> Option<Vec<(&str, &[u8])>> {
    let mut all = Vec::new();
    while !rest.is_empty() {
        let (head, after) = rest.split_at(rest.iter().position(|byte| *byte == b'\n')? + 1);
        let (word, length) = str::from_utf8(head).ok()?.trim_end().split_once(' ')?;
        let (bytes, after) = after.split_at_checked(length.parse().ok()?)?;
        rest = after;
        all.push((word, bytes));
    }
    Some(all)
}

/// Parses the bytes of a record that has the form `NAME=VALUE`.
pub fn variable(bytes: &[u8]) -> Option<(String, String)> {
    let (name, value) = str::from_utf8(bytes).ok()?.split_once('=')?;
    Some((name.to_owned(), value.to_owned()))
}
