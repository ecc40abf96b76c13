//! Crashes before a disk call, in pods.

use crate::{
    everywhere::{
        Place as _,
        crash_points::{self, Crashing},
    },
    namespaced::Namespaced,
};

fn run(namespace: &str, scenario: impl FnOnce(Crashing<'_>)) {
    let Some(place) = Namespaced::new(namespace) else { return };
    let image = place.here.cluster.image_of("/usr/bin/perl".as_ref(), "1234:1234");
    scenario(Crashing { place: &place, perl: "/perl", image: &image });
}

#[test]
fn the_built_in_chain_survives_a_crash_in_each_phase() {
    let Some(place) = Namespaced::new("points") else { return };
    crash_points::the_built_in_chain_survives_a_crash_in_each_phase(place.lab());
    place.nothing_left();
}

#[test]
fn a_sound_node_survives_the_points_that_reveal_the_defects() {
    run("points-sound", |node| node.a_sound_node_survives_the_points_that_reveal_the_defects());
}

#[test]
fn a_window_of_one_call_is_hit() {
    run("points-window", |node| node.a_window_of_one_call_is_hit());
}

#[test]
fn a_defect_of_the_first_start_fails_the_run() {
    run("points-first", |node| node.a_defect_of_the_first_start_fails_the_run());
}

#[test]
fn a_point_that_does_not_come_makes_the_run_invalid() {
    run("points-missed", |node| node.a_point_that_does_not_come_makes_the_run_invalid());
}

#[test]
fn the_points_of_each_phase_are_listed() {
    run("points-listed", |node| node.the_points_of_each_phase_are_listed());
}

#[test]
fn a_sidecar_has_points_of_its_own() {
    run("points-sidecar", |node| node.a_sidecar_has_points_of_its_own());
}
