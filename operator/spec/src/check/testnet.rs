//! Checks a testnet.

use std::collections::BTreeMap;

use super::{MAX_NAME, NodeTable, consensus, label, peers, pods, regions, roles, software};
use crate::capabilities::Feature;
use crate::report::Report;
use crate::table::Table;
use crate::testnet::{Role, Testnet};
use crate::units::clip;

pub(crate) const MAX_GROUPS: usize = 100;
/// The maximum number of nodes in one group.
const MAX_COUNT: u32 = 200;
/// The maximum number of regions of one group.
pub(crate) const MAX_REGIONS: usize = 64;
/// The maximum number of nodes in a testnet.
const MAX_NODES: u64 = 1_000;
/// The maximum number of validators of the built-in chain, whose node has the same limit.
pub const MAX_VALIDATORS: u64 = 128;
/// The maximum length of `<testnet>-<group>`, which names a StatefulSet. Kubernetes appends a suffix to it,
/// and allows 63 characters in total.
const MAX_SET_NAME: usize = 52;
const MAX_RATE: u32 = 1_000_000;
const MAX_ACCOUNTS: u32 = 100_000;
/// The minimum retention. If nodes kept fewer blocks, they would prune them before a node that was cut off
/// for a few seconds has fetched them.
const MIN_RETAINED_BLOCKS: u64 = 100;

/// Checks a testnet, and returns the table of its nodes unless there are too many to list. `with_nodes` is
/// false if the nodes could not be read, which has already been reported. `file` is the table from the
/// testnet's matrix file, if that was read.
pub(crate) fn check(
    report: &mut Report,
    testnet: &Testnet,
    with_nodes: bool,
    file: Option<&Table>,
) -> Option<NodeTable> {
    if !testnet.name.is_empty() {
        label(report, "metadata.name", &testnet.name);
    }
    super::parameters::given(report, testnet);
    super::implementations::check(report, testnet);
    consensus::check(report, testnet);
    if with_nodes {
        nodes(report, testnet);
    }
    let table = is_bounded(testnet).then(|| NodeTable::within(testnet, report.allowance.clone()));
    if let Some(table) = table.as_ref().filter(|_| with_nodes) {
        peers::topology(report, testnet, table);
        peers::discovery(report, testnet, table);
        roles::check(report, testnet, table);
        consensus::groups(report, testnet);
        super::declaration::scaled_depth(report, testnet);
    }
    regions::check(report, testnet, with_nodes, file);
    if testnet.links.is_some() && !testnet.faults {
        report.problem(
            "spec.links",
            "`faults: off` leaves out the link agents, which shape links: remove one of the two",
        );
    }
    if let Some(load) = &testnet.load {
        between(report, "spec.load.transfersPerSecond", load.transfers_per_second.into(), 1, MAX_RATE.into());
        between(report, "spec.load.accounts", load.accounts.into(), 1, MAX_ACCOUNTS.into());
        mix(report, load, testnet);
        if let Some(lack) = testnet.capabilities().lack_of(Feature::Load) {
            report.problem("spec.load", lack);
        }
    }
    if let Some(script) = &testnet.load_script {
        super::custom_expectations::script(report, "spec.loadScript", script);
    }
    if let Some(size) = &testnet.storage {
        storage(report, size);
    }
    crate::background::check_testnet(report, testnet);
    crate::interpose::check_testnet(report, testnet);
    pods::check(report, testnet);
    software::groups(report, testnet);
    super::secrets::of_testnet(report, testnet);
    if let Some(retention) = &testnet.retention {
        between(report, "spec.retention.blocks", retention.blocks, MIN_RETAINED_BLOCKS, u64::MAX);
        if !testnet.capabilities().has(Feature::Retention) {
            report.problem(
                "spec.retention",
                "only the chain `netsplit` has it, and other chains manage their own history: remove it",
            );
        }
    }
    table
}

/// Checks the name of a region. It must not contain characters that have a meaning in selectors or in a
/// matrix file.
pub(crate) fn region_name(name: &str) -> Result<(), String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
    if name.is_empty() || name.len() > MAX_NAME {
        return Err(format!("`{}` is not a region's name: write 1 to {MAX_NAME} characters", clip(name)));
    }
    match name.chars().find(|c| !allowed(*c)) {
        Some(bad) => Err(format!(
            "`{}` contains `{}`: only letters, digits, `-`, `_`, `.` and `:` are allowed",
            clip(name),
            bad.escape_debug()
        )),
        None => Ok(()),
    }
}

fn mix(report: &mut Report, load: &crate::Load, testnet: &Testnet) {
    if let Some(mix) = load.mix {
        crate::mix::check(report, mix, testnet);
    }
    match load.offers {
        Some(offers) if load.mix.is_some_and(|mix| mix.trades > 0) => {
            between(report, "spec.load.offers", offers.into(), 1, 100_000);
        }
        Some(_) => report.problem("spec.load.offers", "needs trades: add `trades` to `mix`, or remove it"),
        None => {}
    }
}

fn storage(report: &mut Report, size: &str) {
    let number = ["Mi", "Gi", "Ti"].iter().find_map(|unit| size.strip_suffix(unit));
    let valid = number
        .is_some_and(|number| number.len() <= 6 && !number.starts_with('0') && number.parse::<u32>().is_ok());
    if !valid {
        let size = clip(size);
        report.problem(
            "spec.storage",
            format!("`{size}` is not a size: write a number and a unit, as in `512Mi` or `1Gi`"),
        );
    }
}

pub(super) fn between(report: &mut Report, path: &str, value: u64, least: u64, most: u64) {
    if value < least {
        report.problem(path, format!("{value} is too small: the minimum is {least}"));
    } else if value > most {
        report.problem(path, format!("{value} is too large: the maximum is {most}"));
    }
}

fn nodes(report: &mut Report, testnet: &Testnet) {
    if testnet.nodes.is_empty() {
        report.problem("spec.nodes", "a testnet needs nodes: `[{name: validator, count: 4}]`");
        return;
    }
    let mut names: BTreeMap<&str, usize> = BTreeMap::new();
    for (n, group) in testnet.nodes.iter().enumerate() {
        let path = format!("spec.nodes[{n}].name");
        between(report, &format!("spec.nodes[{n}].count"), group.count.into(), 0, MAX_COUNT.into());
        let one = group.regions.len() == 1;
        for (k, name) in group.regions.iter().enumerate() {
            let field = if one { "region".to_owned() } else { format!("regions[{k}]") };
            if let Err(problem) = region_name(name) {
                report.problem(&format!("spec.nodes[{n}].{field}"), problem);
            }
        }
        if group.name.is_empty() || !label(report, &path, &group.name) {
            continue;
        }
        if let Some(first) = names.insert(&group.name, n) {
            report.problem(&path, format!("`{}` is the name of spec.nodes[{first}] already", group.name));
        }
        let set = testnet.name.len() + 1 + group.name.len();
        if set > MAX_SET_NAME {
            let message = format!(
                "`{}-{}` has {set} characters: at most {MAX_SET_NAME} are allowed",
                testnet.name, group.name
            );
            report.problem(&path, message);
        }
    }
    for (n, group) in testnet.nodes.iter().enumerate() {
        // If a group had the name of another group's node, a selector would be ambiguous.
        if let Some((other, ordinal)) = group.name.rsplit_once('-')
            && let Some(place) = names.get(other)
            && ordinal.parse::<u32>().is_ok_and(|ordinal| ordinal < testnet.nodes[*place].count)
        {
            let message =
                format!("`{}` is a node of group `{other}` already: choose another name", group.name);
            report.problem(&format!("spec.nodes[{n}].name"), message);
        }
    }
    let total: u64 = testnet.nodes.iter().map(|group| u64::from(group.count)).sum();
    if total > MAX_NODES {
        report.problem("spec.nodes", format!("at most {MAX_NODES} nodes in total are allowed, not {total}"));
    }
    let role = if testnet.consensus.is_pow() { Role::Miner } else { Role::Validator };
    let word = role.as_str();
    let validators = testnet.nodes.iter().filter(|group| group.role == role);
    let validators: Vec<u64> = validators.map(|group| group.count.into()).collect();
    if validators.is_empty() {
        report.problem("spec.nodes", format!("no group has `role: {word}`: no node would make blocks"));
    }
    let total: u64 = validators.iter().sum();
    if !validators.is_empty() && total == 0 {
        report.problem(
            "spec.nodes",
            format!("every group of {word}s has `count: 0`: no node would make blocks"),
        );
    }
    if let Some(most) =
        testnet.capabilities().max_validators.filter(|most| role == Role::Validator && total > *most)
    {
        report.problem("spec.nodes", format!("at most {most} validators in total are allowed, not {total}"));
    }
}

/// Returns whether the testnet has few enough nodes to list them.
pub(crate) fn is_bounded(testnet: &Testnet) -> bool {
    testnet.nodes.iter().map(|group| u64::from(group.count)).sum::<u64>() <= MAX_NODES
}
