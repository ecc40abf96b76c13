//! Checks the files that a group puts into its image.

use std::collections::BTreeMap;

use crate::report::Report;
use crate::testnet::Chain;
use crate::units::clip;

/// The folders of a container that are mounted over the image.
const MOUNTED: [&str; 3] = ["dev", "proc", "sys"];

pub(super) fn check(report: &mut Report, field: &str, overlay: &BTreeMap<String, String>, chain: &Chain) {
    if !overlay.is_empty() && !chain.is_declared() && report.was_read("spec.chain") {
        report.problem(field, "only a declared chain runs in an image on one machine: use `program` instead");
        return;
    }
    for (path, file) in overlay {
        let names_no_file = file.trim().is_empty() || file.contains('\0');
        let of_file = names_no_file.then_some("names no file: write a path such as `./build/my-node`");
        if let Some(why) = wrong_path(path, overlay).or(of_file) {
            report.problem(&format!("{field}.{}", clip(path)), why);
        }
    }
}

fn wrong_path(path: &str, overlay: &BTreeMap<String, String>) -> Option<&'static str> {
    let is_odd = |part: &str| ["", ".", ".."].contains(&part) || part.contains('\0');
    let Some(inside) = path.strip_prefix('/').filter(|inside| !inside.split('/').any(is_odd)) else {
        return Some("is not the absolute path of a file in the image: write for example `/usr/bin/my-node`");
    };
    let below = format!("{path}/");
    if inside.split('/').next().is_some_and(|top| MOUNTED.contains(&top)) {
        Some("would be hidden, because /dev, /proc and /sys are mounted over the image: choose another path")
    } else if overlay.keys().any(|other| other.starts_with(&below)) {
        Some("is a folder: list each of its files instead")
    } else {
        None
    }
}
