//! Detects when a machine of the cluster is lost. Kubernetes does so only after 40 s or more, and until then
//! reports the machine's pods as running.
//!
//! A machine counts as alive while an agent on it reports, or while its kernel answers a connection to a
//! node's API. The kernel answers even if the process hangs or has exited, and no fault affects that port.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use netsplit_backend::first_few;
use tokio::{
    net::TcpStream,
    sync::watch,
    time::{MissedTickBehavior, interval, sleep, timeout},
};

use super::pods::{Placed, Pods};
use crate::{config::KubernetesConfig, tables::TestnetLinks};

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The connection timeout, which is long enough for the kernel to retransmit a lost SYN once.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_200);
/// The number of a machine's pods that are tried. Each attempt starts `STAGGER` after the previous one, since
/// the first pod usually answers.
const TRIED: usize = 3;
const STAGGER: Duration = Duration::from_millis(100);
/// The silence after which a machine counts as lost. Even with the 2 s for which an agent's report stays
/// valid, this is shorter than the time after which a run declares its faults unproven, which would hide the
/// cause.
const LOST_AFTER: Duration = Duration::from_secs(2);
/// The maximum number of nodes that a message names.
const NAMED: usize = 5;

/// A machine on which none of a testnet's pods answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostMachine {
    pub name: String,
    /// The testnet's nodes on the machine.
    pub nodes: Vec<String>,
    /// The port that was tried.
    pub port: u16,
    pub since: Instant,
}

impl fmt::Display for LostMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, nodes, port, since: _ } = self;
        write!(
            f,
            "machine {name} does not answer, and with it {}: either the machine is down \
             (`kubectl describe node {name}`), or the network blocks connections from the operator to TCP \
             port {port} of its pods",
            first_few(nodes, NAMED)
        )
    }
}

/// The time since which each silent machine has not answered.
#[derive(Debug, Default)]
struct Silences(BTreeMap<String, Instant>);

impl Silences {
    /// Records the machines that did not answer between `asked` and `now`. Returns the first lost one, and
    /// the time since which it has been silent. One check is never enough, since this process may have been
    /// stopped during it.
    fn see(&mut self, silent: &[&str], asked: Instant, now: Instant) -> Option<(&str, Instant)> {
        self.0.retain(|name, _| silent.contains(&name.as_str()));
        for name in silent {
            self.0.entry((*name).to_owned()).or_insert(asked);
        }
        let lost = self.0.iter().find(|(_, since)| **since < asked && now >= **since + LOST_AFTER);
        lost.map(|(name, since)| (name.as_str(), *since))
    }
}

/// Keeps `lost` up to date until the backend is dropped or another operator becomes the leader.
pub(super) async fn follow(
    pods: watch::Receiver<Pods>,
    configs: watch::Receiver<KubernetesConfig>,
    links: Option<Arc<TestnetLinks>>,
    lost: watch::Sender<Option<LostMachine>>,
) {
    let mut silences = Silences::default();
    let mut tick = interval(LOOK_EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let Ok(heard) = links.as_ref().map(|links| links.heard()).transpose() else { return };
        let placed = pods.borrow().placed(&configs.borrow());
        let port_of = |pod: &Placed| {
            let config = configs.borrow();
            config.group_of(&pod.node).map_or(&config.ports, |group| config.ports_of(group)).api
        };
        let suspects = unheard_machines(placed, &heard.unwrap_or_default());
        let asked = Instant::now();
        let answers = join_all(suspects.values().map(|pods| any_answers(pods, &port_of))).await;
        let silent = suspects.keys().zip(answers).filter(|(_, answers)| !answers);
        let silent: Vec<&str> = silent.map(|(name, _)| name.as_str()).collect();
        let machine = |(name, since): (&str, Instant)| LostMachine {
            name: name.to_owned(),
            nodes: suspects[name].iter().map(|pod| pod.node.clone()).collect(),
            port: port_of(&suspects[name][0]),
            since,
        };
        lost.send_replace(silences.see(&silent, asked, Instant::now()).map(machine));
    }
}

/// Returns the running pods of each machine on which no agent reports.
fn unheard_machines(placed: Vec<Placed>, heard: &BTreeSet<String>) -> BTreeMap<String, Vec<Placed>> {
    let mut machines: BTreeMap<String, Vec<Placed>> = BTreeMap::new();
    for pod in placed.into_iter().filter(|pod| pod.is_running || heard.contains(&pod.node)) {
        machines.entry(pod.machine.clone()).or_default().push(pod);
    }
    machines.retain(|_, pods| !pods.iter().any(|pod| heard.contains(&pod.node)));
    machines
}

/// Checks whether the kernel behind one of these pods accepts or refuses a connection.
async fn any_answers(pods: &[Placed], port_of: &(dyn Fn(&Placed) -> u16 + Sync)) -> bool {
    let ask = |(turn, address): (u32, SocketAddr)| async move {
        sleep(STAGGER * turn).await;
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => error.kind() == io::ErrorKind::ConnectionRefused,
            Err(_) => false,
        }
    };
    let addresses: Vec<SocketAddr> =
        pods.iter().take(TRIED).map(|pod| SocketAddr::new(pod.address, port_of(pod))).collect();
    let tries: FuturesUnordered<_> = (0..).zip(addresses).map(ask).collect();
    tries.any(std::future::ready).await
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    fn pod(node: &str, machine: &str, is_running: bool) -> Placed {
        let address = Ipv4Addr::LOCALHOST.into();
        Placed {
            node: node.to_owned(),
            machine: machine.to_owned(),
            address,
            first_address: address,
            is_running,
        }
    }

    #[test]
    fn a_machine_is_lost_after_two_looks_and_two_seconds_without_an_answer() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut silences = Silences::default();
        assert_eq!(silences.see(&["a"], at(0), at(9_000)), None, "this process was stopped");
        assert_eq!(silences.see(&["b"], at(9_000), at(9_001)), None);
        assert_eq!(silences.see(&["a", "b"], at(9_500), at(9_501)), None, "a has answered in between");
        assert_eq!(silences.see(&["a", "b"], at(10_000), at(11_200)), Some(("b", at(9_000))));
        assert_eq!(silences.see(&[], at(11_500), at(11_501)), None);
    }

    #[test]
    fn one_agent_that_reports_speaks_for_its_machine() {
        let placed = vec![
            pod("v-0", "a", true),
            pod("v-1", "a", false),
            pod("v-2", "b", true),
            pod("v-3", "b", false),
            pod("v-4", "c", false),
        ];
        let suspects = unheard_machines(placed, &["v-1".to_owned()].into());
        let nodes: Vec<&str> = suspects.values().flatten().map(|pod| pod.node.as_str()).collect();
        assert_eq!(nodes, ["v-2"]);
    }

    #[tokio::test]
    async fn a_node_that_hangs_or_has_ended_is_no_lost_machine() {
        let hanging = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = hanging.local_addr().unwrap().port();
        let pods = [pod("v-0", "a", true)];
        assert!(any_answers(&pods, &|_| port).await);
        drop(hanging);
        assert!(any_answers(&pods, &|_| port).await);
    }
}
