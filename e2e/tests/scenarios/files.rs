//! Files that nodes share.

use crate::{everywhere::files, here::Here};

#[test]
fn a_download_outlasts_a_liar_a_cut_and_a_crash() {
    files::a_download_outlasts_a_liar_a_cut_and_a_crash(&Here::new());
}
