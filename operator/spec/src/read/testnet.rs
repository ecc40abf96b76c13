//! Reads a `Testnet`'s spec.

use super::tables::Tables;
use super::{
    Fields, choice, consensus, count, discovery, fields, links, list, number, pods, rate, switch, text,
    topology, unit,
};
use crate::attack::{Attack, Conduct};
use crate::check::testnet::{MAX_GROUPS, MAX_REGIONS};
use crate::pods::PodFields;
use crate::report::Report;
use crate::testnet::{Chain, IpFamily, Load, Mix, NodeGroup, Retention, Role, Testnet};
use crate::tree::{Node, Value};
use crate::units::parse_share;

pub(crate) const FIELDS: &[&str] = &[
    "chain",
    "consensus",
    "nodes",
    "topology",
    "discovery",
    "dandelion",
    "ipFamily",
    "links",
    "load",
    "seed",
    "retention",
    "snapshotLag",
    "files",
    "faults",
    "storage",
];

/// A testnet with valid values in place of unreadable ones, so that the rest can still be checked.
pub(crate) struct Draft {
    pub testnet: Testnet,
    /// Whether all nodes were read, so that their names can be looked up.
    pub nodes_known: bool,
}

/// `spec` is `None` if it is missing, which was reported.
pub(crate) fn read(
    report: &mut Report,
    spec: Option<&Node>,
    name: String,
    tables: Option<&Tables<'_>>,
) -> Draft {
    let mut draft = Draft {
        testnet: Testnet {
            name,
            seed: None,
            chain: Chain::default(),
            consensus: consensus::placeholder(),
            nodes: Vec::new(),
            topology: None,
            dandelion: false,
            snapshot_lag: None,
            files: None,
            discovery: None,
            ip_family: None,
            links: None,
            load: None,
            retention: None,
            faults: true,
            storage: None,
            pods: Box::default(),
            origin: crate::Origin::default(),
        },
        nodes_known: false,
    };
    let known: Vec<&str> = FIELDS.iter().copied().chain(PodFields::NAMES).collect();
    let Some(spec) = spec.and_then(|spec| fields(report, spec, "spec", &known)) else {
        return draft;
    };
    let testnet = &mut draft.testnet;
    if let Some(node) = spec.get("chain") {
        testnet.chain = read_chain(report, node, &spec.path("chain")).unwrap_or_default();
    }
    if let Some(node) = spec.need(report, "consensus", "consensus: {bft: {blockTime: 500ms}}") {
        testnet.consensus = consensus::read(report, node).unwrap_or(testnet.consensus);
    }
    if let Some(node) = spec.need(report, "nodes", "nodes: [{name: validator, role: validator, count: 4}]") {
        draft.nodes_known = read_nodes(report, node, &mut testnet.nodes);
    }
    testnet.topology = spec.get("topology").and_then(|node| topology::read(report, node));
    testnet.dandelion =
        spec.get("dandelion").and_then(|node| switch(report, node, "spec.dandelion")).unwrap_or(false);
    testnet.snapshot_lag = spec.get("snapshotLag").and_then(|node| number(report, node, "spec.snapshotLag"));
    testnet.files = spec.get("files").and_then(|node| super::sharing::limits(report, node));
    testnet.discovery = spec.get("discovery").and_then(|node| discovery::read(report, node));
    testnet.ip_family = spec.get("ipFamily").and_then(|node| {
        let choices = IpFamily::ALL.map(|family| (family.as_str(), family));
        choice(report, node, &spec.path("ipFamily"), "family of addresses", &choices)
    });
    testnet.links = spec.get("links").and_then(|node| links::read_base(report, node, tables));
    testnet.load = spec.get("load").and_then(|node| read_load(report, node));
    testnet.seed = spec.get("seed").and_then(|node| number(report, node, &spec.path("seed")));
    testnet.retention = spec.get("retention").and_then(|node| {
        let retention = fields(report, node, "spec.retention", &["blocks"])?;
        let blocks = retention.need(report, "blocks", "blocks: 10000")?;
        Some(Retention { blocks: number(report, blocks, "spec.retention.blocks")? })
    });
    if let Some(node) = spec.get("faults") {
        testnet.faults = switch(report, node, &spec.path("faults")).unwrap_or(true);
    }
    testnet.storage = spec
        .get("storage")
        .and_then(|node| text(report, node, &spec.path("storage"), "a size such as `1Gi`"));
    *testnet.pods = pods::read(report, &spec);
    draft
}

/// `netsplit`, or a map with another chain and its options. No chain has options yet.
fn read_chain(report: &mut Report, node: &Node, path: &str) -> Option<Chain> {
    if let Value::Scalar { .. } = node.value {
        let chain = choice(report, node, path, "chain", &Chain::ALL.map(|chain| (chain.as_str(), chain)))?;
        if chain != Chain::default() {
            let message = format!("`{0}` takes options: write `{{{0}: {{}}}}`", chain.as_str());
            report.at(Some(node.line), path, message);
        }
        return Some(chain);
    }
    let cometbft = Chain::Cometbft {};
    let named = fields(report, node, path, &[cometbft.as_str()])?;
    let options = named.need(report, cometbft.as_str(), "chain: {cometbft: {}}")?;
    if !matches!(&options.value, Value::Map(entries) if entries.is_empty()) {
        let path = named.path(cometbft.as_str());
        report.at(Some(options.line), &path, "has no options yet: write `{cometbft: {}}`");
    }
    Some(cometbft)
}

/// Whether every group was read in full.
fn read_nodes(report: &mut Report, node: &Node, groups: &mut Vec<NodeGroup>) -> bool {
    let Some(items) = list(report, node, "spec.nodes", "node groups", MAX_GROUPS) else {
        return false;
    };
    let own = [
        "name",
        "role",
        "count",
        "region",
        "regions",
        "byzantine",
        "identities",
        "victim",
        "stake",
        "hashRate",
    ];
    let known: Vec<&str> = own.into_iter().chain(PodFields::NAMES).collect();
    let mut whole = true;
    for (path, item) in items {
        let Some(group) = fields(report, item, &path, &known) else {
            whole = false;
            groups.push(NodeGroup {
                name: String::new(),
                role: Role::Validator,
                count: 1,
                regions: Vec::new(),
                conduct: Conduct::default(),
                stake: None,
                hash_rate: None,
                pods: PodFields::default(),
            });
            continue;
        };
        let name = group
            .need(report, "name", "name: validator")
            .and_then(|node| text(report, node, &group.path("name"), "a name"));
        let roles = Role::ALL.map(|role| (role.as_str(), role));
        let role = group
            .need(report, "role", "role: validator")
            .and_then(|node| choice(report, node, &group.path("role"), "role", &roles));
        let size = group.get("count").map_or(Some(1), |node| count(report, node, &group.path("count")));
        let regions = read_regions(report, &group);
        whole &= name.is_some() && size.is_some() && regions.is_some();
        groups.push(NodeGroup {
            name: name.unwrap_or_default(),
            role: role.unwrap_or(Role::Validator),
            count: size.unwrap_or(1),
            regions: regions.unwrap_or_default(),
            conduct: read_conduct(report, &group),
            stake: group.get("stake").and_then(|node| count(report, node, &group.path("stake"))),
            hash_rate: group.get("hashRate").and_then(|node| {
                unit(report, node, &group.path("hashRate"), "a share such as `30%`", parse_share)
            }),
            pods: pods::read(report, &group),
        });
    }
    whole
}

fn read_conduct(report: &mut Report, group: &Fields<'_>) -> Conduct {
    let attacks = Attack::ALL.map(|attack| (attack.as_str(), attack));
    Conduct {
        byzantine: group
            .get("byzantine")
            .and_then(|node| choice(report, node, &group.path("byzantine"), "attack", &attacks)),
        identities: group.get("identities").and_then(|node| count(report, node, &group.path("identities"))),
        victim: group
            .get("victim")
            .and_then(|node| text(report, node, &group.path("victim"), "a node's name")),
    }
}

/// Reads `region: a` as `regions: [a]`.
fn read_regions(report: &mut Report, group: &Fields<'_>) -> Option<Vec<String>> {
    match (group.get("region"), group.get("regions")) {
        (None, None) => Some(Vec::new()),
        (Some(node), None) => Some(vec![text(report, node, &group.path("region"), "a region's name")?]),
        (None, Some(node)) => {
            let items = list(report, node, &group.path("regions"), "regions", MAX_REGIONS)?;
            if items.is_empty() {
                report.problem(&group.path("regions"), "names no region");
            }
            let names: Vec<_> =
                items.into_iter().map(|(path, item)| text(report, item, &path, "a region's name")).collect();
            names.into_iter().collect()
        }
        (Some(_), Some(_)) => {
            let message = "conflicts with `region`, which places all nodes in one region: remove one of them";
            report.problem(&group.path("regions"), message);
            None
        }
    }
}

fn read_load(report: &mut Report, node: &Node) -> Option<Load> {
    let load = fields(report, node, "spec.load", &["transfersPerSecond", "accounts", "mix", "offers"])?;
    let mix = load.get("mix");
    let given = if mix.is_some() {
        load.get("transfersPerSecond")
    } else {
        load.need(report, "transfersPerSecond", "transfersPerSecond: 100")
    };
    let transfers_per_second = given.and_then(|node| rate(report, node, &load.path("transfersPerSecond")));
    let accounts = load
        .get("accounts")
        .map_or(Some(Load::DEFAULT_ACCOUNTS), |node| count(report, node, &load.path("accounts")));
    Some(Load {
        transfers_per_second: transfers_per_second.unwrap_or(Load::RATE_OF_A_MIX),
        mix: mix.and_then(|node| read_mix(report, node)),
        offers: load.get("offers").and_then(|node| count(report, node, &load.path("offers"))),
        accounts: accounts.unwrap_or(Load::DEFAULT_ACCOUNTS),
    })
}

fn read_mix(report: &mut Report, node: &Node) -> Option<Mix> {
    let mix = fields(report, node, "spec.load.mix", &Mix::KINDS)?;
    let [transfers, calls, trades] =
        Mix::KINDS.map(|kind| mix.get(kind).map_or(Some(0), |node| count(report, node, &mix.path(kind))));
    Some(Mix { transfers: transfers?, calls: calls?, trades: trades? })
}
