//! Determines which faults can be generated for a testnet, and how long they may last.

use std::time::Duration;

use netsplit_spec::{Fault, Feature, Role, Testnet, format_duration};

use super::{RECOVERY_WAIT_FACTOR, Settings, faults::whole_steps};
use crate::Kind;

/// The longest `within` of an expectation.
const LONGEST_WATCH: Duration = Duration::from_hours(1);
/// The parameters for measuring a link on the slower of the two backends. See `docs/reference/links.md`.
const PROBES_FOR_LATENCY: u64 = 30;
const PROBES_FOR_LOSS: u64 = 70;
const PROBE_GAP_MS: u64 = 50;
const PROBES_A_SECOND: u64 = 2_000;

/// Why no experiments can be generated, and what to do.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("testnet `{0}` has `faults: off`: remove that line to explore it")]
    FaultsOff(String),
    #[error("--kinds {kind} {why}: leave it out")]
    Kind { kind: Kind, why: &'static str },
    #[error("--kinds {kind}: {why}: leave it out")]
    Unsupported { kind: Kind, why: String },
    #[error(
        "the Chain `{0}` supports no fault that suits this testnet: add nodes, or shorten its `unsupported`"
    )]
    NoKinds(String),
    #[error("--lengths must be from 1s to 1h, with the shorter length first, such as `1s..5s`")]
    Lengths,
    #[error(
        "--lengths begins at {shortest}, but a split longer than {window} can exceed the finality depth, \
         which would fork any such chain: use shorter lengths, or raise the depth"
    )]
    BeyondDepth { shortest: String, window: String },
    #[error("--recover must be longer than the testnet's blockTime ({0}), and at most 20m")]
    Recover(String),
    #[error("--load needs `send` in the Chain: add it there")]
    NoLoad,
}

/// The settings with their defaults filled in, and the nodes that faults can target.
#[derive(Debug)]
pub(super) struct Limits {
    /// The kinds of faults to draw from. This list is never empty.
    pub kinds: Vec<Kind>,
    pub nodes: Vec<String>,
    /// The honest nodes. Node faults target only these, because nothing is expected of an attacker.
    pub honest: Vec<String>,
    /// The nodes that write a log of votes or blocks to disk.
    pub with_disk: Vec<String>,
    /// The nodes that can lose their data without harm to the chain.
    pub followers: Vec<String>,
    pub knows_leader: bool,
    pub baseline: Duration,
    pub shortest: Duration,
    pub longest: Duration,
    pub longest_latency: Duration,
    /// The time within which all faults of a run must begin and end, if the chain's blocks become final at a
    /// depth.
    pub window: Option<Duration>,
    pub recover: Duration,
}

impl Limits {
    pub fn of(testnet: &Testnet, settings: &Settings) -> Result<Self, Refusal> {
        if !testnet.faults {
            return Err(Refusal::FaultsOff(testnet.name.clone()));
        }
        let chain = testnet.capabilities();
        if settings.storm_load.is_some() && !chain.has(Feature::Load) {
            return Err(Refusal::NoLoad);
        }
        let block_time = testnet.consensus.block_time();
        let depth = testnet.final_depth();
        // The sides of a split share the blocks that are mined in this time, and need about as long again to
        // reconnect.
        let window = (depth > 0).then(|| whole_steps(block_time * depth / 3));
        let most = window.map_or(LONGEST_WATCH, |window| window.max(Fault::SHORTEST));
        let shortest = settings.shortest.unwrap_or((block_time * 2).clamp(Fault::SHORTEST, most));
        let longest = settings.longest.unwrap_or((shortest * 3).min(LONGEST_WATCH));
        if shortest < Fault::SHORTEST || longest < shortest || longest > LONGEST_WATCH {
            return Err(Refusal::Lengths);
        }
        if shortest > most {
            return Err(Refusal::BeyondDepth {
                shortest: format_duration(shortest),
                window: format_duration(most),
            });
        }
        // A sender that was cut off waits about as long as the cut lasted before it retries.
        let usual = (block_time * 20).max(longest * 2).max(Duration::from_secs(10)) + testnet.first_final();
        let recover = settings.recover.unwrap_or(usual.min(LONGEST_WATCH / RECOVERY_WAIT_FACTOR));
        if recover <= block_time || recover * RECOVERY_WAIT_FACTOR > LONGEST_WATCH {
            return Err(Refusal::Recover(format_duration(block_time)));
        }
        let honest = |roles: &[Role]| {
            let groups = testnet.nodes.iter();
            let groups =
                groups.filter(|group| group.conduct.byzantine.is_none() && roles.contains(&group.role));
            groups.flat_map(|group| (0..group.count).map(|n| format!("{}-{n}", group.name))).collect()
        };
        let has_attackers = testnet.nodes.iter().any(|group| group.conduct.byzantine.is_some());
        let mut limits = Self {
            kinds: Vec::new(),
            nodes: netsplit_spec::node_names(testnet),
            honest: honest(&Role::ALL),
            with_disk: honest(&[Role::Validator]),
            followers: honest(&[Role::Full]),
            knows_leader: chain.has(Feature::Validators) && depth == 0 && !has_attackers,
            baseline: (block_time * 2).clamp(Duration::from_secs(1), LONGEST_WATCH),
            shortest,
            longest: longest.min(most),
            longest_latency: if depth == 0 { Duration::from_millis(400) } else { block_time / 4 },
            window,
            recover,
        };
        // Intercepting calls slows the nodes down, and not every kernel allows it.
        let is_default =
            |kind: &Kind| settings.kinds.is_empty() && !chain.interpose_for(kind.fault_key()).is_on();
        for kind in Kind::ALL.into_iter().filter(|kind| is_default(kind) || settings.kinds.contains(kind)) {
            let mut keys = [kind.fault_key()].into_iter().chain(kind.may_crash().then_some("kill"));
            match keys.try_for_each(|key| chain.allows_fault(key)) {
                Ok(()) => {}
                Err(_) if settings.kinds.is_empty() => continue,
                Err(why) => return Err(Refusal::Unsupported { kind, why }),
            }
            match limits.obstacle(kind, chain.has(Feature::Admin)) {
                None => limits.kinds.push(kind),
                Some(_) if settings.kinds.is_empty() && kind != Kind::Kill => {}
                Some(why) => return Err(Refusal::Kind { kind, why }),
            }
        }
        if limits.kinds.is_empty() { Err(Refusal::NoKinds(chain.name)) } else { Ok(limits) }
    }

    fn obstacle(&self, kind: Kind, has_admin: bool) -> Option<&'static str> {
        let is_of_links = kind < Kind::Kill;
        let rules = [
            (self.honest.is_empty(), "needs an honest node"),
            (is_of_links && self.nodes.len() < 2, "needs two nodes"),
            (matches!(kind, Kind::Bridge | Kind::Minority) && self.nodes.len() < 3, "needs three nodes"),
            (
                is_of_links && self.window.is_some_and(|window| window < Fault::SHORTEST),
                "could exceed the finality depth within a second",
            ),
            (
                kind == Kind::Loss
                    && self.window.is_some_and(|window| window < time_to_measure(kind, self.nodes.len())),
                "could exceed the finality depth before it is proven",
            ),
            (kind == Kind::Flap && self.window.is_some(), "could exceed the finality depth"),
            (kind == Kind::Join && self.followers.is_empty(), "needs a node with `role: full`"),
            (kind == Kind::DiskErrors && has_admin, "works only on a declared chain"),
            (kind.fault_key() == "disk" && self.with_disk.is_empty(), "needs a validator"),
        ];
        rules.into_iter().find(|(applies, _)| *applies).map(|(_, why)| why)
    }
}

/// Returns the minimum duration of a fault that is proven by measuring its links, and zero for any other
/// fault.
pub(crate) fn time_to_measure(kind: Kind, nodes: usize) -> Duration {
    let probes = match kind {
        Kind::Loss => PROBES_FOR_LOSS,
        Kind::Latency => PROBES_FOR_LATENCY,
        _ => return Duration::ZERO,
    };
    let links = (nodes * nodes) as u64;
    let each_ms = PROBE_GAP_MS.max(links * 1_000 / PROBES_A_SECOND);
    Duration::from_secs(1 + (probes * each_ms).div_ceil(1_000))
}

#[cfg(test)]
mod tests {
    use netsplit_spec::Document;

    use super::*;
    use crate::generate::Generator;

    fn generator(faults: &str, count: u32, kinds: Vec<Kind>) -> Result<Generator, Refusal> {
        let text = format!(
            "---\n{{apiVersion: netsplit.dev/v1alpha1, kind: Chain, metadata: {{name: c}}, spec: {{command: node, \
             height: get('/'), block: {{id: get('/')}}, unsupported: {{faults: {{{faults}}}}}}}}}\n---\n\
             {{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: t}}, spec: \
             {{chain: {{name: c}}, blockTime: 1s, nodes: [{{name: n, count: {count}}}]}}}}"
        );
        let Some(Document::Testnet(testnet)) = netsplit_spec::parse(&text, "c.yaml").unwrap().pop() else {
            unreachable!("the testnet comes last")
        };
        Generator::new(&testnet, Settings { kinds, ..Settings::default() })
    }

    #[test]
    fn kinds_that_intercept_calls_are_drawn_only_on_request() {
        assert!(!generator("", 4, Vec::new()).unwrap().testnet_for_all_kinds().interpose.is_on());
        let kinds: Vec<Kind> = Kind::ALL.into_iter().filter(|kind| *kind >= Kind::Clock).collect();
        let requested = generator("", 4, kinds.clone()).unwrap();
        let mut seen = std::collections::BTreeSet::new();
        for drawn in (1..100).map(|number| requested.draw(number, None)) {
            assert!(drawn.case.is_valid(&requested.testnet), "{drawn:?}");
            let interpose = drawn.case.testnet(&requested.testnet).interpose;
            assert_eq!(interpose.clock, drawn.kinds.contains(&Kind::Clock));
            seen.extend(drawn.kinds);
        }
        assert!(seen.into_iter().eq(kinds));
        assert!(matches!(generator("kill: why", 4, vec![Kind::PowerOff]), Err(Refusal::Unsupported { .. })));
    }

    #[test]
    fn a_fault_that_the_chain_does_not_support_is_never_drawn() {
        for key in ["partition", "cut", "link", "kill", "pause", "restart"] {
            let generator = generator(&format!("{key}: why"), 4, Vec::new()).unwrap();
            let mut faults = (1..40).flat_map(|number| generator.draw(number, None).case.experiment.faults);
            assert!(faults.all(|fault| fault.kind.key() != key), "{key}");
        }
        assert!(matches!(generator("kill: why", 4, vec![Kind::Kill]), Err(Refusal::Unsupported { .. })));
        assert!(matches!(
            generator("kill: a, pause: b, restart: c", 1, Vec::new()),
            Err(Refusal::NoKinds(_))
        ));
    }
}
