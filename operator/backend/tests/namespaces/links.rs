//! Scenarios in which the packets of real nodes cross shaped links.

use std::{ops::Range, time::Duration};

use netsplit_backend::{Backend, LinkEvidence, LinkRequest, LinkState, LinksRequest, Parts as _, Share};
use netsplit_backend_local::LocalBackend;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use crate::lab::{Lab, artifacts, config, until};

const LONG: Duration = Duration::from_secs(15);
/// The longest delay that a loaded machine may add to a packet.
pub(crate) const SLACK_MS: i32 = 30;

/// The expected median deviation of probes from their median latency, in microseconds. With 33 probes, its
/// error is usually less than a tenth of the jitter.
pub(crate) const JITTER_OF_10_MS: Range<i64> = 2_000..8_000;
pub(crate) const NO_JITTER: Range<i64> = 0..800;

pub(crate) fn link(from: usize, to: usize, latency_ms: u64) -> LinkRequest {
    let state = LinkState { latency: Duration::from_millis(latency_ms), ..LinkState::default() };
    LinkRequest { from: format!("n{from}"), to: format!("n{to}"), number: (from * 100 + to) as u32, state }
}

pub(crate) fn faulted(links: Vec<LinkRequest>) -> LinksRequest {
    LinksRequest { seed: 7, faulted: links, lease: LONG, ..LinksRequest::default() }
}

impl Lab {
    /// Returns how many milliseconds a TCP connection to another node's peer port takes.
    pub(crate) async fn connect_ms(&self, from: usize, to: usize) -> i32 {
        self.run(from, &["connect", &self.port(to, 26600)]).await.unwrap()
    }

    pub(crate) async fn takes(&self, from: usize, to: usize, ms: i32) -> bool {
        (ms..ms + SLACK_MS).contains(&self.connect_ms(from, to).await)
    }

    async fn link(&self, from: usize, to: usize) -> Option<LinkEvidence> {
        let all = self.backend.links().await.unwrap();
        let is_restart = |fault: &String| fault.starts_with("the link agent was restarted (1)");
        assert!(all.faults.iter().all(is_restart), "{:?}", all.faults);
        all.links.into_iter().find(|link| link.from == self.name(from) && link.to == self.name(to))
    }

    /// Waits until the probes measure the latency, with a tolerance for other tests on the machine.
    async fn until_measured(&self, from: usize, to: usize, ms: i64) {
        until("the probes measure the link", async || {
            self.backend.renew().await.unwrap();
            let measured = self.link(from, to).await.filter(|link| link.samples >= 25);
            measured.and_then(|link| link.latency_us).is_some_and(|us| (us - ms * 1_000).abs() < 3_000)
        })
        .await;
    }
}

/// A connection needs one packet each way.
pub(crate) async fn links_have_the_configured_latency_each_way() {
    let lab = Lab::new(3).await;
    assert!(lab.connect_ms(0, 1).await < SLACK_MS);
    lab.backend.set_links(faulted(vec![link(0, 1, 60), link(1, 0, 20), link(0, 2, 40)])).await.unwrap();
    until("both ways count", async || lab.takes(0, 1, 80).await && lab.takes(1, 0, 80).await).await;
    until("one way counts", async || lab.takes(0, 2, 40).await && lab.takes(2, 0, 40).await).await;
    assert!(lab.connect_ms(1, 2).await < SLACK_MS, "a link that was not configured");
    for (from, to, ms) in [(0, 1, 60), (1, 0, 20), (0, 2, 40)] {
        lab.until_measured(from, to, ms).await;
    }
    let counted = lab.link(0, 1).await.unwrap().counters;
    assert!(counted.packets > 0 && counted.lost == 0, "{counted:?}");
    lab.backend.set_links(faulted(vec![link(0, 1, 90)])).await.unwrap();
    until("the change holds", async || lab.takes(0, 1, 90).await).await;
    assert_eq!(lab.link(1, 0).await, None, "a link that is not shaped is not measured");
    lab.backend.set_links(LinksRequest::default()).await.unwrap();
    until("nothing is slow", async || lab.connect_ms(0, 1).await < SLACK_MS).await;
    lab.backend.stop().await.unwrap();
}

/// The median deviation is half of the jitter; the agent must not subtract the configured value.
pub(crate) async fn jitter_is_measured_as_the_spread_of_probes() {
    let lab = Lab::new(3).await;
    let mut deviating = link(0, 1, 40);
    deviating.state.jitter = Duration::from_millis(10);
    lab.backend.set_links(faulted(vec![deviating, link(0, 2, 40)])).await.unwrap();
    for (to, expected_us) in [(1, JITTER_OF_10_MS), (2, NO_JITTER)] {
        lab.until_measured(0, to, 40).await;
        let spread = lab.link(0, to).await.unwrap().spread_us.unwrap();
        assert!(expected_us.contains(&spread), "{spread} us from n0 to n{to}");
    }
    lab.backend.stop().await.unwrap();
}

/// The links are configured before any node exists.
pub(crate) async fn latency_applies_from_the_first_packet() {
    let directory = tempfile::tempdir().unwrap();
    let backend = LocalBackend::launch(config(directory.path().to_path_buf())).await.unwrap();
    let names = ["n0", "n1"].map(str::to_owned);
    let places = backend.places(&names).unwrap();
    backend.set_links(LinksRequest { base: [link(0, 1, 80)].into(), ..faulted(Vec::new()) }).await.unwrap();
    backend.start(names.iter().map(|name| artifacts(name, &["node"])).collect()).await.unwrap();
    let lab = Lab { backend, places, directory: Some(directory) };
    until("the node listens", async || {
        let took = lab.connect_ms(0, 1).await;
        assert!(took >= 80, "a connection took {took} ms");
        took < 255
    })
    .await;
    lab.until_measured(0, 1, 80).await;
    lab.backend.stop().await.unwrap();
}

pub(crate) async fn lost_packets_are_counted_and_measured() {
    let lab = Lab::new(2).await;
    let half = LinkState { loss: Share::millionths(500_000), ..LinkState::default() };
    let lossy = LinkRequest { state: half, ..link(0, 1, 0) };
    lab.backend.set_links(faulted(vec![lossy])).await.unwrap();
    until("the probes measure the loss", async || {
        lab.backend.renew().await.unwrap();
        let measured = lab.link(0, 1).await.unwrap();
        let share = measured.received as f64 / measured.sent.max(1) as f64;
        measured.sent >= 60 && (0.25..0.75).contains(&share)
    })
    .await;
    lab.backend.stop().await.unwrap();
}

/// Half of the probes are duplicated on the first link, reordered on the second, and corrupted (and therefore
/// lost) on the third.
pub(crate) async fn shares_of_packets_are_measured() {
    let lab = Lab::new(4).await;
    let half = Share::millionths(500_000);
    let slow = LinkState { latency: Duration::from_millis(40), ..LinkState::default() };
    let to = |to, state| LinkRequest { state, ..link(0, to, 0) };
    let links = vec![
        to(1, LinkState { duplicate: half, ..slow }),
        to(2, LinkState { reorder: half, ..slow }),
        to(3, LinkState { corrupt: half, ..slow }),
    ];
    lab.backend.set_links(faulted(links)).await.unwrap();
    let expected = [(1, [0.0, 0.5, 0.0]), (2, [0.0, 0.0, 0.5]), (3, [0.5, 0.0, 0.0])];
    until("the probes measure the shares", async || {
        lab.backend.renew().await.unwrap();
        for (node, expected) in expected {
            let seen = lab.link(0, node).await.unwrap();
            let lost = seen.sent.saturating_sub(seen.received);
            let counts =
                [(lost, seen.sent), (seen.duplicated, seen.received), (seen.reordered, seen.received)];
            let shares = counts.map(|(count, of)| count as f64 / of.max(1) as f64);
            let is_near = |(found, expected): (f64, f64)| (found - expected).abs() < 0.25;
            if seen.sent < 60 || !shares.into_iter().zip(expected).all(is_near) {
                return false;
            }
        }
        true
    })
    .await;
    for node in [1, 2, 3] {
        lab.until_measured(0, node, 40).await;
    }
    lab.backend.stop().await.unwrap();
}

/// The rates range from that of a modem to the highest that a thread can measure.
pub(crate) async fn rates_are_measured() {
    let lab = Lab::new(4).await;
    let rates = [(1, 64_000), (2, 2_000_000), (3, 100_000_000)];
    let links = rates.map(|(to, rate)| {
        let base = link(0, to, 10);
        LinkRequest { state: LinkState { rate: Some(rate), ..base.state }, ..base }
    });
    lab.backend.set_links(faulted(links.to_vec())).await.unwrap();
    until("trains of probes measure the rates", async || {
        lab.backend.renew().await.unwrap();
        for (to, rate) in rates {
            let measured = lab.link(0, to).await.unwrap().rate.unwrap_or_default();
            if measured.abs_diff(rate) > rate / 5 {
                return false;
            }
        }
        true
    })
    .await;
    lab.backend.stop().await.unwrap();
}

/// Without renewal faulted links return to their base, and stay there.
pub(crate) async fn faulted_links_expire_with_their_lease() {
    let lab = Lab::new(2).await;
    let lease = Duration::from_secs(1);
    let request = LinksRequest { base: [link(0, 1, 40)].into(), lease, ..faulted(vec![link(0, 1, 120)]) };
    lab.backend.set_links(request).await.unwrap();
    for _ in 0..5 {
        assert!(lab.connect_ms(0, 1).await >= 120, "it expired although it was renewed");
        lab.backend.renew().await.unwrap();
    }
    until("the lease ends", async || lab.backend.links().await.unwrap().lease_ended).await;
    until("the base holds", async || lab.takes(0, 1, 40).await).await;
    lab.backend.renew().await.unwrap_err();
    assert!((40..120).contains(&lab.connect_ms(0, 1).await), "an expired fault was renewed");
    lab.until_base_measured().await;
    lab.backend.stop().await.unwrap();
}

impl Lab {
    async fn until_base_measured(&self) {
        until("the base is measured", async || {
            let measured = self.link(0, 1).await.filter(|link| link.samples >= 25);
            measured.and_then(|link| link.latency_us).is_some_and(|us| (us - 40_000).abs() < 3_000)
        })
        .await;
    }
}

pub(crate) async fn a_restarted_agent_gets_the_links_again() {
    let lab = Lab::new(2).await;
    let request = LinksRequest { base: [link(1, 0, 30)].into(), ..faulted(vec![link(0, 1, 60)]) };
    lab.backend.set_links(request).await.unwrap();
    let first = lab.backend.agent_pid().await.unwrap().unwrap();
    kill(Pid::from_raw(first.cast_signed()), Signal::SIGKILL).unwrap();
    until("there is a new agent", async || {
        lab.backend.agent_pid().await.unwrap().is_some_and(|pid| pid != first)
    })
    .await;
    until("the links are as they were", async || lab.takes(0, 1, 90).await).await;
    lab.until_measured(0, 1, 60).await;
    assert_eq!(lab.backend.links().await.unwrap().faults.len(), 1, "packets passed unshaped meanwhile");
    lab.backend.stop().await.unwrap();
}

/// No delayed packet crosses the cut, and after the heal the link has its latency again.
pub(crate) async fn a_shaped_link_can_be_cut() {
    let lab = Lab::new(2).await;
    lab.backend.set_links(faulted(vec![link(0, 1, 50)])).await.unwrap();
    lab.backend.set_cuts(vec![lab.cut("cut", &[(&[0], &[1])], LONG)]).await.unwrap();
    assert!(!lab.udp(0, 1).await, "the cut leaks");
    lab.until_proven("cut").await;
    lab.backend.set_cuts(Vec::new()).await.unwrap();
    until("the link is slow again", async || lab.takes(0, 1, 50).await).await;
    lab.backend.stop().await.unwrap();
}
