//! Checks the software that nodes run: the variables and files of a chain or a group, and upgrades.

use std::collections::BTreeMap;

use super::{overlay, shell, sidecars};
use crate::declaration::ChainFile;
use crate::report::Report;
use crate::software::Upgrade;
use crate::testnet::{NodeGroup, Testnet};
use crate::units::clip;

/// The folder in which a node's launcher keeps its records.
const RESERVED_FOLDER: &str = ".netsplit";

pub(super) fn groups(report: &mut Report, testnet: &Testnet) {
    for (n, group) in testnet.nodes.iter().enumerate() {
        let chain = testnet.declaration_of(group);
        let path = format!("spec.nodes[{n}]");
        let own = &group.software;
        program_and_image(report, &path, own.program.as_deref(), own.image.as_deref());
        overlay::check(report, &format!("{path}.overlay"), &own.overlay, testnet.chain_of(group));
        identifiers(report, &format!("{path}.env"), own.env.keys());
        files(report, &format!("{path}.files"), &own.files);
        sidecars::of_group(report, &path, testnet, group);
        if !own.args.is_empty() && drops_args(testnet, group) {
            report.problem(&format!("{path}.args"), shell::ARGS_DROPPED);
        }
        if chain.is_some() || testnet.is_declaration_missing() {
            continue;
        }
        if !own.patches.is_empty() {
            report.problem(
                &format!("{path}.patches"),
                "only the files of a declared chain can be patched: remove it",
            );
        }
        let why = "the built-in chain has no templates";
        refuse_templates(report, &format!("{path}.args"), &own.args, why);
        refuse_templates(report, &format!("{path}.env"), own.env.values(), why);
        refuse_templates(
            report,
            &format!("{path}.files"),
            own.files.values().filter_map(|file| file.template.as_ref()),
            why,
        );
        refuse_templates(
            report,
            &format!("{path}.sidecars"),
            own.sidecars.iter().flat_map(|sidecar| sidecar.commands().chain(&sidecar.image)),
            why,
        );
    }
}

/// Returns whether additional `args` would fail to reach the nodes of this group.
pub(super) fn drops_args(testnet: &Testnet, group: &NodeGroup) -> bool {
    let Some(chain) = testnet.declaration_of(group) else { return false };
    let own = testnet.processes_of(group).own;
    group.software.program.is_none()
        && shell::drops_arguments(own.as_ref().map_or(&chain.command, |own| &own.written.command))
}

/// Checks the target of an upgrade. `path` is the path of the fault's `to`.
pub(super) fn upgrade(report: &mut Report, path: &str, to: &Upgrade) {
    program_and_image(report, path, to.program.as_deref(), to.image.as_deref());
    identifiers(report, &format!("{path}.env"), to.env.keys());
    let why = "an upgrade has no templates";
    refuse_templates(report, &format!("{path}.args"), &to.args, why);
    refuse_templates(report, &format!("{path}.env"), to.env.values(), why);
}

pub(super) fn program_and_image(report: &mut Report, path: &str, program: Option<&str>, image: Option<&str>) {
    if program.is_some_and(|program| program.trim().is_empty() || program.contains('\0')) {
        report.problem(
            &format!("{path}.program"),
            "names no program: write a name, or a path such as `./my-node`",
        );
    }
    let is_allowed = |one: char| one.is_ascii_alphanumeric() || "._-/:@+[]".contains(one);
    let is_image = |image: &str| {
        let name = image.rsplit('/').next().unwrap_or_default().split([':', '@']).next().unwrap_or_default();
        let has_name = !name.is_empty() && !name.contains(|one: char| one.is_ascii_uppercase());
        has_name && image.chars().all(is_allowed) && !image.ends_with([':', '@']) && !image.contains("//")
    };
    if let Some(image) = image.filter(|image| !is_image(image)) {
        let message =
            format!("`{}` is not an image: write for example `registry.example/my-node:1.2`", clip(image));
        report.problem(&format!("{path}.image"), message);
    }
}

fn refuse_templates<'a>(
    report: &mut Report,
    path: &str,
    texts: impl IntoIterator<Item = &'a String>,
    why: &str,
) {
    if texts.into_iter().any(|text| text.contains("{{") || text.contains("{%")) {
        report.problem(path, format!("{why}: write the value itself"));
    }
}

/// Checks the names of variables or keys.
pub(super) fn identifiers<'a>(report: &mut Report, path: &str, names: impl Iterator<Item = &'a String>) {
    let is_identifier = |name: &str| {
        name.starts_with(|first: char| !first.is_ascii_digit())
            && name.chars().all(|one| one.is_ascii_alphanumeric() || one == '_')
    };
    for name in names.filter(|name| !is_identifier(name)) {
        let message = "a name has only letters, digits and `_`, and must not begin with a digit";
        report.problem(&format!("{path}.{}", clip(name)), message);
    }
}

pub(super) fn files(report: &mut Report, place: &str, files: &BTreeMap<String, ChainFile>) {
    for path in files.keys() {
        if let Some(why) = wrong_path(path, files.keys()) {
            report.problem(&format!("{place}.{}", clip(path)), why);
        }
    }
}

/// Returns the reason why a node that has the files `others` cannot have a file at `path`.
pub(super) fn wrong_path<'a>(
    path: &str,
    mut others: impl Iterator<Item = &'a String>,
) -> Option<&'static str> {
    let is_odd = |part: &str| ["", ".", "..", RESERVED_FOLDER].contains(&part) || part.contains('\0');
    let below = format!("{path}/");
    if path.split('/').any(is_odd) {
        Some("is not a path inside the node's folder: write for example `config/genesis.json`")
    } else if path == "data" || others.any(|other| other.starts_with(&below)) {
        Some("is a folder: give the file another name")
    } else {
        None
    }
}
