//! Power loss, failing disks and shifted clocks of declared chains, on this machine.

use netsplit_e2e::{Edit as _, Kind, Lab};
use nix::sys::signal::Signal;

use crate::{
    chains::{passes, read},
    everywhere::{Place as _, interposed::Storing},
    here::Here,
};

fn on(place: &Here) -> Storing<'_> {
    Storing { place, perl: "perl", image: "unused" }
}

fn lose_listener(signal: Signal) {
    let place = Here::new();
    on(&place)
        .a_lost_listener_makes_the_run_invalid(signal, || place.lab().processes_of(Kind::Listener)[0].pid);
}

#[test]
fn an_ordinary_user_disturbs_the_power_disk_and_clock_of_etcd() {
    let example = read("examples/power-loss.yaml").edited("transfersPerSecond: 20", "transfersPerSecond: 5");
    assert_eq!(passes(&Lab::unprivileged(), &example).power_losses.len(), 3);
}

#[test]
fn a_node_that_syncs_survives_power_losses() {
    on(&Here::new()).a_node_that_syncs_survives_power_losses();
}

#[test]
fn only_a_power_loss_reveals_a_missing_sync() {
    on(&Here::new()).only_a_power_loss_reveals_a_missing_sync();
}

#[test]
fn only_a_power_loss_reveals_an_unsynced_file_behind_a_rename() {
    on(&Here::new()).only_a_power_loss_reveals_an_unsynced_file_behind_a_rename();
}

#[test]
fn only_a_power_loss_reveals_an_answer_before_the_sync() {
    on(&Here::new()).only_a_power_loss_reveals_an_answer_before_the_sync();
}

#[test]
fn a_declared_loss_passes_unless_it_is_the_whole_chain() {
    on(&Here::new()).a_declared_loss_passes_unless_it_is_the_whole_chain();
}

#[test]
fn a_node_may_exit_on_a_failing_disk_and_then_catches_up() {
    on(&Here::new()).a_node_may_exit_on_a_failing_disk_and_then_catches_up();
}

#[test]
fn the_clock_of_a_node_and_its_child_is_shifted_while_its_disk_is_slow() {
    on(&Here::new()).the_clock_of_a_node_and_its_child_is_shifted_while_its_disk_is_slow();
}

#[test]
fn a_killed_listener_makes_the_run_invalid() {
    lose_listener(Signal::SIGKILL);
}

#[test]
fn a_stopped_listener_makes_the_run_invalid() {
    lose_listener(Signal::SIGSTOP);
}
