//! Checks that the programs and images of a testnet can run in a given runtime.

use crate::crd::SecretRef;
use crate::experiment::Experiment;
use crate::problem::Problems;
use crate::processes::{ActiveEntry, Processes};
use crate::report::Report;
use crate::software::is_relative;
use crate::testnet::{NodeGroup, Testnet};

/// The environment in which a testnet runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runtime {
    /// One machine, with the programs of the host.
    OneMachine,
    /// One machine, with the nodes in their images.
    Images,
    Pods,
}

impl Runtime {
    /// Returns the runtime of a testnet that runs on one machine.
    pub fn local(testnet: &Testnet) -> Self {
        if testnet.in_images { Self::Images } else { Self::OneMachine }
    }
}

/// Refuses programs and images that cannot run in this environment, because the nodes would run something
/// other than what the spec says.
pub fn fits(runtime: Runtime, testnet: &Testnet, experiment: Option<&Experiment>) -> Result<(), Problems> {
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
    let needs_image = if runtime == Runtime::Images { NEEDS_OVERLAY } else { NEEDS_IMAGE };
    let processes: Vec<Processes> = groups().map(|(_, group)| testnet.processes_of(group)).collect();
    for ((n, group), own_processes) in groups().zip(&processes) {
        let own = &group.software;
        let path = format!("spec.nodes[{n}]");
        let differs_only_in_image = |entry: &&ActiveEntry| {
            let sidecar = &entry.written;
            let is_comparable =
                |other: &&ActiveEntry| other.is_of_group || other.written.name == sidecar.name;
            let mut others = processes
                .iter()
                .flat_map(Processes::entries)
                .filter(is_comparable)
                .map(|other| &other.written);
            entry.is_of_group
                && sidecar.image.is_some()
                && others.any(|other| other.command == sidecar.command && other.image != sidecar.image)
        };
        if runtime == Runtime::OneMachine
            && let Some(entry) = own_processes.entries().find(differs_only_in_image)
        {
            report.problem(
                &format!("{path}.sidecars[{}].image", entry.index),
                "is not used when the nodes run this machine's programs: name a program with the same version in \
                 `command`, or run a declared chain in its images",
            );
        }
        if !own.overlay.is_empty() {
            match runtime {
                Runtime::OneMachine => report.problem(&format!("{path}.overlay"), OVERLAY_ON_HOST),
                Runtime::Pods => report.problem(&format!("{path}.overlay"), OVERLAY_IN_PODS),
                Runtime::Images => {}
            }
        }
        match (runtime, &own.program, &own.image) {
            (Runtime::OneMachine, None, Some(_)) if are_mixed(group) => {
                report.problem(&format!("{path}.image"), NEEDS_PROGRAM);
            }
            (Runtime::Pods | Runtime::Images, Some(program), None)
                if is_local_file(program, testnet, [group]) =>
            {
                report.problem(&format!("{path}.program"), needs_image);
            }
            _ => {}
        }
    }
    refuse_references(&mut report, runtime, testnet);
    let mut problems = report.take_problems();
    if let Some(experiment) = experiment {
        let mut report = Report::checking(&experiment.origin, "Experiment", &experiment.name);
        refuse_references(&mut report, runtime, experiment);
        for (n, to) in experiment.upgrades() {
            let path = format!("spec.faults[{n}].to");
            match (runtime, &to.program, &to.image) {
                (Runtime::OneMachine, None, Some(_)) => report.problem(&format!("{path}.image"), NEEDS_PROGRAM),
                (Runtime::Pods | Runtime::Images, Some(program), None) if is_local_file(program, testnet, &testnet.nodes) => {
                    report.problem(&format!("{path}.program"), needs_image);
                }
                (Runtime::Pods | Runtime::Images, _, Some(_)) if shares_container(&experiment.faults[n].kind, testnet) => report.problem(
                    &format!("{path}.image"),
                    "a new image would restart the node's other processes, too: remove `process`, or name a sidecar \
                     that has its own `image`",
                ),
                (Runtime::Pods, _, Some(_)) if testnet.storage.is_none() => report.problem(
                    &format!("{path}.image"),
                    "an upgrade to another image needs volumes for the nodes' data: add `storage: 1Gi` to the testnet",
                ),
                _ => {}
            }
        }
        for (n, expectation) in experiment.expect.iter().enumerate() {
            let is_inside =
                matches!(expectation, crate::Expectation::Script(check) if check.inside.is_some());
            if is_inside && matches!(runtime, Runtime::Pods) && !testnet.faults {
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

fn refuse_references(report: &mut Report, runtime: Runtime, document: &impl serde::Serialize) {
    if runtime == Runtime::Pods {
        return;
    }
    match SecretRef::all_in(document).map(|mut all| all.pop_first()) {
        Ok(None) => {}
        Ok(Some(reference)) => report.problem(
            "spec",
            format!(
                "`{reference}` names a Kubernetes Secret: use `--on kubernetes`, or write the value or a file"
            ),
        ),
        Err(error) => report.problem("spec", error.to_string()),
    }
}

/// Returns whether an upgrade names a process that has no container of its own on any of its nodes.
fn shares_container(upgrade: &crate::FaultKind, testnet: &Testnet) -> bool {
    let crate::FaultKind::Upgrade { upgrade, process: Some(process), .. } = upgrade else { return false };
    // A random pick, or a selector such as `leader:next`, may get any node.
    let is_fixed = !upgrade.iter().any(|selector| super::selector::is_random(selector));
    let selected = super::select(testnet, std::slice::from_ref(upgrade))
        .ok()
        .filter(|_| is_fixed)
        .map(|lists| lists.concat());
    let is_selected = |group: &&NodeGroup| {
        let is_member = |node: &String| testnet.group_of(node).is_some_and(|own| own.name == group.name);
        selected.as_ref().is_none_or(|nodes| nodes.iter().any(is_member))
    };
    let mut sidecars =
        testnet.nodes.iter().filter(is_selected).flat_map(|group| testnet.processes_of(group).sidecars);
    !sidecars.any(|entry| entry.written.name == *process && entry.written.image.is_some())
}

const NEEDS_PROGRAM: &str = "is not used when the nodes run this machine's programs: add `program` with the same \
                             version, or run a declared chain in its images";
const NEEDS_IMAGE: &str = "is a local file, which pods cannot access: add `image` with the same version";
const NEEDS_OVERLAY: &str = "is a local file, which a node in an image cannot access: put it into the image with \
                             the group's `overlay`, or add `image` with the same version";
const OVERLAY_ON_HOST: &str = "needs the nodes to run in their images: give every node of a declared chain \
                               an `image`, or use `program` instead";
const OVERLAY_IN_PODS: &str =
    "works only on one machine: for Kubernetes, build an image that has these files, and name it in `image`";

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
