//! How nodes get their peers: the graphs of topologies, and what is refused.

use netsplit_spec::{Document, Testnet, crd, neighbours, parse};
use proptest::prelude::*;

/// Reads a testnet with three validators `v` and some full nodes `f`. Also checks that the testnet is
/// unchanged by conversion to an object, and by being stored.
fn testnet(full: usize, fields: &str) -> Result<Testnet, String> {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\nspec: {{consensus: {{bft: {{blockTime: 1s}}}}, \
         nodes: [{{name: v, role: validator, count: 3}}, {{name: f, role: full, count: {full}}}], {fields}}}"
    );
    let documents = parse(&text, "t.yaml").map_err(|problems| problems.to_string())?;
    let [Document::Testnet(testnet)] = &documents[..] else { panic!("{text}") };
    assert_eq!(&crd::Testnet::of(testnet).unwrap().read().unwrap(), testnet);
    assert_eq!(&serde_json::from_value::<Testnet>(serde_json::json!(testnet)).unwrap(), testnet);
    Ok(testnet.clone())
}

fn graph(full: usize, topology: &str) -> Vec<Vec<usize>> {
    neighbours(&testnet(full, &format!("topology: {topology}")).unwrap())
}

/// A stopped testnet must resume with the same peers that it had before.
#[test]
fn random_graphs_are_those_of_earlier_releases() {
    let graph = graph(9, "[{regular: {degree: 3}}, {smallWorld: {nodes: [f], degree: 4, rewire: 50%}}]");
    let earlier = "[[5,9,10],[4,5,6],[4,9,10],[4,6,7,8,10,11],[1,2,3,5,7,8,11],[0,1,4,6,7,8],[1,3,5,7,9],\
                   [3,4,5,6,8,10,11],[3,4,5,7,9],[0,2,6,8,10,11],[0,2,3,7,9,11],[3,4,7,9,10]]";
    assert_eq!(serde_json::json!(graph).to_string(), earlier);
}

/// Returns the number of hops from the first node to the furthest one.
fn hops(graph: &[Vec<usize>]) -> usize {
    let mut reached = std::collections::BTreeSet::from([0]);
    let all = (1..graph.len()).find(|_| {
        reached.extend(reached.clone().into_iter().flat_map(|node| &graph[node]));
        reached.len() == graph.len()
    });
    all.unwrap()
}

#[test]
fn layers_add_up() {
    assert_eq!(graph(1, "full"), graph(1, "mesh"));
    assert_eq!(graph(0, "{star: {nodes: [v-2, v]}}"), [vec![2], vec![2], vec![0, 1]]);
    assert_eq!(
        graph(2, "{superPeers: {hubs: [v], uplinks: 2}}"),
        [vec![1, 2, 3], vec![0, 2, 3, 4], vec![0, 1, 4], vec![0, 1], vec![1, 2]]
    );
    assert_eq!(
        graph(2, "[{ring: {nodes: ['role:validator']}}, {edges: [[v-0, f]]}]"),
        [vec![1, 2, 3, 4], vec![0, 2], vec![0, 1], vec![0], vec![0]]
    );
}

#[test]
fn random_edges_shorten_paths_and_follow_the_seed() {
    assert_eq!(hops(&graph(197, "{smallWorld: {degree: 4, rewire: 0}}")), 50);
    assert!(hops(&graph(197, "{smallWorld: {degree: 4}}")) < 15);
    assert!(hops(&graph(197, "{regular: {degree: 4}}")) < 8);
    let seeded = |seed| graph(17, &format!("{{regular: {{degree: 4}}}}, seed: {seed}"));
    assert!(seeded(1) == seeded(1) && seeded(1) != seeded(2));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// A graph that is not connected would be refused.
    #[test]
    fn random_graphs_have_their_degree(degree in 2..10_usize, more in 0..30_usize, seed: u32) {
        let size = (degree + 1 + more).next_multiple_of(1 + degree % 2);
        let regular = graph(size - 3, &format!("{{regular: {{degree: {degree}}}}}, seed: {seed}"));
        prop_assert!(regular.iter().all(|others| others.len() == degree));
        let world = graph(2 + more, &format!("{{smallWorld: {{degree: 4, rewire: 100%}}}}, seed: {seed}"));
        prop_assert_eq!(world.concat().len(), 4 * world.len());
    }
}

#[test]
fn a_wrong_topology_is_one_problem_with_its_remedy() {
    for (topology, why) in [
        ("regular", "write for example `{regular: {degree: 4}}`"),
        ("{smallworld: {degree: 4}}", "did you mean `smallWorld`"),
        ("{regular: {degree: 3}}", "5 nodes cannot each have 3 neighbours"),
        ("{regular: {degree: 6}}", "needs more than 6 nodes"),
        ("{smallWorld: {degree: 3}}", "even and at least 4"),
        ("{superPeers: {hubs: [v-0], uplinks: 2}}", "write 1 to 1"),
        ("{superPeers: {hubs: []}}", "hubs: names no node"),
        ("{ring: {}, star: {}}", "write a list"),
        ("{edges: [[v-0]]}", "edges[0]: an edge has two ends"),
        ("[{ring: {}}, {edges: [[v-0, f-2]]}]", "topology[1]: unknown node `f-2`"),
        ("{mesh: {nodes: [v]}}", "no path leads from v-0 to 2 of the nodes, such as f-0"),
    ] {
        let refused = testnet(2, &format!("topology: {topology}")).unwrap_err();
        assert!(refused.contains(why) && refused.matches("t.yaml:").count() == 1, "{topology}: {refused}");
    }
}

#[test]
fn discovery_replaces_the_topology() {
    let found =
        testnet(2, "discovery: {seeds: [f], by: [dns, udp], outbound: 3, netgroupPrefix: 30}").unwrap();
    assert_eq!(found.discovery.as_ref().unwrap().seed_nodes(&found).unwrap(), [3, 4]);
    assert_eq!(neighbours(&testnet(1, "discovery: {}").unwrap()), vec![Vec::<usize>::new(); 4]);
    for (fields, problem) in [
        ("discovery: {}, topology: ring", "remove one of the two"),
        ("discovery: {}, chain: {cometbft: {}}", "only the chain `netsplit`"),
        ("discovery: {by: [gossip]}", "add `list` or `dns`"),
        ("discovery: {by: [list, gosip]}", "gossip"),
        ("discovery: {seeds: [v-7]}", "spec.discovery.seeds"),
        ("discovery: {seeds: [f]}", "at most 16"),
        ("discovery: {outbound: 1}", "spec.discovery.outbound"),
    ] {
        let said = testnet(17, fields).unwrap_err();
        assert!(said.contains(problem), "{fields}: {said}");
    }
}

#[test]
fn without_a_topology_more_than_sixteen_nodes_have_a_bounded_degree() {
    let most = |full| {
        neighbours(&testnet(full, "dandelion: on, snapshotLag: 20").unwrap())
            .iter()
            .map(Vec::len)
            .max()
            .unwrap()
    };
    assert_eq!(most(13), 15);
    assert!(most(14) <= 10 && most(200) <= 10);
}

#[test]
fn roles_that_cannot_work_are_refused() {
    let (churn, eclipse) =
        (include_str!("../../../../examples/churn.yaml"), include_str!("../../../../examples/eclipse.yaml"));
    for (example, right, wrong, problem) in [
        (churn, "join: [late]", "join: [validator-1]", "could sign twice"),
        (churn, "join: [late]", "disk: [phone], full: true", "has no consensus log"),
        (churn, "seeds: [validator]", "seeds: [phone]", "accepts no connections"),
        (
            churn,
            "discovery: {seeds: [validator], outbound: 3}",
            "topology: {superPeers: {hubs: [phone]}}",
            "relay nothing",
        ),
        (churn, "agreement: {}", "anonymity: {guessedAtMost: 5%}", "needs spies"),
        (churn, "role: light", "role: light, byzantine: spy", "cannot attack"),
        (churn, "role: full", "role: full, byzantine: equivocate", "only a validator"),
        (eclipse, "discovery: {outbound: 3}", "", "add `discovery: {}`"),
        (eclipse, "victim: victim-0", "victim: sybil-0", "name one honest"),
        (eclipse, "victim: victim-0,", "", "victim: is missing"),
        (eclipse, "byzantine: sybil", "byzantine: sibyl", "sybil"),
    ] {
        let problems = parse(&example.replace(right, wrong), "t.yaml").unwrap_err().to_string();
        assert!(problems.contains(problem), "{wrong}: {problems}");
    }
}
