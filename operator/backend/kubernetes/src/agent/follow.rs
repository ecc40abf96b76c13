//! Follows the table server. The agent has one stream at a time, which is connected to the leader.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use netsplit_host::error_chain;
use netsplit_links::pod::{self, Report, Request, Response};
use netsplit_proto::agent::{AgentReport, Hello, LinkTable, Refusal, tables_client::TablesClient};
use tokio::{
    sync::{mpsc, watch},
    time::{MissedTickBehavior, interval, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Status,
    metadata::MetadataValue,
    transport::{Certificate, ClientTlsConfig, Endpoint},
};

use super::{
    AgentOptions, PodAgentError, links::Links, scripts::Scripts, settings::PodSetting, shim::NodeShim,
};
use crate::tables::wire;

/// The initial pause between two rounds of connection attempts. It doubles up to `LAST_PAUSE`, and each pause
/// is shortened by a random amount.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LAST_PAUSE: Duration = Duration::from_secs(2);
/// The time for which a stream must have lasted before the pause is reset to `FIRST_PAUSE`.
const STABLE_STREAM_DURATION: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit from the request to the first response, which has to wait for a token review.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between keepalive pings. A lost connection to the leader is detected within this time plus
/// `KEEPALIVE_TIMEOUT`.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The intervals at which counters are reported: `BUSY` after a fault or a heal, `STEADY` while the counters
/// only grow, and `IDLE` while there are none.
const BUSY: Duration = Duration::from_millis(100);
const STEADY: Duration = Duration::from_millis(500);
const IDLE: Duration = Duration::from_secs(1);
/// The time within which a fault or a heal is normally proven.
const PROVING: Duration = Duration::from_secs(3);
/// The minimum interval between reports of shaped links. With many nodes, they make up most of a report.
const SHAPED: Duration = Duration::from_millis(500);
/// The number of reports that may wait for a slow operator. Counters only grow, so nothing is lost if a
/// report is dropped.
const QUEUE: usize = 4;

/// The reasons why this kernel or container cannot cut or shape links, as sentences.
pub(super) struct Limitations {
    pub(super) unable: Option<String>,
    pub(super) cannot_shape: Option<String>,
}

pub(super) struct Follower {
    options: AgentOptions,
    host: String,
    port: u16,
    /// The last address from which an operator has announced that it leads.
    leader: watch::Receiver<Option<IpAddr>>,
    links: Option<Links>,
    shim: NodeShim,
    setting: PodSetting,
    limitations: Limitations,
    scripts: Scripts,
    boot: u32,
    ready: watch::Sender<bool>,
    started: Instant,
    last: Report,
    /// Whether the newest table shapes or probes links here.
    shapes: bool,
    shaped_at: Option<Instant>,
    /// The links that are probed from or to this pod. `pairs_since` is when this set last changed.
    pairs: BTreeSet<u64>,
    pairs_since: Instant,
    /// The reason why the newest table is not in force. It is part of every report until a table is accepted.
    refused: Option<Refusal>,
}

/// The reason why a stream ended.
enum End {
    /// The stream failed, but another one may succeed.
    Stream(String),
    /// The agent cannot continue.
    Agent(PodAgentError),
}

impl From<Status> for End {
    fn from(status: Status) -> Self {
        Self::Stream(format!("{:?}: {}", status.code(), status.message()))
    }
}

impl Follower {
    pub(super) fn new(
        options: &AgentOptions,
        links: Option<Links>,
        shim: NodeShim,
        setting: PodSetting,
        limitations: Limitations,
        ready: watch::Sender<bool>,
        leader: watch::Receiver<Option<IpAddr>>,
    ) -> Result<Self, PodAgentError> {
        let tables = options.tables.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        let tables = tables.and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = tables.ok_or_else(|| PodAgentError::Tables(options.tables.clone()))?;
        // An IPv6 address is written in brackets.
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        Ok(Self {
            options: options.clone(),
            host,
            port,
            leader,
            links,
            shim,
            setting,
            limitations,
            scripts: Scripts::new(options.shim.with_file_name(netsplit_shim_protocol::script::SOCKET)),
            boot: rand::random(),
            ready,
            started: Instant::now(),
            last: Report::default(),
            shapes: false,
            shaped_at: None,
            pairs: BTreeSet::new(),
            pairs_since: Instant::now(),
            refused: None,
        })
    }

    /// Follows the table server until an error occurs that only a restart of the agent can fix.
    pub(super) async fn run(mut self) -> PodAgentError {
        let mut pause = FIRST_PAUSE;
        let mut logged = String::new();
        loop {
            // An announced address is tried before the DNS name, whose addresses may be outdated.
            if let Some(address) = self.announced() {
                let began = Instant::now();
                match self.follow(address).await {
                    End::Agent(error) => return error,
                    End::Stream(reason) => tracing::debug!(%address, %reason, "the announced leader is gone"),
                }
                if began.elapsed() >= STABLE_STREAM_DURATION {
                    pause = FIRST_PAUSE;
                }
            }
            let (addresses, mut reason) = match tokio::net::lookup_host(&self.options.tables).await {
                Ok(found) => (found.collect::<Vec<_>>(), "the name has no address".to_owned()),
                Err(error) => (Vec::new(), error.to_string()),
            };
            // Agents that start together must not all try the same operator first.
            let first = rand::random_range(0..addresses.len().max(1));
            for place in 0..addresses.len() {
                let address = addresses[(first + place) % addresses.len()];
                let began = Instant::now();
                match self.follow(address).await {
                    End::Agent(error) => return error,
                    End::Stream(why) => reason = format!("{address}: {why}"),
                }
                if began.elapsed() >= STABLE_STREAM_DURATION {
                    pause = FIRST_PAUSE;
                }
                self.give_up_waiting();
            }
            self.give_up_waiting();
            // A repeated reason is logged once.
            if reason != logged {
                tracing::warn!(tables = %self.options.tables, %reason, "cannot get a link table");
                logged = reason;
            }
            self.pause(pause.mul_f64(rand::random_range(0.5..1.0))).await;
            pause = (pause * 2).min(LAST_PAUSE);
        }
    }

    /// Returns the address from which a leader has announced itself since the last call, if any.
    fn announced(&mut self) -> Option<SocketAddr> {
        let leader = self.leader.borrow_and_update();
        leader.filter(|_| leader.has_changed()).map(|address| SocketAddr::new(address, self.port))
    }

    /// Waits before the next round. An announcement shortens the pause, but not to zero, since anyone can
    /// send one.
    async fn pause(&mut self, lasts: Duration) {
        let least = lasts.min(FIRST_PAUSE);
        sleep(least).await;
        if let Ok(Ok(())) = timeout(lasts.saturating_sub(least), self.leader.changed()).await {
            self.leader.mark_changed();
        }
    }

    /// Lets the node start if no table has arrived for a whole lease, since all earlier cuts have expired by
    /// then.
    fn give_up_waiting(&self) {
        if self.started.elapsed() >= self.options.fault_lease {
            self.shim.give_up_waiting();
            if !self.ready.send_replace(true) {
                tracing::warn!(
                    "the node starts without a link table: none was received for a whole fault lease"
                );
            }
        }
    }

    async fn follow(&mut self, address: SocketAddr) -> End {
        let ended = self.stream(address).await;
        self.scripts.kill_all();
        match ended {
            Ok(()) => End::Stream("the operator ended the stream".to_owned()),
            Err(end) => end,
        }
    }

    async fn stream(&mut self, address: SocketAddr) -> Result<(), End> {
        let read = |path: &std::path::Path| {
            std::fs::read_to_string(path).map_err(|error| End::Stream(format!("{}: {error}", path.display())))
        };
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(read(&self.options.ca)?))
            .domain_name(&self.host);
        let token = read(&self.options.token)?;
        let failed = |error: tonic::transport::Error| End::Stream(error_chain(&error));
        let channel = Endpoint::from_shared(format!("https://{address}"))
            .and_then(|endpoint| endpoint.tls_config(tls))
            .map_err(failed)?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        // This timeout covers both the TCP and the TLS handshake.
        let channel = timeout(2 * CONNECT_TIMEOUT, channel.connect())
            .await
            .map_err(|_| End::Stream("it does not answer".to_owned()))?
            .map_err(failed)?;

        let (reports, queue) = mpsc::channel(QUEUE);
        let hello = Hello {
            protocol: wire::PROTOCOL,
            pod: self.options.pod.clone(),
            uid: self.options.uid.clone(),
            addresses: vec![self.options.address.to_string()],
            boot: self.boot,
            unable: self.limitations.unable.clone().unwrap_or_default(),
            cannot_shape: self.limitations.cannot_shape.clone().unwrap_or_default(),
        };
        self.report(&reports, Some(hello)).await?;
        let mut request = tonic::Request::new(ReceiverStream::new(queue));
        let bearer = MetadataValue::try_from(format!("Bearer {}", token.trim()));
        let mut bearer = bearer.map_err(|_| End::Stream("the token is not a valid header".to_owned()))?;
        bearer.set_sensitive(true);
        request.metadata_mut().insert("authorization", bearer);
        let mut client = TablesClient::new(channel);
        let mut tables = timeout(FOLLOW_TIMEOUT, client.follow(request))
            .await
            .map_err(|_| End::Stream("it does not answer".to_owned()))??
            .into_inner();
        // A pending announcement is discarded, since it would be outdated when this stream ends.
        self.leader.mark_unchanged();

        let mut tick = interval(BUSY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut reported = Instant::now();
        loop {
            tokio::select! {
                table = tables.message() => {
                    let Some(table) = table? else { return Ok(()) };
                    self.apply(&table, &reports).await?;
                    reported = Instant::now();
                }
                () = self.shim.changed() => {
                    self.report(&reports, None).await?;
                    reported = Instant::now();
                }
                () = self.setting.changed() => {
                    self.report(&reports, None).await?;
                    reported = Instant::now();
                }
                () = self.scripts.changed() => {
                    self.report(&reports, None).await?;
                    reported = Instant::now();
                }
                _ = tick.tick() => {
                    self.give_up_waiting();
                    if self.is_report_due(reported) || reported.elapsed() >= IDLE {
                        self.report(&reports, None).await?;
                        reported = Instant::now();
                    }
                }
            }
        }
    }

    /// Checks whether the counters or the node's state are due to be reported again. The last report was sent
    /// at `reported`.
    fn is_report_due(&self, reported: Instant) -> bool {
        let Report { cuts, sent, received, .. } = &self.last;
        let is_counting = !(cuts.is_empty() && sent.is_empty() && received.is_empty());
        let is_due = self.pairs_since.elapsed() < PROVING || reported.elapsed() >= STEADY;
        (is_counting && is_due) || self.shim.has_fault() || self.is_shaped_due()
    }

    fn is_shaped_due(&self) -> bool {
        self.shaped_at.is_none_or(|at| self.shapes && at.elapsed() >= SHAPED)
    }

    async fn apply(&mut self, message: &LinkTable, reports: &mpsc::Sender<AgentReport>) -> Result<(), End> {
        let unread = |error: wire::WireError| End::Stream(error.to_string());
        let table = wire::read_table(message).map_err(unread)?;
        let suspension =
            message.hold.as_ref().map(wire::node::read_suspension).transpose().map_err(unread)?;
        let of_process =
            |(name, suspension): (&String, _)| Ok((name.clone(), wire::node::read_suspension(suspension)?));
        let of_processes =
            message.process_holds.iter().map(of_process).collect::<Result<_, _>>().map_err(unread)?;
        let instructed = self.shim.instruct(table.version, message, of_processes);
        instructed.map_err(|error| End::Stream(format!("cannot write to the shim's folder: {error}")))?;
        // The suspension and the setting are applied before the node may start, even if the links cannot be
        // cut.
        self.shim.apply(table.version, suspension);
        self.setting.apply(table.version, message.setting.as_ref().map(wire::setting::read_setting));
        let version = Some(wire::version(table.version));
        let pod::Shaping { base, faulted, probed, .. } = &table.shaping;
        self.shapes = !(base.is_empty() && faulted.is_empty() && probed.is_empty());
        let ends = table.probes.iter().map(|end| end.pair).chain(table.expected.iter().map(|end| end.pair));
        let pairs = ends.collect();
        if self.pairs != pairs {
            self.pairs = pairs;
            self.pairs_since = Instant::now();
        }
        let refused = match &mut self.links {
            None => self.limitations.unable.clone(),
            Some(links) => match links.ask(&Request::Apply(Box::new(table))).await.map_err(thread_ended)? {
                // The response has fresh counters: a second request would only delay other agents on this
                // machine.
                Response::Report(report) => {
                    self.last = report;
                    self.shaped_at = Some(Instant::now());
                    None
                }
                Response::Refused(why) => {
                    tracing::warn!(%why, "the table is refused");
                    Some(why)
                }
            },
        };
        // The node starts even in a pod whose links cannot be cut. The operator refuses the cuts that need
        // this pod.
        if refused.is_none() || self.links.is_none() {
            self.ready.send_replace(true);
        }
        self.scripts.apply(&message.scripts);
        self.refused = refused.map(|reason| Refusal { version, reason });
        self.send(reports, None)
    }

    async fn report(&mut self, reports: &mpsc::Sender<AgentReport>, hello: Option<Hello>) -> Result<(), End> {
        // A new stream may lead to an operator that has no report yet.
        let shaped = hello.is_some() || self.is_shaped_due();
        if let Some(links) = &mut self.links
            && let Response::Report(report) =
                links.ask(&Request::Report { shaped }).await.map_err(thread_ended)?
        {
            self.last = report;
        }
        if shaped {
            self.shaped_at = Some(Instant::now());
        }
        self.send(reports, hello)
    }

    fn send(&self, reports: &mpsc::Sender<AgentReport>, hello: Option<Hello>) -> Result<(), End> {
        let mut message = wire::report(&self.last);
        message.hello = hello;
        message.node = self.shim.status().as_ref().map(wire::node::status);
        message.processes = self.shim.processes();
        // These two are read after the status, so that a node is never reported down without the cause.
        message.exits = self.shim.exits();
        message.interposer = self.shim.interposer().into();
        message.cpu_wait = self.shim.cpu_wait().map(wire::node::cpu_wait);
        message.resident_bytes = self.shim.resident_bytes().unwrap_or(0);
        message.setting = self.setting.seen().map(wire::setting::seen);
        message.scripts = Some(self.scripts.report());
        message.refused.clone_from(&self.refused);
        match reports.try_send(message) {
            // A full queue drains when the operator reads again. If it never does, the stream ends.
            Ok(()) | Err(mpsc::error::TrySendError::Full(_)) => Ok(()),
            Err(mpsc::error::TrySendError::Closed(_)) => Err(End::Stream("the stream is closed".to_owned())),
        }
    }
}

fn thread_ended(why: String) -> End {
    End::Agent(PodAgentError::Links(why))
}
