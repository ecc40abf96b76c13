//! Power loss, failing disks and shifted clocks, in pods.

use std::{fs, iter::successors};

use nix::sys::signal::Signal;

use crate::{
    everywhere::{
        Place as _,
        interposed::{self, Storing},
    },
    installed::Installed,
    namespaced::Namespaced,
};

fn run(namespace: &str, scenario: impl FnOnce(Storing<'_>, &Installed<'_>)) {
    let Some(place) = Namespaced::new(namespace) else { return };
    let image = place.here.cluster.image_of("/usr/bin/perl".as_ref(), "1234:1234");
    scenario(Storing { place: &place, perl: "/perl", image: &image }, &place.here);
}

/// Finds the listener among the ancestors of the node's process.
fn listener(here: &Installed<'_>) -> i32 {
    let read = |pid: i32, file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).ok();
    let parent = |pid: &i32| {
        read(*pid, "status")?.lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse::<i32>().ok())
    };
    successors(Some(here.process("power-v-0", "perl").cast_signed()), parent)
        .find(|pid| {
            read(*pid, "cmdline").is_some_and(|words| words.contains("netsplit-keeper\0--listener\0"))
        })
        .expect("the listener starts the shim")
}

fn lose_listener(namespace: &str, signal: Signal) {
    run(namespace, |node, here| node.a_lost_listener_makes_the_run_invalid(signal, || listener(here)));
}

#[test]
fn the_built_in_chain_survives_a_power_loss_of_all_nodes() {
    let Some(place) = Namespaced::new("power") else { return };
    interposed::the_built_in_chain_survives_a_power_loss_of_all_nodes(place.lab(), |_| {});
    place.nothing_left();
}

#[test]
fn a_node_that_syncs_survives_power_losses() {
    run("synced", |node, _| node.a_node_that_syncs_survives_power_losses());
}

#[test]
fn only_a_power_loss_reveals_a_missing_sync() {
    run("missing-sync", |node, _| node.only_a_power_loss_reveals_a_missing_sync());
}

#[test]
fn only_a_power_loss_reveals_an_unsynced_file_behind_a_rename() {
    run("rename", |node, _| node.only_a_power_loss_reveals_an_unsynced_file_behind_a_rename());
}

#[test]
fn only_a_power_loss_reveals_an_answer_before_the_sync() {
    run("early-answer", |node, _| node.only_a_power_loss_reveals_an_answer_before_the_sync());
}

#[test]
fn a_declared_loss_passes_unless_it_is_the_whole_chain() {
    run("declared-loss", |node, _| node.a_declared_loss_passes_unless_it_is_the_whole_chain());
}

#[test]
fn a_node_may_exit_on_a_failing_disk_and_then_catches_up() {
    run("failing-disk", |node, _| node.a_node_may_exit_on_a_failing_disk_and_then_catches_up());
}

#[test]
fn the_clock_of_a_node_and_its_child_is_shifted_while_its_disk_is_slow() {
    run("shifted", |node, _| node.the_clock_of_a_node_and_its_child_is_shifted_while_its_disk_is_slow());
}

#[test]
fn a_killed_listener_makes_the_run_invalid() {
    lose_listener("killed-listener", Signal::SIGKILL);
}

#[test]
fn a_stopped_listener_makes_the_run_invalid() {
    lose_listener("stopped-listener", Signal::SIGSTOP);
}
