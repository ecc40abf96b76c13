//! How a program is found in an image, and why it cannot start.

use std::fs;

use netsplit_container::image_root::{Layout, Root};

use crate::lab::{as_root_and_as_user, run, variables, write};

/// Returns the host's `cat` with one of its texts replaced.
fn patched(old: &str, new: &str) -> Vec<u8> {
    let mut bytes = fs::read("/bin/cat").unwrap();
    let start = bytes.windows(old.len()).position(|window| window == old.as_bytes()).unwrap();
    bytes[start..start + new.len()].copy_from_slice(new.as_bytes());
    bytes
}

#[test]
fn a_program_is_found_in_the_images_path_then_in_its_root_and_relative_to_the_folder() {
    as_root_and_as_user(|lab| {
        let script = "#!/bin/sh\necho $0";
        for path in ["opt/first", "first", "second", "own/first", "own/third"] {
            lab.put(path, 0o755, script);
        }
        lab.put("opt/second", 0o644, script);
        write(&lab.folder.join("data/fourth"), 0o755, script);
        let root = Root::mount(&Layout { environment: variables(&[("PATH", "/opt")]), ..lab.layout("node") });
        let (root, own) = (root.unwrap(), variables(&[("PATH", "/own")]));
        let command = |name: &str| root.entry().command(&[name.to_owned()], &own, &lab.folder);
        let found = ["first", "second", "third", "data/fourth"].map(|name| run(&mut command(name).unwrap()));
        assert_eq!(found, ["/opt/first\n", "/second\n", "/own/third\n", "data/fourth\n"]);
        assert!(command("/bin/cp").unwrap_err().contains("the image has no such program"));
    });
}

#[test]
fn the_check_says_why_a_program_cannot_start_and_never_runs_it() {
    as_root_and_as_user(|lab| {
        lab.install(&["/usr/bin/env"]);
        let mut foreign = fs::read("/bin/cat").unwrap();
        foreign[18] = 243;
        let programs: [(&str, &[u8], &str); 11] = [
            (
                "python",
                b"#!/usr/bin/python3 -u\n",
                "lacks `/usr/bin/python3`, the interpreter of /bin/python",
            ),
            ("bash", b"#!/usr/bin/env zsh\n", "lacks `zsh`, the interpreter"),
            ("windows", b"#!/bin/sh\r\n", "lacks `/bin/sh\\r`"),
            ("itself", b"#!/bin/itself", "refer to each other"),
            ("mac", b"\xcf\xfa\xed\xfe\x0c\0\0\x01", "not a program for Linux"),
            ("short", b"\x7fELF\x02\x01", "is damaged"),
            ("foreign", &foreign, "is built for riscv64"),
            (
                "glibc",
                &patched("ld-linux", "ld-linux_"),
                "for glibc, but the image has musl); use a static build",
            ),
            ("library", &patched("libc.so.6", "libq.so.6"), "libq.so.6: cannot open shared object file"),
            ("version", &patched("GLIBC_2.", "GLIBC_9."), "version `GLIBC_9."),
            ("wrapper", b"#!/bin/library\n", "libq.so.6"),
        ];
        for (name, contents, _) in programs {
            lab.put(&format!("bin/{name}"), 0o755, contents);
        }
        lab.put("lib/ld-musl-x86_64.so.1", 0o755, "");
        lab.put("bin/text", 0o644, "");
        lab.put("bin/start", 0o755, "#!/usr/bin/env sh\necho >ran");
        lab.put("bin/bare", 0o755, "echo >ran");
        let root = lab.mount("node");
        let others = [
            ("cp", "no such program in /usr/local/sbin:"),
            ("text", "/bin/text in the image is not an executable"),
        ];
        for (name, expected) in programs.map(|(name, _, expected)| (name, expected)).into_iter().chain(others)
        {
            let error = root.entry().check_program(name).unwrap_err();
            assert!(
                error.starts_with(&format!("cannot start `{name}`: ")) && error.contains(expected),
                "{error}"
            );
        }
        for name in ["cat", "start", "bare"] {
            assert_eq!(root.entry().check_program(name), Ok(()));
        }
        assert!(!lab.folder.join("ran").exists());

        lab.sh(&root, "cat /lib/*/libc.so.6 >data/libq.so.6");
        assert_eq!(
            root.entry().check_program_with("library", &variables(&[("LD_LIBRARY_PATH", "data")])),
            Ok(())
        );
    });
}
