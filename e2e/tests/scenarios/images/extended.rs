//! The scenarios with images that need the programs of `make setup-images`, or that take longer.

mod faults;
mod workflow;

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use netsplit_e2e::{Lab, PATIENCE, Pushed, Registry, document, exit, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{PERL, assert_refused, chain, experiment, kill, report, software_in, testnet};
use crate::{
    everywhere::{Place as _, crash_points::Crashing, single_processes},
    here::Here,
};

/// Pushes an image that has Perl as `node-perl`, and no shell.
fn push_perl(registry: &Registry, tag: &str) -> Pushed {
    registry.push(tag, &[(Path::new(PERL), "usr/bin/node-perl".to_owned())], "")
}

/// Pushes an image that has Perl as `node-perl`, BusyBox, and `release` as the text of `/release`. It runs as the
/// user 1000 in the group 1001.
fn push_release(lab: &Lab, registry: &Registry, tag: &str, release: &str) -> Pushed {
    let file = |name: &str, text: &str| lab.work().join(lab.write(name, &format!("{text}\n")));
    let (release, users) = (file("release", release), file("passwd", "node:x:1000:1001::/home/node:/bin/sh"));
    let files = [
        (PathBuf::from(PERL), "usr/bin/node-perl"),
        (PathBuf::from("/bin/busybox"), "bin/busybox"),
        (PathBuf::from("/bin/busybox"), "bin/sh"),
        (release, "release"),
        (users, "etc/passwd"),
    ];
    let files: Vec<_> = files.iter().map(|(file, name)| (file.as_path(), (*name).to_owned())).collect();
    registry.push(tag, &files, "USER node\nENV WORD=of-the-image")
}

/// Returns a testnet of one node that stores ten blocks a second, which keeps the runs of a search short.
fn quick_testnet(place: &Here, image: &str) -> String {
    Crashing { place, perl: "node-perl", image }.testnet("none")
}

#[test]
fn an_upgrade_to_another_image_is_proven_and_one_to_another_tag_is_not() {
    let (lab, registry) = (Lab::new().with_images(), Registry::open());
    let [old, new] = ["v1", "v2"].map(|tag| push_release(&lab, &registry, tag, tag));
    lab.ok(&["up", "-f", &lab.write("boxed.yaml", &testnet(&chain("node-perl", &old.name))), "--detach"]);
    let upgrade = |to: &Pushed| {
        let fault = json!({ "at": "0s", "upgrade": ["v"], "to": { "image": to.name } });
        lab.write("upgrade.yaml", &experiment(&fault, Some("busybox cat /release")))
    };

    let outcome = lab.passes(&upgrade(&new));
    assert!(outcome.words().contains("in v-0: v2"), "{}", outcome.words());
    let evidence = &outcome.faults[0].evidence;
    assert!(evidence.contains(&old.name) && evidence.contains(&new.name), "{evidence}");
    assert_eq!(lab.status("boxed").node("v-0").digest, new.digest);

    let (code, outcome) = lab.experiment(&upgrade(&registry.push_as("v2", "latest")));
    assert_eq!(code, exit::INVALID, "{}", outcome.words());
    assert!(lab.report("report.json").contains("FaultViolated"), "{}", outcome.words());
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

/// Writes an experiment on one node that has the host's Perl at `path` of its overlay.
fn write_with_overlay(lab: &Lab, chain: &Value, mut group: Value, path: &str, fault: &Value) -> String {
    group["name"] = json!("v");
    group["overlay"] = json!({ path: PERL });
    let testnet = json!({ "chain": { "name": "boxed" }, "blockTime": "1s", "nodes": [group] });
    let both = document("Chain", "boxed", chain) + &document("Testnet", "boxed", &testnet);
    lab.write("boxed.yaml", &(both + &experiment(fault, None)))
}

#[test]
fn a_program_of_the_overlay_either_runs_or_is_refused() {
    let (lab, registry) = (Lab::new().with_images(), Registry::open());
    let image = push_release(&lab, &registry, "v1", "v1").name;
    let write = |chain: &Value, group, path| write_with_overlay(&lab, chain, group, path, &kill());
    let plain = chain("node-perl", &image);

    lab.passes(&write(&plain, json!({ "image": image, "program": "/opt/node-perl" }), "/opt/node-perl"));
    assert_eq!(software_in(&report(&lab), &image)["program"], "/opt/node-perl");

    let mut scripted = plain.clone();
    scripted["command"] = json!(format!("sh -c 'exec {}'", plain["command"].as_str().unwrap()));
    let file = write(&scripted, json!({}), "/opt/node-perl");
    assert_refused(&lab.run(&["run", &file]), &["/opt/node-perl would not run"]);

    let sidecars = json!([{ "name": "app", "image": image, "command": "busybox sleep 600" }]);
    let file = write(&plain, json!({ "sidecars": sidecars }), "/bin/busybox");
    assert_refused(&lab.run(&["run", &file]), &["/bin/busybox would not run", "`app`"]);
    lab.assert_nothing_left();
}

#[test]
fn dropping_an_overlay_that_equals_the_file_of_the_image_is_no_upgrade() {
    let (lab, registry) = (Lab::new().with_images(), Registry::open());
    let image = push_perl(&registry, "v1").name;
    let upgrade = json!({ "at": "0s", "upgrade": ["v"], "to": { "image": image } });
    let file =
        write_with_overlay(&lab, &chain("node-perl", &image), json!({}), "/usr/bin/node-perl", &upgrade);
    let (code, outcome) = lab.experiment(&file);
    assert!(
        code == exit::INVALID && lab.report("report.json").contains("it had no effect"),
        "{}",
        outcome.words()
    );
    lab.assert_nothing_left();
}

#[test]
fn data_in_the_layer_makes_an_upgrade_invalid_and_does_not_survive_a_join() {
    let (lab, registry) = (Lab::new().with_images(), Registry::open());
    let [old, new] = ["v1", "v2"].map(|tag| push_release(&lab, &registry, tag, tag));
    let nodes = json!([{ "name": "v" }, { "name": "f", "role": "full" }]);
    let testnet = json!({ "chain": { "name": "boxed" }, "blockTime": "1s", "nodes": nodes });
    let both =
        document("Chain", "boxed", &chain("node-perl", &old.name)) + &document("Testnet", "boxed", &testnet);
    lab.ok(&["up", "-f", &lab.write("boxed.yaml", &both), "--detach"]);
    let exec = |script: &str| lab.ok(&["exec", "f-0", "--", "sh", "-c", script]);
    let file = |fault: Value| lab.write("fault.yaml", &experiment(&fault, None));
    let upgrade = json!({ "at": "0s", "upgrade": ["f"], "to": { "image": new.name } });

    exec("echo block >/tmp/blocks");
    let (code, outcome) = lab.experiment(&file(upgrade.clone()));
    assert_eq!(code, exit::INVALID, "{}", outcome.words());
    assert!(lab.report("report.json").contains("f-0 would lose /tmp/blocks"), "{}", outcome.words());

    lab.passes(&file(json!({ "at": "0s", "for": "1s", "join": ["f"] })));
    assert_eq!(exec("busybox test -e /tmp/blocks || busybox cat /release"), "v1\n");

    exec("echo 7 >/tmp/node.pid");
    lab.passes(&file(upgrade));
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

#[test]
fn a_sidecar_gets_a_new_image_and_is_restarted_alone() {
    let (lab, registry) = (Lab::new().with_images(), Registry::open());
    let [old, new] = ["v1", "v2"].map(|tag| push_release(&lab, &registry, tag, tag).name);
    single_processes::a_sidecar_is_upgraded_and_restarted_alone(
        &Here::of(lab),
        "node-perl",
        [&old, &new],
        json!({}),
    );
}

#[test]
fn a_file_that_names_an_image_runs_the_programs_of_the_host_only_on_request() {
    const IMAGE: &str = "localhost/node:v1";
    let lab = Lab::new().with_images();
    lab.load_image(IMAGE, &[(Path::new(PERL), "perl".to_owned())], "0:0");
    let file = lab.write("boxed.yaml", &(testnet(&chain("perl", IMAGE)) + &experiment(&kill(), None)));
    for (options, expected) in
        [(&[][..], IMAGE), (&["--images", "never"], ""), (&["--images", "always"], IMAGE)]
    {
        lab.ok(&[&["run", &file, "--report", "report"], options].concat());
        let report = report(&lab);
        assert!(report["software"][0]["image"] == expected && report["warnings"].is_null(), "{report:#}");
        let repeat = report["about"]["repeat"].as_str().unwrap();
        assert_eq!(repeat.contains("--images never"), expected.is_empty(), "{repeat}");
    }

    for (started, asked) in [("never", "auto"), ("never", "always"), ("always", "never")] {
        lab.ok(&["up", "-f", &file, "--detach", "--images", started]);
        assert_refused(&lab.run(&["run", &file, "--images", asked]), &["--images"]);
        lab.ok(&["down"]);
    }
    lab.assert_nothing_left();
}

/// Returns a checksum of the names, modes, times and contents of the unpacked images.
fn checksum_of_cache(lab: &Lab) -> Vec<u8> {
    let mut sum = Command::new("bash");
    sum.args(["-o", "pipefail", "-c", "tar --create --format=gnu --sort=name images | sha256sum"]);
    let ended = sum.current_dir(lab.image_cache()).output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    ended.stdout
}

#[test]
fn a_testnet_keeps_its_image_and_a_node_keeps_its_layer_until_the_testnet_is_deleted() {
    let (lab, registry) = (Lab::new().with_images(), Registry::open());
    let first = push_release(&lab, &registry, "latest", "first");
    lab.ok(&["images", "pull", &first.name]);
    let cached = checksum_of_cache(&lab);
    let file = lab.write("boxed.yaml", &testnet(&chain("node-perl", &first.name)));
    let exec = |script: &str| lab.ok(&["exec", "v-0", "--", "sh", "-c", script]);
    let assert_runs = |image: &Pushed, release: &str| {
        let status = lab.status("boxed");
        assert_eq!((&status.node("v-0").image, &status.node("v-0").digest), (&image.name, &image.digest));
        assert_eq!(exec("busybox cat /release").trim(), release);
    };

    lab.ok(&["up", "-f", &file, "--detach"]);
    assert_runs(&first, "first");
    assert_eq!(exec("busybox id -u; busybox id -g; echo $WORD"), "1000\n1001\nof-the-image\n");
    exec("echo changed >/release && busybox rm /etc/passwd");
    lab.ok(&["kill", "v-0"]);
    let height = lab.status("boxed").top();
    lab.ok(&["heal"]);
    lab.above("boxed", height, PATIENCE);
    assert_runs(&first, "changed");
    assert_refused(&lab.run(&["images", "remove", &first.name]), &["in use"]);

    lab.ok(&["stop", "boxed"]);
    assert_eq!(checksum_of_cache(&lab), cached);
    let second = push_release(&lab, &registry, "latest", "second");
    lab.ok(&["start", "boxed"]);
    assert_runs(&first, "changed");
    let kill = lab.write("kill.yaml", &experiment(&kill(), None));
    assert_refused(&lab.run(&["run", &kill]), &["still has the old one"]);
    lab.ok(&["down"]);

    lab.ok(&["up", "-f", &file, "--detach"]);
    assert_runs(&second, "second");
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

#[test]
fn a_failed_pull_says_why_and_shows_the_hint_of_the_chain() {
    const HINT: &str = "build it with `make image`";
    let (lab, registry) = (Lab::new().with_images(), Registry::protected());
    let assert_not_pulled = |image: &str, why: &str| {
        let mut chain = chain("node-perl", image);
        chain["install"] = json!(HINT);
        let file = lab.write("boxed.yaml", &(testnet(&chain) + &experiment(&kill(), None)));
        assert_refused(&lab.run(&["run", &file]), &[why, HINT]);
        lab.assert_nothing_left();
    };
    assert_not_pulled(&push_perl(&registry, "v1").name, "docker login");
    registry.log_in(&lab);
    let missing = registry.name("missing");
    assert_not_pulled(&missing, &format!("cannot get the image {missing}"));
}

#[test]
fn a_search_resolves_its_tag_once() {
    let (place, registry) = (Here::of(Lab::new().with_images()), Registry::open());
    let lab = place.lab();
    let file = lab.write("quick.yaml", &quick_testnet(&place, &push_perl(&registry, "v1").name));
    let search =
        lab.start(&["explore", &file, "--kinds", "kill", "--lengths", "1s", "--for", "1h", "--json"]);
    until("two runs have passed", 4 * PATIENCE, || search.progress().matches("  Passed  ").count() >= 2);
    search.signal(Signal::SIGINT);
    let ended = search.wait(PATIENCE);
    let result: Value = ended.stdout.parse().unwrap();
    assert_eq!(result["phase"], "Aborted", "{ended:#?}");
    assert_eq!(registry.lookups_of("v1"), 1);
    lab.assert_nothing_left();
}
