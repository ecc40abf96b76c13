//! Checks that the ports at which a Chain declares metrics can be scraped.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use netsplit_chain_api::{ClientError, Inspector, Launch as _, Network};
use netsplit_declared::Declared;
use netsplit_plan::TestnetPlan;
use tokio::time::{Instant, sleep};

/// A sidecar may open its metrics port later than the node makes its first blocks.
const PATIENCE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(250);

/// A port that some nodes do not serve.
pub(super) struct Unserved {
    pub message: String,
    /// A Chain may rightly serve a port only on some nodes, such as its validators.
    pub is_served_elsewhere: bool,
}

pub(super) async fn unserved(chain: &Declared, plan: &TestnetPlan, network: &Network) -> Vec<Unserved> {
    let mut nodes_by_port: BTreeMap<(String, Option<String>), Vec<usize>> = BTreeMap::new();
    for node in &plan.nodes {
        let Some(declaration) = plan.declaration_of(node) else { continue };
        let ports = chain.ports(node.index);
        let field = if declaration.ports.metrics.is_some() { "ports.metrics" } else { "metricsPath" };
        let usual = ports.metrics_path.map(|_| (field.to_owned(), None));
        let named = ports.named.into_iter().filter(|port| port.metrics_path.is_some());
        let named = named.map(|port| (format!("ports.named.{}", port.name), Some(port.name)));
        for (field, name) in named.chain(usual) {
            nodes_by_port.entry((declaration.place_of(&field), name)).or_default().push(node.index);
        }
    }
    let inspector = chain.inspector_with(network, None);
    let deadline = Instant::now() + PATIENCE;
    let mut unserved = Vec::new();
    for ((place, port), nodes) in nodes_by_port {
        let scrapes = nodes.iter().map(|node| scrape(&*inspector, *node, port.as_deref(), deadline));
        let answers = join_all(scrapes).await;
        unserved.extend(answers.iter().find_map(|answer| answer.as_ref().err()).map(|error| Unserved {
            message: format!(
                "{place}: {}; check the port and the path, and that the process listens on `node.bind`",
                error.with_causes()
            ),
            is_served_elsewhere: answers.iter().any(Result::is_ok),
        }));
    }
    unserved
}

async fn scrape(
    inspector: &dyn Inspector,
    node: usize,
    port: Option<&str>,
    deadline: Instant,
) -> Result<(), ClientError> {
    loop {
        match inspector.scrape(node, port).await {
            Err(_) if Instant::now() < deadline => sleep(POLL).await,
            answer => return answer.map(drop),
        }
    }
}
