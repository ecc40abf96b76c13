//! Power loss and clock faults, for a node in a container whose listener stays on the host.

use std::{
    fs,
    io::Write as _,
    process::{Command, Stdio},
    time::{Duration, UNIX_EPOCH},
};

use netsplit_container::image_root::{Layout, Root};
use netsplit_interposer::{
    CauseKind, Config, Listener,
    protocol::{Lost, Request, Role, Status},
};
use netsplit_shim_protocol::interposition::{FLAG, STATE};
use netsplit_testkit::until;

use crate::lab::{LIMIT, Lab, as_root_and_as_user, run, write};

/// A program that makes one system call for each line of its input. Each write has 8192 bytes.
const GUEST: &str = include_str!("../../../interposer/tests/integration/guests/files.c");
const OLD: &str = "old";

fn install_guest(lab: &Lab) {
    fs::write(lab.scratch.join("guest.c"), GUEST).unwrap();
    run(Command::new("cc").arg(lab.scratch.join("guest.c")).arg("-o").arg(lab.image.join("guest")));
}

fn start(lab: &Lab) -> (Listener, Root) {
    let config = Config {
        data: Some(lab.folder.clone()),
        clock: true,
        ..Config::new(lab.scratch.join("socket"), lab.folder.join(STATE))
    };
    let mut program = lab.shim();
    program.arg(FLAG);
    let root = Root::mount(&Layout { user: (1025, 1025), ..lab.layout("node") }).unwrap();
    (Listener::start(program, &config, LIMIT).unwrap(), root)
}

/// Runs the guest's commands in a new container, with `data/f` as the only data, and then cuts the power.
fn power_loss_after(lab: &Lab, script: &str, ends_container: bool) -> Status {
    fs::remove_dir_all(lab.folder.join("data")).unwrap();
    write(&lab.folder.join("data/f"), 0o644, OLD);
    let (listener, root) = start(lab);
    let mut command = root.entry().command(&["guest".into()], &[], &lab.folder).unwrap();
    listener.client.attach(&mut command, Role::Node, "node").unwrap();
    let mut guest = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    drop(command);
    let lines = script.replace(", ", "\n").replace('!', "");
    writeln!(guest.stdin.take().unwrap(), "{lines}").unwrap();
    let errors = String::from_utf8(guest.wait_with_output().unwrap().stdout).unwrap();
    let must_fail = script.split(", ").map(|line| line.starts_with('!'));
    assert!(errors.lines().map(|errno| errno != "0").eq(must_fail), "{script}: {errors}");
    until("the guest is gone", LIMIT, || listener.client.check().unwrap().attached == 0);
    let _root = (!ends_container).then_some(root);
    listener.client.request(Request::PowerLoss { torn_seed: None }).unwrap()
}

#[test]
fn a_power_loss_takes_back_changes_that_went_through_links_of_the_image() {
    as_root_and_as_user(|lab| {
        install_guest(lab);
        // A link straight to the folder would lead to the same place on the host.
        lab.link("var/chain", "/srv/chain");
        lab.link("srv/chain", lab.folder.join("data"));
        lab.link("state", "var/chain/f");
        lab.link("new", "/var/chain/new");
        lab.link("third", "/dev/fd/3");
        lab.link("cycle", "/cycle");
        let bytes = |count| Lost::Bytes { path: "data/f".into(), count };
        let renamed = || Lost::Rename { from: "data/f".into(), to: "data/g".into() };
        for (script, lost) in [
            ("rename /var/chain/f /var/chain/g", renamed()),
            ("rename /../../var/chain/f ../../../../../../../../var/chain/../data/g", renamed()),
            ("unlink /var/chain/f", Lost::Removal("data/f".into())),
            ("open /new", Lost::Creation("data/new".into())),
            ("!open /cycle/f, open /state O_TRUNC", bytes(3)),
            ("open data/f, open /third O_TRUNC", bytes(3)),
            (
                "unlink /state, put data/f, open /tmp/m, truncate 8192, store, msync, unlink /tmp/m",
                bytes(8192),
            ),
        ] {
            let status = power_loss_after(lab, script, false);
            assert_eq!((status.causes, status.loss.unwrap().lost), (vec![], vec![lost]), "{script}");
            assert_eq!(fs::read_to_string(lab.folder.join("data/f")).unwrap(), OLD, "{script}");
        }
        assert_eq!(power_loss_after(lab, "put data/f, fsync", false).loss.unwrap().lost, []);
        assert_eq!(power_loss_after(lab, "put data/f", true).loss.unwrap().lost, [bytes(8192)]);
    });
}

#[test]
fn data_in_the_layer_makes_a_power_loss_invalid_and_temporary_files_do_not() {
    as_root_and_as_user(|lab| {
        install_guest(lab);
        lab.put("srv/seeded", 0o644, [0; 8192]);
        lab.link("db", "/srv");
        for (script, file) in [
            ("put /db/new, fsync", "/srv/new"),
            ("put /srv/seeded O_TRUNC", "/srv/seeded"),
            ("open /srv/seeded, store", "/srv/seeded"),
            ("put /tmp/a.lock, rename /tmp/a.lock /tmp/kept", "/tmp/kept"),
            ("put /dev/shm/kept", "/dev/shm/kept"),
        ] {
            let causes = power_loss_after(lab, script, false).causes;
            let found: Vec<_> =
                causes.iter().map(|cause| (cause.kind, cause.detail.split(':').next())).collect();
            assert_eq!(found, [(CauseKind::UntrackedFile, Some(file))], "{script}");
        }
        let harmless = "put /tmp/t, unlink /tmp/t, put /tmp/node.pid, put /srv/seeded, unlink /srv/seeded";
        assert_eq!(power_loss_after(lab, harmless, false).causes, []);
    });
}

#[test]
fn the_clock_is_shifted_in_a_container() {
    as_root_and_as_user(|lab| {
        lab.install(&["/bin/date"]);
        let (listener, root) = start(lab);
        let (day, before) = (Duration::from_hours(24), UNIX_EPOCH.elapsed().unwrap());
        listener.client.request(Request::Clock { offset_ms: day.as_millis() as i64, lease: LIMIT }).unwrap();
        let mut command = lab.command(&root, "date +%s");
        listener.client.attach(&mut command, Role::Node, "node").unwrap();
        assert!(run(&mut command).trim().parse::<u64>().unwrap() >= (before + day).as_secs());
        assert_eq!(listener.client.check().unwrap().causes, []);
    });
}
