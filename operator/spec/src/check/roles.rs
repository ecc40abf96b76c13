//! Checks light and Byzantine nodes, and other features that only the built-in chain has.

use super::NodeTable;
use super::testnet::between;
use crate::attack::{Attack, Conduct};
use crate::capabilities::Feature;
use crate::report::Report;
use crate::testnet::{NodeGroup, Role, Testnet};

const MAX_IDENTITIES: u64 = 100;
/// The minimum `snapshotLag`. A snapshot is already a few blocks old when it arrives.
const MIN_SNAPSHOT_LAG: u64 = 20;

pub(super) fn check(report: &mut Report, testnet: &Testnet, table: &NodeTable) {
    crate::unsupported::check_roles(report, testnet);
    let mut built_in = vec![
        ("dandelion".to_owned(), testnet.dandelion),
        ("snapshotLag".to_owned(), testnet.snapshot_lag.is_some()),
        ("rules".to_owned(), testnet.rules.is_some()),
        ("files".to_owned(), testnet.files.is_some()),
    ];
    for (n, group) in testnet.nodes.iter().enumerate() {
        built_in.push((format!("nodes[{n}].role"), group.role == Role::Light));
        built_in.push((format!("nodes[{n}].byzantine"), group.conduct.byzantine.is_some()));
        conduct(report, &format!("spec.nodes[{n}]"), group, testnet, table);
    }
    let has_them = testnet.capabilities().has(Feature::PeerProtocol);
    for (field, _) in built_in.iter().filter(|(_, is_used)| *is_used && !has_them) {
        report.problem(&format!("spec.{field}"), "only the chain `netsplit` has this");
    }
    if let Some(rules) = testnet.rules {
        between(
            report,
            "spec.rules",
            rules.into(),
            Testnet::FIRST_RULES.into(),
            Testnet::NEWEST_RULES.into(),
        );
    }
    if let Some(lag) = testnet.snapshot_lag {
        between(report, "spec.snapshotLag", lag, MIN_SNAPSHOT_LAG, u64::MAX);
    }
    for (name, bits) in
        testnet.files.iter().flat_map(|limits| [("upload", limits.upload), ("download", limits.download)])
    {
        if bits.is_some_and(|bits| !(100_000..=100_000_000_000).contains(&bits)) {
            report.problem(&format!("spec.files.{name}"), "must be 100kbit to 100gbit");
        }
    }
    let mut full =
        testnet.nodes.iter().filter(|group| group.count > 0 && group.role != Role::Light).peekable();
    if full.peek().is_some() && full.all(|group| group.conduct.byzantine.is_some()) {
        report.problem(
            "spec.nodes",
            "all validators and full nodes are Byzantine: add an honest one, because only those are judged",
        );
    }
}

fn conduct(report: &mut Report, path: &str, group: &NodeGroup, testnet: &Testnet, table: &NodeTable) {
    let Conduct { byzantine, identities, victim } = &group.conduct;
    let poses = matches!(byzantine, Some(Attack::Sybil | Attack::Eclipse));
    let eclipses = *byzantine == Some(Attack::Eclipse);
    let mut refuse = |is_wrong: bool, field: &str, why: &str| {
        if is_wrong {
            report.problem(&format!("{path}.{field}"), why);
        }
    };
    refuse(
        byzantine.is_some() && group.role == Role::Light,
        "byzantine",
        "a light node cannot attack: write `role: full`",
    );
    refuse(
        *byzantine == Some(Attack::Equivocate) && group.role == Role::Full,
        "byzantine",
        "only a validator can sign twice: write `role: validator`",
    );
    refuse(
        poses && testnet.discovery.is_none(),
        "byzantine",
        "nodes with a topology accept no further identities: add `discovery: {}` to the testnet",
    );
    refuse(
        identities.is_some() && !poses,
        "identities",
        "only `byzantine: sybil` and `eclipse` have identities: remove it",
    );
    refuse(victim.is_some() && !eclipses, "victim", "only `byzantine: eclipse` has a victim: remove it");
    refuse(victim.is_none() && eclipses, "victim", "is missing: write for example `victim: full-0`");
    if let Some(victim) = victim {
        let fits = table
            .node(victim)
            .is_some_and(|node| table.attack(node).is_none() && table.role(node) != Role::Light);
        let why = table.find(victim).err();
        refuse(
            !fits,
            "victim",
            why.as_deref().unwrap_or("name one honest validator or full node, such as `full-0`"),
        );
    }
    if let Some(count) = identities {
        between(report, &format!("{path}.identities"), (*count).into(), 1, MAX_IDENTITIES);
    }
}
