//! Starts, runs and stops a light node, which verifies only headers.

use std::sync::Arc;

use netsplit_node_api::{LightService, Others};
use netsplit_node_runtime::feed::Feed;
use netsplit_node_runtime::setup::Setup;
use netsplit_node_sync::Client;
use netsplit_node_sync::light::{self, Follower, KEPT_HEADERS, Light};

use crate::services::Services;

pub(crate) async fn run(setup: &Setup) -> anyhow::Result<()> {
    let feed = Feed::keeping(KEPT_HEADERS, 0);
    let (mut services, listeners, inbound) = Services::start(setup, feed.head()).await?;
    let about = services.about.clone();
    let client = Client::new(about.net.clone(), services.metrics.clone());
    let light = Arc::new(Light::new(feed, client.clone()));
    let follower = Follower::open(setup, light.clone(), about.clock.clone(), services.metrics.clone())?;
    services.tasks.spawn("reading frames", light::read(inbound, services.gossip.clone(), client));
    services.tasks.spawn("following headers", follower.run());
    let service = LightService::new(light.clone(), about, setup.stop.clone());
    services.serve(listeners, service, Others::default(), light).await;
    let ended = services.watch().await;
    services.stop().await;
    ended
}
