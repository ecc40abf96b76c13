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

#[cfg(test)]
mod tests {
    use crate::{ProcessFault, exits, launch::Launch, processes, upgrade::Upgrade};

    #[test]
    fn a_launch_file_of_the_first_release_is_read_and_written_unchanged() {
        let file = b"laid-out 0\naccepts-join 0\ngrace-ms 4\n9000start-within-ms 6\n200000own-port 2\n10own-init 0\n\
            own-init-word 1\nosidecar 5\n9 appsidecar-word 1\nssidecar-image 5\napp:1sidecar-init 0\n\
            sidecar-init-word 1\nifile 7\n600 keycontents 2\n\xff\nvariable 3\nA=bpatch 1\nppatch-place 1\nq\
            patch-edits 1\necommand 0\nword 4\ninitcommand 0\nword 4\nnode";
        let launch = Launch::decode(file).unwrap();
        assert_eq!((&launch.files[0].contents[..], &launch.command[0][..]), (&b"\xff\n"[..], "node"));
        assert_eq!(launch.encode(), file);
    }

    #[test]
    fn a_pod_of_the_first_release_gets_its_upgrade_and_its_reports_are_read() {
        let upgrade = "id 1\n7program 3\nnewword 2\n-xvariable 3\nA=bprocess 3\nappid 1\n8";
        assert_eq!(Upgrade::decode(upgrade).unwrap().encode(), upgrade);
        let exit = &exits::decode("exit 19\n7 512 shutdown nodepanic 8\npanic: xline 3\nbye").unwrap()[0];
        assert!(exit.is_crash() && exit.lines == ["bye"], "{exit:?}");
        let process =
            &processes::decode_states("5\napp true true pause false 2 6 false 9 0 a%20b \n", Some(5))[0];
        assert_eq!((process.suspension, &process.started.program[..]), (Some(ProcessFault::Paused), "a b"));
    }
}
