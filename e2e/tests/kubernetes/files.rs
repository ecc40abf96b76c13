//! Files that nodes share, in pods.

use crate::{command_line::Namespaced, everywhere::files};

#[test]
fn leechers_get_little() {
    let Some(place) = Namespaced::new("leechers") else { return };
    files::leechers_get_little(&place);
}

#[test]
fn a_download_outlasts_a_liar_a_cut_and_a_crash() {
    let Some(place) = Namespaced::new("files") else { return };
    files::a_download_outlasts_a_liar_a_cut_and_a_crash(&place);
}
