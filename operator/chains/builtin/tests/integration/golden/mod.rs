//! The plans of the artifact tests.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::Duration;

use netsplit_chain_api::{NodeArtifacts, NodeHost};
use netsplit_plan::TestnetPlan;
use netsplit_spec::{
    Chain, Consensus, Load, NodeGroup, Origin, PodFields, Role, Testnet, Timeouts, Topology,
};

pub fn testnet(chain: Chain, validators: u32, full: u32, topology: Topology) -> Testnet {
    let group = |name: &str, role, count| NodeGroup {
        name: name.to_owned(),
        role,
        count,
        regions: Vec::new(),
        pods: PodFields::default(),
        conduct: netsplit_spec::Conduct::default(),
        stake: None,
        hash_rate: None,
        chain: None,
        software: netsplit_spec::Software::default(),
    };
    Testnet {
        name: "golden".to_owned(),
        seed: Some(7),
        chain,
        declaration: None,
        group_declarations: Vec::new(),
        consensus: Consensus::Bft {
            block_time: Duration::from_millis(500),
            timeouts: Timeouts { propose: Some(Duration::from_millis(1500)), ..Timeouts::default() },
        },
        nodes: [group("validator", Role::Validator, validators), group("full", Role::Full, full)]
            .into_iter()
            .filter(|group| group.count > 0)
            .collect(),
        topology: Some(topology),
        discovery: None,
        ip_family: None,
        links: None,
        load_script: None,
        background: Vec::new(),
        secrets: Vec::new(),
        folder: None,
        in_images: false,
        load: Some(Load { transfers_per_second: 100, accounts: 3, mix: None, offers: None }),
        retention: None,
        faults: true,
        storage: None,
        pods: Box::default(),
        origin: Origin::default(),
        dandelion: false,
        snapshot_lag: None,
        interpose: netsplit_spec::Interpose::default(),
        rules: None,
        files: None,
    }
}

pub fn hosts(plan: &TestnetPlan) -> Vec<NodeHost> {
    (1..=plan.nodes.len())
        .map(|n| NodeHost::local(IpAddr::V4(Ipv4Addr::new(10, 77, 0, n as u8)), ".".into()))
        .collect()
}

pub fn text<'a>(node: &'a NodeArtifacts, path: &str) -> &'a str {
    let file = node.files.iter().find(|file| file.path == Path::new(path)).unwrap();
    std::str::from_utf8(&file.bytes).unwrap()
}
