//! Checks an experiment, both by itself and against its testnet.

use std::collections::BTreeMap;
use std::time::Duration;

use super::custom_expectations::{CheckInContext, implied_checks, order_of_scripts};
use super::repeats::{self, Occurrence, Resolver};
use super::{NodeSelector, NodeTable, crash_point, fault, label};
use crate::attack::Attack;
use crate::capabilities::{Capabilities, Feature};
use crate::crash_point::CrashPhase;
use crate::experiment::{Experiment, Fault, FaultKind, Ramp};
use crate::read::experiment::{Draft, ExpectDraft, FaultDraft};
use crate::report::Report;
use crate::units::{clip, format_duration};
use crate::valid::{ValidExpectation, ValidExperiment};

/// The maximum number of faults. Each occurrence of a repeated fault counts.
pub(crate) const MAX_FAULTS: usize = 100;
pub(crate) const MAX_EXPECTATIONS: usize = 100;
pub(crate) const MAX_SIDES: usize = 1_000;
pub(crate) const MAX_SELECTORS: usize = 1_000;

/// A fault must last long enough to be proven, and end within a day.
pub(crate) const LASTS: (Duration, Duration) = (Fault::SHORTEST, Experiment::LONGEST_FAULT);
pub(super) const LATEST_START: Duration = Duration::from_hours(24);
/// The maximum of `ttlSecondsAfterFinished`, which is the same as for a Job.
pub(crate) const MAX_TTL_SECONDS: u32 = i32::MAX as u32;
/// The minimum time from the end of a ramp to the heal, in which the full change must be proven.
const PROOF_TIME: Duration = Duration::from_secs(2);
/// A stall must be observed for at least this many block times.
const STALL_BLOCKS: u32 = 4;
/// The longest `within` of an expectation.
pub const LONGEST_WATCH: Duration = Duration::from_hours(1);
/// The limits of `killAfter`. No grace period is longer.
const KILL_AFTER: (Duration, Duration) = (Duration::from_millis(1), Duration::from_mins(10));

/// The testnet of an experiment, as far as it is known.
pub(crate) struct TestnetContext<'a> {
    pub table: &'a NodeTable,
    pub block_time: Duration,
    pub chain: &'a Capabilities,
    /// Whether the testnet allows faults.
    pub faults: bool,
    pub load: Option<crate::Load>,
    /// Whether the caller only needs the problems. This saves work, because a file may have many experiments
    /// of which only one is run.
    pub is_check_only: bool,
}

/// Checks an experiment and returns its validated form. Returns `None` if there was a problem, if `context`
/// is `None`, or if the caller only needs the problems.
pub(crate) fn check(
    report: &mut Report,
    draft: &Draft,
    context: Option<&TestnetContext<'_>>,
) -> Option<ValidExperiment> {
    let before = report.problems.len();
    if !draft.experiment.name.is_empty() {
        label(report, "metadata.name", &draft.experiment.name);
    }
    if draft.whole && draft.faults.is_empty() && draft.expect.is_empty() {
        report.problem("spec", "has neither `faults` nor `expect`: there is nothing to do");
    }
    if !draft.faults.is_empty() && context.is_some_and(|context| !context.faults) {
        report.problem("spec.faults", "the testnet has `faults: off`: its links cannot be broken");
    }
    let ids = fault_ids(report, draft);
    times(report, draft);
    order_of_scripts(report, draft);
    let occurrences = repeats::occurrences(report, draft, &ids, context);
    let mut resolver = context.map(|context| Resolver::new(context, &draft.experiment.name));
    let mut whole = true;
    for (n, fault) in draft.faults.iter().enumerate() {
        let path = format!("spec.faults[{n}]");
        bounded(report, &format!("{path}.at"), fault.at, (Duration::ZERO, LATEST_START));
        bounded(report, &format!("{path}.for"), fault.lasts, LASTS);
        bounded(report, &format!("{path}.killAfter"), fault.kill_after, KILL_AFTER);
        bounded(report, &format!("{path}.inTurn"), fault.in_turn(), (Duration::ZERO, LONGEST_WATCH));
        crash_point::check(report, &path, &draft.experiment.faults[n]);
        if let Some(resolver) = &mut resolver {
            let own = occurrences.iter().filter(|occurrence| occurrence.fault == n);
            resolver.add(report, &path, fault, &ids[n], own);
        }
        if let Some(ramp) = &fault.ramp {
            ramp_of(report, &format!("{path}.ramp"), ramp, fault);
        }
    }
    let mut expect = Vec::new();
    let mut without_after = Vec::new();
    for (n, expectation) in draft.expect.iter().enumerate() {
        let path = format!("spec.expect[{n}]");
        if expectation.after.is_none() && matches!(expectation.word, "stall" | "recover" | "converge") {
            without_after.push(expect.len());
        }
        match expectation_of(report, &path, expectation, draft, &occurrences, context) {
            Some(found) => expect.extend(found),
            None => whole = false,
        }
    }
    let context = context?;
    let Resolver { faults, picks, .. } = resolver?;
    if context.is_check_only || report.problems.len() > before || !whole || faults.len() < occurrences.len() {
        return None;
    }
    expect.extend(implied_checks(draft, &expect, context).into_iter().map(ValidExpectation::Check));
    let experiment = &draft.experiment;
    Some(ValidExperiment {
        baseline: experiment.baseline(),
        settle: experiment.settle(),
        name: experiment.name.clone(),
        testnet: experiment.testnet.clone(),
        nodes: context.table.nodes().to_vec(),
        chains: context.table.chains.clone(),
        neighbours: Vec::new(),
        genesis_difference: context.table.genesis_difference.clone(),
        block_time: context.block_time,
        faults,
        picks,
        expect,
        without_after,
        abort: experiment.abort,
        allow_exits: experiment.allow_exits,
        lists_crash_points: experiment.list_crash_points,
        finality: context.table.finality.clone(),
        extra_shutdown_time: context.table.extra_shutdown_time,
        begins_with_testnet: false,
        is_manual: false,
    })
}

fn ramp_of(report: &mut Report, path: &str, ramp: &Ramp, fault: &FaultDraft) {
    let link = match &fault.kind {
        Some(FaultKind::Link { link }) => link,
        Some(_) => {
            report.problem(path, "only a `link` has a `ramp`: remove it");
            return;
        }
        None => return,
    };
    bounded(report, &format!("{path}.over"), Some(ramp.over), (Duration::from_secs(1), LONGEST_WATCH));
    if let Some(lasts) = fault.lasts.filter(|lasts| *lasts < ramp.over + PROOF_TIME) {
        let (over, lasts, least) =
            (format_duration(ramp.over), format_duration(lasts), format_duration(ramp.over + PROOF_TIME));
        let message = format!(
            "{over} leaves too little of the fault's {lasts} to prove the full change: write `for: {least}` or more"
        );
        report.problem(&format!("{path}.over"), message);
    }
    let fields = [
        ("latency", ramp.latency.is_some(), link.links.latency.is_some()),
        ("loss", ramp.loss.is_some(), link.links.loss.is_some()),
    ];
    for (name, _, _) in fields.iter().filter(|(_, has_start, has_end)| *has_start && !has_end) {
        let message = format!("has no end value: write `{name}` in the `link`, too");
        report.problem(&format!("{path}.{name}"), message);
    }
    if fields.iter().all(|(_, has_start, has_end)| !has_start && !has_end) {
        report.problem(path, "has nothing to change: write `latency` or `loss` in the `link`");
    }
    bounded(report, &format!("{path}.latency"), ramp.latency, (Duration::ZERO, super::links::LONGEST));
}

/// Returns the ID of each fault, in the order of the spec. A name must not equal another fault's name,
/// including a default one.
fn fault_ids(report: &mut Report, draft: &Draft) -> Vec<String> {
    let mut seen: BTreeMap<String, usize> = BTreeMap::new();
    let mut ids = Vec::new();
    for (n, fault) in draft.faults.iter().enumerate() {
        let id = fault.name.clone().unwrap_or_else(|| Fault::default_id(n));
        let path = format!("spec.faults[{n}].name");
        if fault.name.is_some() {
            label(report, &path, &id);
        }
        if let Some(first) = seen.insert(id.clone(), n) {
            report.problem(&path, format!("`{}` is the name of spec.faults[{first}] already", clip(&id)));
        }
        ids.push(id);
    }
    ids
}

fn times(report: &mut Report, draft: &Draft) {
    bounded(report, "spec.baseline", draft.experiment.baseline, (Duration::ZERO, LONGEST_WATCH));
    bounded(report, "spec.settle", draft.experiment.settle, (Duration::ZERO, LONGEST_WATCH));
    if let Some(abort) = draft.experiment.abort {
        bounded(report, "spec.abort.silent", abort.silent, (Duration::from_secs(1), LONGEST_WATCH));
    }
    if let Some(seconds) =
        draft.experiment.ttl_seconds_after_finished.filter(|seconds| *seconds > MAX_TTL_SECONDS)
    {
        let message = format!("{seconds} is too large: the maximum is {MAX_TTL_SECONDS}");
        report.problem("spec.ttlSecondsAfterFinished", message);
    }
    let first = draft.faults.iter().filter(|fault| !fault.has_trigger).filter_map(|fault| fault.at).min();
    if let (Some(baseline), Some(first)) = (draft.experiment.baseline, first)
        && baseline > first
    {
        let (baseline, first) = (format_duration(baseline), format_duration(first));
        report.problem(
            "spec.baseline",
            format!(
                "{baseline} is longer than the time before the first fault (`at: {first}`): start the fault later"
            ),
        );
    }
}

pub(crate) fn bounded(
    report: &mut Report,
    path: &str,
    value: Option<Duration>,
    (least, most): (Duration, Duration),
) {
    let Some(value) = value else { return };
    if value < least {
        let is_length_of_fault = path.rsplit('.').next() == Some("for");
        let why = if is_length_of_fault { ", since a shorter fault cannot be proven" } else { "" };
        let message = format!(
            "{} is too short: the minimum is {}{why}",
            format_duration(value),
            format_duration(least)
        );
        report.problem(path, message);
    } else if value > most {
        report.problem(
            path,
            format!("{} is too long: the maximum is {}", format_duration(value), format_duration(most)),
        );
    }
}

fn check_download(
    report: &mut Report,
    path: &str,
    download: crate::Download,
    experiment: &Draft,
    context: &TestnetContext<'_>,
) {
    let table = context.table;
    if let Err(problem) = table.allowance.spend(2 * table.nodes().len()) {
        report.problem(path, problem);
        return;
    }
    let count = |attack| {
        (0..table.nodes().len())
            .filter(|node| table.attack(*node) == attack && table.role(*node) != crate::Role::Light)
            .count()
    };
    let rules = [
        (context.chain.has(Feature::PeerProtocol), "only the chain `netsplit` shares files"),
        (count(None) >= 2, "needs two honest nodes that are not light"),
        ((1_000..=64 << 30).contains(&download.size.0), "`size` must be 1kB to 64GiB"),
        (
            experiment.expect.iter().filter(|other| other.download.is_some()).count() == 1,
            "an experiment has one download: remove the others",
        ),
        (
            download.honest_keep.or(download.leechers_get).is_none() || count(Some(Attack::Leech)) > 0,
            "needs leechers: add a group with `byzantine: leech` to the testnet",
        ),
    ];
    for (_, rule) in rules.into_iter().filter(|(is_met, _)| !is_met) {
        report.problem(path, rule);
    }
}

fn expectation_of(
    report: &mut Report,
    path: &str,
    draft: &ExpectDraft,
    experiment: &Draft,
    occurrences: &[Occurrence],
    context: Option<&TestnetContext<'_>>,
) -> Option<Vec<ValidExpectation>> {
    let path = format!("{path}.{}", draft.word);
    bounded(report, &format!("{path}.within"), draft.within, (Duration::from_millis(1), LONGEST_WATCH));
    let needed = match draft.word {
        "validity" => Some(Feature::States),
        "honestPeer" => Some(Feature::Peers),
        "latency" | "throughput" => Some(Feature::Load),
        _ => None,
    };
    if let Some(lack) = context.zip(needed).and_then(|(context, needed)| context.chain.lack_of(needed)) {
        report.problem(&path, lack);
        return None;
    }
    match draft.word {
        "agreement" => Some(vec![ValidExpectation::Agreement]),
        "validity" => Some(vec![ValidExpectation::Validity]),
        "latency" | "throughput" | "anonymity" if context.is_some_and(|context| context.load.is_none()) => {
            report.problem(&path, format!("`{}` needs a load: add `load` to the testnet", draft.word));
            None
        }
        "latency" => {
            for (name, _, limit) in draft.latency.given() {
                let range = (Duration::from_millis(1), LONGEST_WATCH);
                bounded(report, &format!("{path}.{name}"), Some(limit), range);
            }
            Some(vec![ValidExpectation::Latency(draft.latency)])
        }
        "throughput" => {
            let at_least = draft.at_least?;
            if let Some(load) =
                context.and_then(|context| context.load).filter(|load| at_least > load.useful_rate())
            {
                let rate = load.useful_rate();
                let part = if rate < load.transfers_per_second { " without its `failures`" } else { "" };
                let message = format!(
                    "{at_least}/s is more than the testnet's load of {rate}/s{part}: lower it, or raise `load.transfersPerSecond`"
                );
                report.problem(&format!("{path}.atLeast"), message);
            }
            Some(vec![ValidExpectation::Throughput { at_least }])
        }
        "honestPeer" => {
            let mut selection = NodeSelector::new(context?.table, &experiment.experiment.name);
            let of = fault::selected(report, &format!("{path}.of"), draft.of.as_ref()?, &mut selection)?;
            Some(vec![ValidExpectation::HonestPeer { of, within: draft.within? }])
        }
        "anonymity" => {
            let table = context?.table;
            if !(0..table.nodes().len()).any(|node| table.attack(node) == Some(Attack::Spy)) {
                report.problem(&path, "needs spies: add a group with `byzantine: spy` to the testnet");
            }
            Some(vec![ValidExpectation::Anonymity { guessed_at_most: draft.share? }])
        }
        "progress" => {
            check_longer_than_block_time(report, &path, draft, context);
            Some(vec![ValidExpectation::Progress { within: draft.within? }])
        }
        "stall" => {
            let faults = faults_after_baseline(report, &path, draft, experiment, occurrences)?;
            let lasts = faults.first().and_then(|n| experiment.faults[occurrences[*n].fault].lasts);
            if let (Some(within), Some(lasts)) = (draft.within, lasts) {
                check_stall_time(report, &format!("{path}.within"), within, lasts, context);
            }
            let within = draft.within?;
            Some(faults.into_iter().map(|fault| ValidExpectation::Stall { within, fault }).collect())
        }
        "converge" => {
            let (faults, within) =
                (faults_after_baseline(report, &path, draft, experiment, occurrences)?, draft.within?);
            check_longer_than_block_time(report, &path, draft, context);
            Some(faults.into_iter().map(|fault| ValidExpectation::Converge { within, fault }).collect())
        }
        "download" => {
            check_download(report, &path, draft.download?, experiment, context?);
            Some(vec![ValidExpectation::Download(draft.download?)])
        }
        "forks" => {
            let context = context?;
            if !context.table.is_mined() {
                let is_declared = !context.chain.has(Feature::OtherConsensus);
                let other = if is_declared { ", or give the Chain a `finality` with a `depth`" } else { "" };
                report.problem(
                    &path,
                    format!("only mined chains have temporary forks: write `agreement: {{}}`{other}"),
                );
            }
            Some(vec![ValidExpectation::Forks(draft.forks)])
        }
        "recover" => {
            let faults = faults_of(report, &path, draft, experiment, occurrences)?;
            check_longer_than_block_time(report, &path, draft, context);
            let within = draft.within?;
            Some(faults.into_iter().map(|fault| ValidExpectation::Recover { within, fault }).collect())
        }
        _ => {
            let checks =
                CheckInContext { path: &path, draft, experiment, occurrences, context }.check(report)?;
            Some(checks.into_iter().map(ValidExpectation::Check).collect())
        }
    }
}

/// Checks that the fault lasts long enough after `within` to observe a stall.
fn check_stall_time(
    report: &mut Report,
    path: &str,
    within: Duration,
    lasts: Duration,
    context: Option<&TestnetContext<'_>>,
) {
    let observed = lasts.saturating_sub(within);
    let (within, lasts) = (format_duration(within), format_duration(lasts));
    if observed.is_zero() {
        report.problem(
            path,
            format!(
                "{within} is not shorter than the fault (`for: {lasts}`): it would heal before the stall can be observed"
            ),
        );
    } else if let Some(context) = context
        && observed < context.block_time * STALL_BLOCKS
    {
        let block_time = format_duration(context.block_time);
        report.problem(
            path,
            format!(
                "{within} leaves less than {STALL_BLOCKS} blocks (blockTime {block_time}) of the fault's {lasts} \
                 to observe a stall: make the fault longer"
            ),
        );
    }
}

fn check_longer_than_block_time(
    report: &mut Report,
    path: &str,
    draft: &ExpectDraft,
    context: Option<&TestnetContext<'_>>,
) {
    if let (Some(within), Some(context)) = (draft.within, context)
        && within <= context.block_time
    {
        let block_time = format_duration(context.block_time);
        report.problem(
            &format!("{path}.within"),
            format!("{} is not longer than the testnet's blockTime ({block_time})", format_duration(within)),
        );
    }
}

/// Returns every occurrence of the fault that `after` names. Without `after`, it returns the occurrence that
/// starts last for `stall`, and otherwise the one that is healed last. All returned occurrences have the same
/// duration.
pub(super) fn faults_of(
    report: &mut Report,
    path: &str,
    draft: &ExpectDraft,
    experiment: &Draft,
    occurrences: &[Occurrence],
) -> Option<Vec<usize>> {
    if experiment.faults.is_empty() {
        report.problem(path, format!("`{}` needs a fault: add one to `faults`", draft.word));
        return None;
    }
    if let Some(after) = &draft.after {
        let found: Vec<usize> = (0..occurrences.len()).filter(|n| occurrences[*n].is_named(after)).collect();
        if found.is_empty() {
            let known: Vec<&str> = occurrences.iter().map(|occurrence| occurrence.id.as_str()).collect();
            let message = report.allowance.unknown("fault", after, &known);
            report.problem(&format!("{path}.after"), message);
        }
        return (!found.is_empty()).then_some(found);
    }
    if !repeats::is_order_known(experiment, occurrences) {
        report.problem(
            path,
            "needs `after` with a fault's name: a fault waits for an event, so the order of the faults is not known",
        );
        return None;
    }
    let time = |n: usize| {
        let occurrence = &occurrences[n];
        match draft.word {
            "stall" => occurrence.at,
            _ => occurrence
                .at
                .zip(experiment.faults[occurrence.fault].lasts)
                .map(|(at, lasts)| at.saturating_add(lasts)),
        }
    };
    (0..occurrences.len()).max_by_key(|n| time(*n)).map(|n| vec![n])
}

/// Works like [`faults_of`], but refuses a crash in the first start, which is over before the chain is known to work.
fn faults_after_baseline(
    report: &mut Report,
    path: &str,
    draft: &ExpectDraft,
    experiment: &Draft,
    occurrences: &[Occurrence],
) -> Option<Vec<usize>> {
    let faults = faults_of(report, path, draft, experiment, occurrences)?;
    let mut points = faults.iter().filter_map(|n| experiment.faults[occurrences[*n].fault].before.as_ref());
    if points.any(|point| point.phase == CrashPhase::FirstStart) {
        report.problem(
            path,
            "cannot judge a crash in the first start, which precedes the baseline: write `recover`",
        );
    }
    Some(faults)
}

impl TestnetContext<'_> {
    pub fn check(&self, report: &mut Report, experiment: &Experiment) -> Option<ValidExperiment> {
        let draft = Draft::of(report, experiment.clone());
        check(report, &draft, Some(self))
    }
}
