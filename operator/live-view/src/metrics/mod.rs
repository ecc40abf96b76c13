//! The metrics of a testnet as a whole. They are rebuilt for each scrape, so no series outlives its fault,
//! link or experiment.

mod disks;
mod links;
mod load;
mod testnet;

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use netsplit_engine::{Session, links::LinksNow};
use netsplit_metrics::{MetricFamily, Registry};
use tokio::{sync::Semaphore, time::timeout};

pub use self::links::LinkDetail;
use crate::read;

/// How long a scrape waits for the links, which are locked while a fault is being applied. After this time,
/// the scrape omits them.
const LINKS_WITHIN: Duration = Duration::from_millis(500);

/// Ensures that one scrape is computed at a time, because each needs memory and time for `N * N` links.
static TURN: Semaphore = Semaphore::const_new(1);

/// Collects all metrics of the testnet, and adds `labels` to every series.
pub async fn gather(
    session: &Arc<Session>,
    detail: LinkDetail,
    labels: Vec<(&'static str, String)>,
) -> Result<Vec<MetricFamily>> {
    let turn = TURN.acquire().await?;
    let mut all = Registry::default();
    let links = timeout(LINKS_WITHIN, session.faults.links_now()).await.ok();
    testnet::nodes(&mut all, &session.plan.nodes, &read::nodes(session).await, &read::views(session))?;
    testnet::chain(&mut all, &read::chain_view(session), session.plan.block_time)?;
    testnet::faults(&mut all, &read::active_faults(session))?;
    if session.spec.interpose.disk {
        let nodes = session.state().await.nodes;
        let evidence = nodes.iter().filter_map(|node| Some((&node.name, node.runs.interposed.as_ref()?)));
        disks::register(&mut all, evidence)?;
    }
    testnet::experiment(&mut all, session.last_run().as_ref())?;
    load::register(&mut all, &session.load.newest_report().unwrap_or_default())?;
    let session = Arc::clone(session);
    // Keep this work off the threads that drive an experiment.
    let work = move || {
        let _turn = turn;
        links::register(&mut all, &session.plan.nodes, links.iter().flat_map(LinksNow::each), detail)?;
        let labels: Vec<_> = labels.iter().map(|(name, value)| (*name, value.as_str())).collect();
        Ok(all.gather(&labels))
    };
    tokio::task::spawn_blocking(work).await?
}

/// Encodes metrics in the Prometheus text format. The result may be several megabytes long.
pub async fn text(families: Vec<MetricFamily>) -> Result<String> {
    Ok(tokio::task::spawn_blocking(|| netsplit_metrics::text(families)).await??)
}

#[cfg(test)]
mod tests {
    use netsplit_load::LoadReport;
    use netsplit_observe::ChainView;
    use netsplit_testkit::assert_generated;

    use super::*;

    #[test]
    fn the_generated_docs_list_every_metric() {
        let (mut whole, mut of_links) = (Registry::default(), Registry::default());
        testnet::nodes(&mut whole, &[], &[], &[]).unwrap();
        testnet::chain(&mut whole, &ChainView::default(), Duration::ZERO).unwrap();
        testnet::faults(&mut whole, &[]).unwrap();
        disks::register(&mut whole, []).unwrap();
        testnet::experiment(&mut whole, None).unwrap();
        load::register(&mut whole, &LoadReport::default()).unwrap();
        links::register(&mut of_links, &[], std::iter::empty(), LinkDetail::All).unwrap();
        assert_generated("docs/reference/metrics.md", "testnet", &whole.reference());
        assert_generated("docs/reference/metrics.md", "links", &of_links.reference());
    }
}
