//! The faults that need a seccomp listener, in three kinds of image, as root and as an ordinary user. The image with
//! musl also serves to test `overlay`.

use std::{
    env::consts::ARCH,
    path::{Path, PathBuf},
    process::Command,
};

use netsplit_e2e::{Lab, Pushed, Registry, document};
use serde_json::json;

use super::{assert_refused, push_perl, push_release};
use crate::{
    everywhere::{
        Place as _,
        interposed::{Storing, survival},
    },
    here::Here,
    images::{experiment, kill, report, software_in},
};

/// Compiles `storing_node.c` into the lab's file `build`. The program prints that name.
fn compile(lab: &Lab, compiler: &str, build: &str) -> PathBuf {
    let source = lab.write("storing_node.c", include_str!("storing_node.c"));
    let mut compile = Command::new(compiler);
    compile.args([&format!("-DBUILD=\"{build}\""), &source, "-o", build]).current_dir(lab.work());
    let ended =
        compile.output().unwrap_or_else(|error| panic!("{compiler}: {error}; run `make setup-images`"));
    assert!(ended.status.success(), "{ended:?}");
    lab.work().join(build)
}

/// Pushes an image like Alpine's, whose only C library is musl.
fn push_musl(lab: &Lab, registry: &Registry) -> Pushed {
    let (program, loader) = (compile(lab, "musl-gcc", "released"), format!("/lib/ld-musl-{ARCH}.so.1"));
    let files =
        [(program.as_path(), "usr/bin/storing".to_owned()), (Path::new(&loader), loader[1..].to_owned())];
    registry.push("musl", &files, "")
}

fn assert_faults_work(lab: Lab, program: &str, image: &Pushed) {
    let place = Here::of(lab.with_images());
    let storing = Storing { place: &place, perl: program, image: &image.name };
    storing.up(&storing.chain("none"), &json!({ "disk": true }));
    let faults = json!([
        { "name": "power", "at": "1s", "for": "2s", "powerOff": ["v"] },
        {
            "after": "power",
            "awaits": "progress",
            "for": "2s",
            "kill": ["v"],
            "before": { "call": "sync", "path": "data/blocks", "count": 2 },
        },
    ]);
    let outcome = place.lab().passes(&storing.write(&faults, &survival()));
    assert_eq!(outcome.power_losses.len(), 1);
    let is_hit =
        outcome.faults.iter().any(|fault| fault.evidence.contains("crashed before `sync data/blocks`"));
    assert!(is_hit, "{:?}", outcome.faults);
    assert_eq!(software_in(&report(place.lab()), &image.name)["digest"], image.digest);
    storing.down();

    storing.only_a_power_loss_reveals_a_missing_sync();
    storing.the_clock_of_a_node_and_its_child_is_shifted_while_its_disk_is_slow();
}

fn with_musl(lab: Lab) {
    let registry = Registry::open();
    let image = push_musl(&lab, &registry);
    assert_faults_work(lab, "storing", &image);
}

fn without_a_shell(lab: Lab) {
    let registry = Registry::protected();
    registry.log_in(&lab);
    assert_faults_work(lab, "node-perl", &push_perl(&registry, "v1"));
}

fn with_another_user(lab: Lab) {
    let registry = Registry::open();
    let image = push_release(&lab, &registry, "v1", "v1");
    assert_faults_work(lab, "node-perl", &image);
}

#[test]
fn root_disturbs_a_node_that_is_linked_against_musl() {
    with_musl(Lab::new());
}

#[test]
fn a_user_disturbs_a_node_that_is_linked_against_musl() {
    with_musl(Lab::unprivileged());
}

#[test]
fn root_disturbs_a_node_in_a_private_image_without_a_shell() {
    without_a_shell(Lab::new());
}

#[test]
fn a_user_disturbs_a_node_in_a_private_image_without_a_shell() {
    without_a_shell(Lab::unprivileged());
}

#[test]
fn root_disturbs_a_node_whose_image_has_another_user() {
    with_another_user(Lab::new());
}

#[test]
fn a_user_disturbs_a_node_whose_image_has_another_user() {
    with_another_user(Lab::unprivileged());
}

#[test]
fn an_overlay_replaces_the_program_unless_it_cannot_start_or_the_nodes_are_pods() {
    const PROGRAM: &str = "/usr/bin/storing";
    let (mut lab, registry) = (Lab::new().with_images(), Registry::open());
    lab.set("KUBECONFIG", Path::new("no-cluster"));
    let image = push_musl(&lab, &registry);
    let place = Here::of(lab);
    let lab = place.lab();
    let chain = Storing { place: &place, perl: "storing", image: &image.name }.chain("none");
    let with_build = |compiler: &str, build: &str, path: &str| {
        compile(lab, compiler, build);
        let testnet = json!({
            "chain": { "name": "storing" },
            "blockTime": "200ms",
            "nodes": [{ "name": "v", "overlay": { path: format!("./{build}") } }],
            "load": { "transfersPerSecond": 10 },
        });
        let both = document("Chain", "storing", &chain) + &document("Testnet", "boxed", &testnet);
        lab.write("boxed.yaml", &(both + &experiment(&kill(), None)))
    };

    let file = with_build("musl-gcc", "unreleased", PROGRAM);
    lab.ok(&["up", "-f", &file, "--detach"]);
    lab.passes(&file);
    let log = lab.ok(&["logs", "v-0"]);
    assert!(log.contains("the build unreleased") && !log.contains("the build released"), "{log}");
    let sum = Command::new("sha256sum").arg(lab.work().join("unreleased")).output().unwrap().stdout;
    let digest = format!("sha256:{}", String::from_utf8_lossy(&sum[..64]));
    assert_eq!(software_in(&report(lab), &image.name)["overlay"], json!({ PROGRAM: digest }));
    assert!(lab.report("report.html").contains("with overlay"));
    lab.ok(&["down"]);

    assert_refused(&lab.run(&["--on", "kubernetes", "validate", &file]), &["spec.nodes[0].overlay"]);
    let file = with_build("musl-gcc", "misplaced", "/opt/storing");
    assert_refused(&lab.run(&["run", &file]), &["/opt/storing would not run", PROGRAM]);
    let file = with_build("cc", "for-glibc", PROGRAM);
    assert_refused(&lab.run(&["run", &file]), &["built for glibc, but the image has musl"]);
    lab.assert_nothing_left();
}
