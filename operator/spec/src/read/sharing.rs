//! Reads `files` and the expectation `download`.

use super::{duration, fields, unit};
use crate::report::Report;
use crate::tree::Node;
use crate::units::{Size, parse_bits, parse_share, parse_size};
use crate::{Download, FileLimits};

fn size(report: &mut Report, node: &Node, path: &str) -> Option<Size> {
    unit(report, node, path, "a size such as `100MB`", parse_size)
}

pub(super) fn limits(report: &mut Report, node: &Node) -> Option<FileLimits> {
    let given = fields(report, node, "spec.files", &["disk", "upload", "download"])?;
    let [upload, download] = ["upload", "download"]
        .map(|name| unit(report, given.get(name)?, &given.path(name), "a rate such as `40mbit`", parse_bits));
    Some(FileLimits {
        disk: given.get("disk").and_then(|node| size(report, node, &given.path("disk"))),
        upload,
        download,
    })
}

pub(super) fn download(report: &mut Report, node: &Node, path: &str) -> Option<Download> {
    let given = fields(report, node, path, &["size", "within", "honestKeep", "leechersGet"])?;
    let size =
        given.need(report, "size", "size: 20MB").and_then(|node| size(report, node, &given.path("size")));
    let within = given
        .need(report, "within", "within: 30s")
        .and_then(|node| duration(report, node, &given.path("within")));
    let [honest_keep, leechers_get] = ["honestKeep", "leechersGet"]
        .map(|name| unit(report, given.get(name)?, &given.path(name), "a share such as `30%`", parse_share));
    Some(Download { size: size?, within: within?, honest_keep, leechers_get })
}
