//! Ways to change a file, and what a power loss leaves of it. A real ext4 confirms the table.

use std::{fs, path::Path};

use crate::{
    lab::{Guest, Lab, OLD, describe, left, memory_folder, put, shared_folder, unprivileged},
    loop_disk::LoopDisk,
};

/// Scripts for `guests/files.c`, and what is left of the file `f`.
const WAYS: &[(&str, &str)] = &[
    ("put f", "old"),
    ("put f, fdatasync", "new"),
    ("put f, fsync f", "new"),
    ("put f, child-syncs-f", "new"),
    ("put f, syncfs", "new"),
    ("put f, put g, fsync", "old"),
    ("put f O_DSYNC", "new"),
    ("open f, RWF_DSYNC", "new"),
    ("put f O_TRUNC", "old"),
    ("put f O_TRUNC, put g, fsync", "empty"),
    ("open f, store", "old"),
    ("open f, store, msync", "new"),
    ("open f, store, fsync", "new"),
    ("put t, rename t f", "old"),
    ("put t, rename t f, fsync .", "empty"),
    ("put t, fsync, rename t f", "old"),
    ("put g, fsync, put t, fsync, rename t f, put g O_APPEND, fsync", "new"),
    ("put t, fsync, rename t f, fsync .", "new"),
    ("unlink f", "old"),
    ("unlink f, put f, fsync", "new"),
    ("unlink f, fsync .", "gone"),
    ("unlink f, open f, allocate 8192, write, fsync .", "zeros"),
    ("put f O_APPEND", "old"),
    ("open f O_APPEND, RWF_NOAPPEND", "old"),
    ("put f, unlink f", "old"),
    ("put f, chmod 400", "old"),
    ("link f g, put f, fsync g", "new"),
    ("symlink f g, put g O_TRUNC", "old"),
    ("rename f g, put f, rename f g", "old"),
    ("put t, !rename-new t f, !rename missing f", "old"),
    ("mkdir d, put d/t, fsync, rename d e, rename e/t f, fsync .", "new"),
    ("put f, truncate 8192, put g, fsync", "old"),
    ("unlink f, put f, truncate 8192, put g, fsync", "zeros"),
    ("put f, punch 8192, put g, fsync", "old"),
    ("put f, map-private, msync", "old"),
    ("put f, RWF_DSYNC 4194304", "old, new"),
    ("unlink f, put f, RWF_DSYNC 4194304", "zeros, new"),
    ("open f, pwrite 4194304, RWF_DSYNC", "new"),
    ("open f, truncate 4202496, fsync, store, store 4194304, msync", "old, new"),
    ("open f, truncate 4202496, fsync, store 4194304, store, msync", "new, zeros"),
];

/// The offset of a second part of the file. Linux writes whole folios back, which can have 2 MiB.
const FAR: usize = 4 << 20;

fn left_in_parts(path: &Path) -> String {
    match fs::read(path) {
        Ok(bytes) if bytes.len() > FAR => {
            format!("{}, {}", describe(&bytes[..OLD.len()]), describe(&bytes[FAR..]))
        }
        _ => left(path).to_owned(),
    }
}

/// `cut` starts from a durable folder, runs the script in it, and cuts the power.
fn check(disk: &Path, cut: impl Fn(&Path, &str)) {
    for (script, expected) in WAYS {
        let folder = shared_folder(disk).keep();
        put(&folder.join("f"), OLD);
        cut(&folder, script);
        assert_eq!(left_in_parts(&folder.join("f")), *expected, "{script}");
    }
}

fn run_in(lab: &Lab, folder: &Path, script: &str, is_attached: bool) -> Guest {
    let mut command = unprivileged(lab.compile("files", &[]));
    command.current_dir(folder);
    let mut guest = Guest::start(command, is_attached.then_some(&lab.listener.client));
    guest.run(script);
    guest
}

fn check_listener(disk: &Path) {
    let lab = Lab::on(disk);
    check(disk, |folder, script| {
        assert_eq!(lab.cut(&mut run_in(&lab, folder, script, true), None).causes, [], "{script}");
    });
}

pub fn check_on(disk: &LoopDisk) {
    let lab = Lab::new();
    check(&disk.path, |folder, script| {
        disk.sync();
        drop(run_in(&lab, folder, script, false));
        disk.power_loss();
    });
    check_listener(shared_folder(&disk.path).path());
}

#[test]
fn each_way_of_writing_loses_what_ext4_loses() {
    check_listener(memory_folder().path());
}
