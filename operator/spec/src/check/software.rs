//! Checks the software that nodes run: the variables, files and sidecars of a chain or a group, and upgrades.

use std::collections::BTreeMap;

use super::{label, shell};
use crate::declaration::ChainFile;
use crate::experiment::Experiment;
use crate::problem::Problems;
use crate::report::Report;
use crate::software::{MAIN_PROCESS, Sidecar, Upgrade, is_relative};
use crate::testnet::{NodeGroup, Testnet};
use crate::units::clip;

/// The folder in which a node's launcher keeps its records.
const RESERVED_FOLDER: &str = ".netsplit";

pub(super) fn groups(report: &mut Report, testnet: &Testnet) {
    for (n, group) in testnet.nodes.iter().enumerate() {
        let chain = testnet.declaration_of(group);
        let of_chain = chain.as_ref().map_or(&[][..], |chain| &chain.sidecars);
        let path = format!("spec.nodes[{n}]");
        let own = &group.software;
        program_and_image(report, &path, own.program.as_deref(), own.image.as_deref());
        identifiers(report, &format!("{path}.env"), own.env.keys());
        files(report, &format!("{path}.files"), &own.files);
        sidecars(report, &format!("{path}.sidecars"), &own.sidecars, of_chain);
        for (place, _) in own.sidecars.iter().enumerate().filter(|(_, sidecar)| sidecar.version.is_some()) {
            let message = "only a Chain has expressions: remove it, or declare the sidecar in the Chain";
            report.problem(&format!("{path}.sidecars[{place}].version"), message);
        }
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
        if let Some(n) = own.sidecars.iter().position(|sidecar| !sidecar.init.is_empty()) {
            report.problem(
                &format!("{path}.sidecars[{n}].init"),
                "only the sidecars of a declared chain have `init`: remove it",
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
    group.software.program.is_none()
        && testnet.declaration_of(group).is_some_and(|chain| shell::drops_arguments(&chain.command))
}

/// Checks the target of an upgrade. `path` is the path of the fault's `to`.
pub(super) fn upgrade(report: &mut Report, path: &str, to: &Upgrade) {
    program_and_image(report, path, to.program.as_deref(), to.image.as_deref());
    identifiers(report, &format!("{path}.env"), to.env.keys());
    let why = "an upgrade has no templates";
    refuse_templates(report, &format!("{path}.args"), &to.args, why);
    refuse_templates(report, &format!("{path}.env"), to.env.values(), why);
}

fn program_and_image(report: &mut Report, path: &str, program: Option<&str>, image: Option<&str>) {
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

/// Checks the names and images of sidecars. `earlier` lists those that the node gets from its chain.
pub(super) fn sidecars(report: &mut Report, place: &str, sidecars: &[Sidecar], earlier: &[Sidecar]) {
    for (n, sidecar) in sidecars.iter().enumerate() {
        let literal = sidecar.image.as_deref().filter(|image| !image.is_empty() && !image.contains('{'));
        program_and_image(report, &format!("{place}[{n}]"), None, literal);
        let path = format!("{place}[{n}].name");
        let name = &sidecar.name;
        if !report.was_read(&path) || !label(report, &path, name) {
            continue;
        }
        if name == MAIN_PROCESS || earlier.iter().chain(&sidecars[..n]).any(|other| other.name == *name) {
            report.problem(&path, format!("the node has a process `{name}` already: choose another name"));
        }
    }
}

/// The environment in which a testnet runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    OneMachine,
    Pods,
}

/// Refuses programs and images that cannot run in this environment, because the nodes would run something
/// other than what the spec says.
pub fn fits(place: Place, testnet: &Testnet, experiment: Option<&Experiment>) -> Result<(), Problems> {
    let mut report = Report::checking(&testnet.origin, "Testnet", &testnet.name);
    let groups = || testnet.nodes.iter().enumerate().filter(|(_, group)| group.count > 0);
    // Without `program`, the groups of one Chain run the same program on one machine.
    let are_mixed = |group: &NodeGroup| {
        groups().any(|(_, other)| {
            testnet.chain_of(other).as_str() == testnet.chain_of(group).as_str()
                && other.software.program.is_none()
                && other.software.image != group.software.image
        })
    };
    for (n, group) in groups() {
        let own = &group.software;
        let path = format!("spec.nodes[{n}]");
        let differs_only_in_image = |sidecar: &Sidecar| {
            let mut others = groups().flat_map(|(_, other)| &other.software.sidecars);
            sidecar.image.is_some()
                && others.any(|other| other.command == sidecar.command && other.image != sidecar.image)
        };
        if place == Place::OneMachine
            && let Some(n) = own.sidecars.iter().position(differs_only_in_image)
        {
            report.problem(
                &format!("{path}.sidecars[{n}].image"),
                "images only run on Kubernetes: name a program with the same version in `command`",
            );
        }
        match (place, &own.program, &own.image) {
            (Place::OneMachine, None, Some(_)) if are_mixed(group) => {
                report.problem(&format!("{path}.image"), NEEDS_PROGRAM);
            }
            (Place::Pods, Some(program), None) if is_local_file(program, testnet, [group]) => {
                report.problem(&format!("{path}.program"), NEEDS_IMAGE);
            }
            _ => {}
        }
    }
    let mut problems = report.take_problems();
    if let Some(experiment) = experiment {
        let mut report = Report::checking(&experiment.origin, "Experiment", &experiment.name);
        for (n, to) in experiment.upgrades() {
            let path = format!("spec.faults[{n}].to");
            match (place, &to.program, &to.image) {
                (Place::OneMachine, None, Some(_)) => report.problem(&format!("{path}.image"), NEEDS_PROGRAM),
                (Place::Pods, Some(program), None) if is_local_file(program, testnet, &testnet.nodes) => {
                    report.problem(&format!("{path}.program"), NEEDS_IMAGE);
                }
                (Place::Pods, _, Some(_)) if shares_container(&experiment.faults[n].kind, testnet) => report.problem(
                    &format!("{path}.image"),
                    "a new image would restart the node's other processes, too: remove `process`, or name a sidecar \
                     that has its own `image`",
                ),
                (Place::Pods, _, Some(_)) if testnet.storage.is_none() => report.problem(
                    &format!("{path}.image"),
                    "an upgrade to another image needs volumes for the nodes' data: add `storage: 1Gi` to the testnet",
                ),
                _ => {}
            }
        }
        for (n, expectation) in experiment.expect.iter().enumerate() {
            let is_inside =
                matches!(expectation, crate::Expectation::Script(check) if check.inside.is_some());
            if is_inside && matches!(place, Place::Pods) && !testnet.faults {
                report.problem(
                    &format!("spec.expect[{n}].script.in"),
                    "a script inside a node needs the pod's agent: remove `faults: off` from the testnet",
                );
            }
        }
        problems.append(&mut report.take_problems());
    }
    if problems.is_empty() { Ok(()) } else { Err(Problems::of(problems)) }
}

/// Returns whether an upgrade names a process that has no container of its own on any node.
fn shares_container(upgrade: &crate::FaultKind, testnet: &Testnet) -> bool {
    let crate::FaultKind::Upgrade { process: Some(process), .. } = upgrade else { return false };
    let chains = testnet.declarations();
    let of_groups = testnet.nodes.iter().flat_map(|group| &group.software.sidecars);
    let mut sidecars = chains.iter().flat_map(|chain| &chain.sidecars).chain(of_groups);
    !sidecars.any(|sidecar| sidecar.name == *process && sidecar.image.is_some())
}

const NEEDS_PROGRAM: &str = "images only run on Kubernetes: add `program` with the same version";
const NEEDS_IMAGE: &str = "is a local file, which pods cannot access: add `image` with the same version";

fn is_local_file<'a>(
    program: &str,
    testnet: &Testnet,
    groups: impl IntoIterator<Item = &'a NodeGroup>,
) -> bool {
    let path = program.trim_start_matches("./");
    is_relative(program)
        && !groups.into_iter().any(|group| {
            group.software.files.contains_key(path)
                || testnet.declaration_of(group).is_some_and(|chain| chain.files.contains_key(path))
        })
}
