//! Tests light nodes and snapshots in the presence of a full node that lies.

use crate::support::{Network, Node, key, until};
use netsplit_config::{Attack, Role};
use netsplit_proto::node::GetAccountRequest;

/// Starts a validator and a lying node, and configures a third node whose only peer is the liar.
async fn beside_a_liar(block_time_ms: u64) -> Network {
    let mut network = Network::new(1, 2, 4000, block_time_ms);
    network.nodes[1].configure(|config| {
        config.byzantine = Some(Attack::Lie);
    });
    network.nodes[2].configure(|config| config.peer.peers[0].key = key("unknown", 0).public());
    network.nodes[..2].iter_mut().for_each(Node::start);
    until("the attack", || network.nodes[1].log().contains("attacks its testnet")).await;
    network
}

fn restart_with_an_honest_peer(node: &mut Node) {
    node.kill();
    node.configure(|config| config.peer.peers[0].key = key("node", 0).public());
    node.start();
}

async fn refuses(node: &Node, what: &str) {
    until(what, || node.log().lines().any(|line| line.contains("forged proof") && line.contains(what))).await;
}

#[tokio::test]
async fn a_node_whose_blocks_are_pruned_goes_on_from_a_snapshot() {
    let mut network = Network::new(1, 1, 4000, 20);
    for node in &network.nodes {
        node.configure(|config| config.retention.blocks = 40);
    }
    network.start_all();
    let payee = key("payee", 0).public();
    let transfer = network.transfer(0, &payee, 0, 7);
    let [validator, late] = &mut network.nodes[..] else { unreachable!() };
    late.reach(3).await;
    late.kill();
    validator.submit(&[transfer]).await;
    let height = validator.reach(validator.status().await.final_height + 60).await.final_height;

    late.start();
    let status = late.reach(height + 10).await;
    assert!(status.joined_height >= height, "{status:?}");
    assert_eq!(late.account(&payee).await.balance, 7);
    late.kill();
    late.start();
    late.reach(status.final_height + 10).await;
}

mod extended {
    use super::*;

    #[tokio::test]
    async fn a_light_node_takes_no_forged_account_or_header_and_proves_a_transfer() {
        let mut network = beside_a_liar(100).await;
        let payee = key("payee", 0).public();
        let transfer = network.transfer(0, &payee, 0, 7);
        let light = &mut network.nodes[2];
        light.configure(|config| config.roles = vec![Role::Light]);
        light.start();
        light.reach(1).await;
        let forged = light.client().await.get_account(GetAccountRequest { address: payee.to_string() }).await;
        assert_eq!(forged.expect_err("the liar's balance").code(), tonic::Code::Unavailable);
        light.kill();
        light.start();
        refuses(light, "header").await;

        restart_with_an_honest_peer(light);
        let light = &network.nodes[2];
        until("the honest peer", || {
            light.log().lines().any(|line| line.contains("peer is up") && line.contains("node-0"))
        })
        .await;
        light.submit(&[transfer]).await;
        let mut height = network.nodes[0].status().await.final_height;
        while network.nodes[0].account(&payee).await.balance == 0 {
            height = light.reach(height + 1).await.final_height;
            assert!(height < 600, "the transfer is never final");
        }
        light.reach(network.nodes[0].status().await.final_height + 1).await;
        assert_eq!(light.account(&payee).await.balance, 7);
        assert!(!light.folder.join("data/db").exists());
    }
}
