use std::{process::Command, time::Duration};

use netsplit_interposer::{
    Client, Config, Listener,
    model::NameRules,
    power_off,
    protocol::{Loss, Lost, Request},
};

use crate::lab::{Guest, LEASE, LISTENER, Lab, OLD, PATIENCE, until};

#[test]
fn a_sync_that_the_kernel_rejects_saves_nothing() {
    let lab = Lab::new();
    lab.put("f", OLD);
    lab.cut(&mut lab.script("put f, !fsync-O_PATH f"), None);
    assert_eq!(lab.left("f"), "old");
}

#[test]
fn the_answer_lists_what_was_lost_even_before_a_restart() {
    let lab = Lab::new();
    lab.put("f", OLD);
    lab.put("g", OLD);
    drop(lab.script("put t, rename t f"));
    let lost = vec![
        Lost::Bytes { path: "f".into(), count: 8192 },
        Lost::Removal("g".into()),
        Lost::Rename { from: "t".into(), to: "f".into() },
        Lost::Creation("t".into()),
    ];
    let status = lab.cut(&mut lab.script("unlink g, put ../outside"), None);
    assert_eq!(status.loss, Some(Loss { names: NameRules::Journal, torn_seed: None, lost }));
    assert_eq!(["f", "g", "t", "../outside"].map(|name| lab.left(name)), ["old", "old", "gone", "new"]);
    assert_eq!(lab.path("state/node.kept").read_dir().unwrap().count(), 0);
}

#[test]
fn a_blocked_sync_makes_nothing_durable() {
    let lab = Lab::new();
    lab.put("f", OLD);
    let mut guest = lab.script("put f");
    lab.request(Request::Stall { lease: LEASE });
    guest.send("fsync");
    until(|| lab.status().counts.stalled == 1);
    lab.power_off(None, || guest.kill());
    assert_eq!(lab.left("f"), "old");
    lab.script("put f, fsync");
    assert_eq!(lab.status().counts.stalled, 1);
}

#[test]
fn strict_rules_need_a_sync_of_the_folder() {
    let lab = Lab::with(|config| config.names = NameRules::Strict);
    lab.put("f", OLD);
    lab.put("log", OLD);
    for (synced, left) in [("log", "old"), (".", "new")] {
        lab.cut(&mut lab.script(&format!("put t, fsync, rename t f, fsync {synced}")), None);
        assert_eq!(lab.left("f"), left);
    }
}

#[test]
fn nothing_is_taken_from_a_running_node_or_after_settling() {
    let lab = Lab::new();
    let mut guest = lab.script("put f");
    assert_eq!(lab.request(Request::PowerLoss { torn_seed: None }).loss, None);
    let impatient = Client { timeout: Duration::from_secs(2), ..lab.listener.client.clone() };
    let error = power_off(&[impatient], None, || {}).unwrap_err();
    assert!(!lab.status().is_stalled);
    assert!(error.to_string().contains("still has processes"), "{error}");
    lab.request(Request::Settle);
    lab.cut(&mut guest, None);
    assert_eq!(lab.left("f"), "new");
}

#[test]
fn a_node_can_execute_a_program_that_it_has_just_written() {
    let lab = Lab::new();
    assert_eq!(lab.start("sh", &[]).ask("cp /bin/true . && ./true; echo $?"), 0);
}

#[test]
fn it_works_without_the_clock_and_with_the_privileges_of_the_tests() {
    let lab = Lab::new();
    let config =
        Config { data: Some(lab.data.clone()), ..Config::new(lab.path("own-socket"), lab.path("own-state")) };
    let listener = Listener::start(Command::new(LISTENER), &config, PATIENCE).unwrap();
    let mut command = Command::new(lab.compile("files", &[]));
    command.current_dir(&lab.data);
    let mut guest = Guest::start(command, Some(&listener.client));
    guest.run("put f, fsync, put g");
    let status = power_off(std::slice::from_ref(&listener.client), None, || guest.kill().unwrap());
    assert_eq!(status.unwrap().causes, []);
    assert_eq!([lab.left("f"), lab.left("g")], ["new", "gone"]);
}

#[test]
fn renames_to_one_name_are_kept_if_their_order_is_unknown() {
    let lab = Lab::new();
    let mut first = lab.script("open a");
    let mut second = lab.script("put b, fsync");
    // A thread that neither blocks nor makes another call could still be inside its rename.
    first.send("rename-and-spin a f");
    until(|| lab.left("f") == "empty");
    second.run("rename b f");
    drop(first);
    lab.cut(&mut second, None);
    assert_eq!(lab.left("f"), "new");
}

#[test]
fn syncs_are_blocked_before_the_node_is_killed() {
    let lab = Lab::new();
    let mut guest = lab.script("put f");
    let kill = || {
        guest.send("fsync");
        until(|| {
            let counts = lab.status().counts;
            counts.stalled + counts.syncs > 0
        });
        guest.kill()
    };
    lab.power_off(None, kill);
    assert_eq!(lab.left("f"), "gone");
}

#[test]
fn a_synchronous_write_survives_another_write_that_overtakes_it() {
    let lab = Lab::new();
    lab.put("f", OLD);
    let mut slow = lab.script("open f O_DSYNC");
    // The listener lets this call pass, and the kernel then waits for its data.
    slow.send("splice-input");
    until(|| lab.status().counts.syncs == 1);
    lab.script("put f");
    std::fs::write(lab.data.join("input"), "synced").unwrap();
    assert_eq!(slow.lines().next().unwrap(), "0");
    lab.cut(&mut slow, None);
    assert!(std::fs::read(lab.data.join("f")).unwrap().starts_with(b"synced"));
}

#[test]
fn a_file_that_was_edited_while_the_node_was_down_stays_as_it_is() {
    let lab = Lab::new();
    drop(lab.script("put f, write"));
    until(|| lab.status().attached == 0);
    lab.put("f", OLD);
    lab.cut(&mut lab.script("put g"), None);
    assert_eq!([lab.left("f"), lab.left("g")], ["old", "gone"]);
}
