//! Files that nodes share.

use crate::{
    everywhere::{Place as _, files},
    here::Here,
};

#[test]
fn leechers_get_little() {
    files::leechers_get_little(&Here::new());
}

#[test]
fn a_download_outlasts_a_liar_a_cut_and_a_crash() {
    let here = Here::new();
    files::a_download_outlasts_a_liar_a_cut_and_a_crash(&here);
    netsplit_e2e::observe_script("swarm.py", &[here.lab().json(&["page"])["url"].as_str().unwrap()]);
}
