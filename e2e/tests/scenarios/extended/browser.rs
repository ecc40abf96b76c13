//! The live page in a real browser.

use std::net::TcpListener;

use netsplit_e2e::{Testnet, observe_script};

use crate::{
    everywhere::{Place as _, consensus, files, page},
    here::Here,
};

#[test]
fn the_page_breaks_and_heals_a_testnet() {
    let place = Here::new();
    let file = place.lab().write("clicked.yaml", &Testnet::new("clicked").yaml());
    // This range is below the ports that testnets and the kernel choose.
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let port = (19_000..19_900).find(|first| (*first..first + 5).all(is_free)).unwrap();
    place.lab().ok(&["up", "-f", &file, "--detach", "--metrics-port", &port.to_string()]);
    assert_eq!(place.lab().status("clicked").node("validator-3").http, format!("127.0.0.1:{}", port + 4));
    page::clicks_make_faults_that_the_command_line_heals(
        &place,
        "clicked",
        &format!("http://127.0.0.1:{port}/"),
    );
}

#[test]
fn the_page_draws_the_branches_of_a_mined_chain() {
    let here = Here::new();
    consensus::a_split_forks_a_mined_chain_and_one_side_loses(&here, || {
        let addresses = page::addresses(&here);
        observe_script("branches.py", &["url", "token"].map(|key| addresses[key].as_str().unwrap()));
    });
}

#[test]
fn the_page_draws_the_swarm_of_a_file() {
    let here = Here::new();
    files::a_download_outlasts_a_liar_a_cut_and_a_crash(&here);
    observe_script("swarm.py", &[page::addresses(&here)["url"].as_str().unwrap()]);
}
