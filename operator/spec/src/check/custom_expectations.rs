//! Checks `log`, `metric`, `query`, `check`, `script` and `durability`. Expressions are checked later by their chain,
//! and programs in the place where they will run.

use std::{collections::BTreeMap, time::Duration};

use super::experiment::{LATEST_START, LONGEST_WATCH, TestnetContext, bounded, faults_of};
use super::repeats::Occurrence;
use super::trigger::check_height;
use super::{NodeSelector, fault, shell};
use crate::capabilities::Feature;
use crate::checks::{
    LogCheck, MAX_DURABLE, MAX_SOURCE, MetricCheck, OfChain, QueryCheck, Script, ScriptCheck, Seen,
    ValidCheck, ValidLog, ValidMetric, ValidQuery, ValidScript,
};
use crate::expectation::Expectation;
use crate::read::experiment::{Draft, ExpectDraft};
use crate::report::Report;
use crate::units::format_duration;
use crate::valid::{NodeIndex, ValidExpectation};
use crate::{ChainCheck, NamedCheck, chain_checks, suggest};

const QUERY_WITHIN: Duration = Duration::from_secs(5);
const SCRIPT_WITHIN: Duration = Duration::from_mins(1);
/// The maximum size of a compiled pattern. An experiment can have up to a hundred patterns.
const PATTERN_BYTES: usize = 2 << 20;

/// A check's position in its experiment, with the context that is needed to validate it.
pub(super) struct CheckInContext<'a> {
    /// The path of the check, such as `spec.expect[0].log`.
    pub path: &'a str,
    pub draft: &'a ExpectDraft,
    pub experiment: &'a Draft,
    pub occurrences: &'a [Occurrence],
    pub context: Option<&'a TestnetContext<'a>>,
}

impl CheckInContext<'_> {
    /// Validates the check. If it names a fault, the result has a check for each occurrence of that fault.
    pub fn check(&self, report: &mut Report) -> Option<Vec<ValidCheck>> {
        let one = match self.draft.check.as_ref()? {
            Expectation::Log(log) => return self.log(report, log),
            Expectation::Metric(metric) => self.metric(report, metric),
            Expectation::Query(query) => self.query(report, query),
            Expectation::Check(named) => return self.of_chain(report, named),
            Expectation::Script(script) => self.script(report, script),
            Expectation::Durability {} => self.durability(report),
            _ => None,
        };
        one.map(|one| vec![one])
    }

    fn field(&self, name: &str) -> String {
        format!("{}.{name}", self.path)
    }

    /// Returns whether a field was omitted. An unreadable field does not count, because it has already been
    /// reported.
    fn is_absent<T>(&self, report: &Report, name: &str, value: Option<&T>) -> bool {
        value.is_none() && report.was_read(&self.field(name))
    }

    /// Returns the text of whichever of two alternative fields is set. Reports a problem unless exactly one
    /// is set.
    fn either<'t>(
        &self,
        report: &mut Report,
        names: [&str; 2],
        texts: [Option<&'t String>; 2],
    ) -> Option<&'t str> {
        let [first, second] = names;
        let (name, text) = match texts {
            [Some(text), None] => (first, text),
            [None, Some(text)] => (second, text),
            _ => {
                if names.iter().all(|name| report.was_read(&self.field(name))) {
                    report.problem(self.path, format!("needs either `{first}` or `{second}`"));
                }
                return None;
            }
        };
        is_source(report, &self.field(name), text).then_some(text)
    }

    fn nodes(&self, report: &mut Report, of: Option<&[String]>) -> Option<Vec<NodeIndex>> {
        let table = self.context?.table;
        if let Some(of) = of {
            let mut selection = NodeSelector::new(table, &self.experiment.experiment.name);
            return fault::selected(report, &self.field("of"), of, &mut selection);
        }
        if let Err(problem) = table.allowance.spend(table.nodes().len()) {
            report.problem(self.path, problem);
            return None;
        }
        let honest: Vec<NodeIndex> = table.honest().collect();
        if honest.is_empty() {
            report.problem(self.path, "the testnet has no honest node: name some in `of`");
        }
        Some(honest)
    }

    fn log(&self, report: &mut Report, log: &LogCheck) -> Option<Vec<ValidCheck>> {
        let of = self.nodes(report, log.of.as_deref());
        let pattern = self.either(report, ["never", "seen"], [log.never.as_ref(), log.seen.as_ref()])?;
        let path = self.field(if log.never.is_some() { "never" } else { "seen" });
        log_pattern(report, &path, pattern);
        let all = if log.never.is_some() {
            if log.within.is_some() || log.after.is_some() {
                report.problem(self.path, "`never` applies to the whole run: remove `within` and `after`");
            }
            vec![None]
        } else {
            if self.is_absent(report, "within", log.within.as_ref()) {
                report.problem(&self.field("within"), "is missing: write for example `within: 10s`");
            }
            let within = log.within?;
            let faults = match log.after {
                Some(_) => {
                    let named = faults_of(report, self.path, self.draft, self.experiment, self.occurrences)?;
                    named.into_iter().map(Some).collect()
                }
                None => vec![None],
            };
            faults.into_iter().map(|after| Some(Seen { within, after })).collect()
        };
        let of = of?;
        let turn_of = |seen: &Option<Seen>| self.occurrences[seen.as_ref()?.after?].node;
        let in_turn: Vec<NodeIndex> = all.iter().filter_map(turn_of).collect();
        // In a rolling upgrade, a node only has to log the line in its own turn.
        let valid = |seen: Option<Seen>| {
            let must_log = |node: &NodeIndex| turn_of(&seen) == Some(*node) || !in_turn.contains(node);
            let of: Vec<NodeIndex> = of.iter().copied().filter(must_log).collect();
            (!of.is_empty()).then(|| ValidCheck::Log(ValidLog { pattern: pattern.to_owned(), of, seen }))
        };
        Some(all.into_iter().filter_map(valid).collect())
    }

    fn metric(&self, report: &mut Report, metric: &MetricCheck) -> Option<ValidCheck> {
        let MetricCheck { at_least, at_most, when, .. } = *metric;
        if self.is_absent(report, "atLeast", at_least.as_ref())
            && self.is_absent(report, "atMost", at_most.as_ref())
        {
            report.problem(self.path, "has no bound: write for example `atMost: 0`");
        }
        if let Some((least, most)) = at_least.zip(at_most).filter(|(least, most)| least > most) {
            report.problem(&self.field("atLeast"), format!("{least} is more than `atMost`, {most}"));
        }
        let of = self.nodes(report, metric.of.as_deref());
        self.metrics_port(report, metric.port.as_deref(), of.as_deref().unwrap_or_default());
        let path = self.field("series");
        is_source(report, &path, &metric.series).then_some(())?;
        let series = metric.series.parse().map_err(|why: String| report.problem(&path, why)).ok()?;
        Some(ValidCheck::Metric(ValidMetric {
            series,
            port: metric.port.clone(),
            at_least,
            at_most,
            when,
            of: of?,
        }))
    }

    /// Checks that each of the nodes serves metrics, on the named port if there is one.
    fn metrics_port(&self, report: &mut Report, port: Option<&str>, nodes: &[NodeIndex]) {
        let Some(context) = self.context else { return };
        let lack_of = |node: &NodeIndex| {
            let chain = context.table.declaration_of(*node)?;
            let processes = context.table.processes(*node);
            let (field, path) = match port.map(|name| (name, chain.named_port(name))) {
                None => ("ports.metrics".to_owned(), chain.metrics_path()),
                Some((name, Ok(port))) => {
                    if let Some(process) =
                        port.process.as_ref().filter(|it| processes.running_name(it).is_none())
                    {
                        let node = context.table.name(*node);
                        return Some(format!(
                            "`{node}` has no process `{process}`: name other nodes in `of`"
                        ));
                    }
                    (format!("ports.named.{name}.metricsPath"), processes.metrics_path(port))
                }
                Some((_, Err(unknown))) => return Some(unknown),
            };
            path.is_none().then(|| {
                let other =
                    chain.ports.named.iter().find(|(_, other)| processes.metrics_path(other).is_some());
                let hint = other.map_or_default(|(name, _)| format!(", or write `port: {name}`"));
                format!("needs `{field}` in the Chain `{}`: add it there{hint}", chain.name)
            })
        };
        let path = if port.is_some() { self.field("port") } else { self.path.to_owned() };
        if port.is_some() && context.chain.has(Feature::Admin) {
            report.problem(&path, "the built-in chain has no named ports: remove it");
        } else if let Some(lack) = nodes.iter().find_map(lack_of) {
            report.problem(&path, lack);
        }
    }

    fn query(&self, report: &mut Report, query: &QueryCheck) -> Option<ValidCheck> {
        self.time_to_ask(report, query.within);
        let expression =
            self.either(report, ["holds", "equal"], [query.holds.as_ref(), query.equal.as_ref()]);
        let of = self.nodes(report, query.of.as_deref())?;
        let is_compared = query.equal.is_some();
        if is_compared && of.len() < 2 {
            report.problem(self.path, "`equal` needs two nodes or more: a single one agrees with itself");
        }
        Some(ValidCheck::Query(ValidQuery {
            expression: expression?.trim().to_owned(),
            is_compared,
            within: query.within.unwrap_or(QUERY_WITHIN),
            of,
            of_chain: None,
        }))
    }

    fn time_to_ask(&self, report: &mut Report, within: Option<Duration>) {
        if within.is_some_and(|within| within < Duration::from_secs(1)) {
            report.problem(&self.field("within"), "is too short to ask the nodes: the minimum is 1s");
        }
    }

    fn of_chain(&self, report: &mut Report, named: &NamedCheck) -> Option<Vec<ValidCheck>> {
        let NamedCheck { name, within, of } = named;
        self.time_to_ask(report, *within);
        let nodes = self.nodes(report, of.as_deref()).filter(|_| report.was_read(&self.field("name")))?;
        let context = self.context?;
        let checks = chain_queries(context, name, &nodes, |default| within.unwrap_or(default));
        if checks.is_empty() {
            let all = nodes.iter().flat_map(|node| chain_checks::all_of(context.table.declaration_of(*node)));
            let known: BTreeMap<&str, &ChainCheck> =
                all.map(|(name, check)| (name.as_str(), check)).collect();
            let problem = match known.get(name.as_str()).and_then(|check| check.condition.as_ref()) {
                Some(condition) => format!(
                    "applies only if `{}`, which holds for none of the nodes: remove it",
                    condition.trim()
                ),
                None if known.is_empty() => "the chain of these nodes has no `checks`: remove it".to_owned(),
                None => suggest::unknown("check", name, &known.into_keys().collect::<Vec<_>>()),
            };
            report.problem(&self.field("name"), problem);
            return None;
        }
        Some(checks)
    }

    fn script(&self, report: &mut Report, check: &ScriptCheck) -> Option<ValidCheck> {
        bounded(report, &self.field("at"), check.at, (Duration::ZERO, LATEST_START));
        let baseline = self.experiment.experiment.baseline();
        if check.at.is_some_and(|at| at < baseline) {
            let lasts = format_duration(baseline);
            let message = format!("is within the baseline of {lasts}: raise it, or lower `baseline`");
            report.problem(&self.field("at"), message);
        }
        if let Some(height) = check.height {
            check_height(report, &self.field("height"), height);
        }
        bounded(report, &self.field("afterPrevious"), check.after_previous, (Duration::ZERO, LATEST_START));
        let starts = [check.at.is_some(), check.height.is_some(), check.after_previous.is_some()];
        if starts.into_iter().filter(|is_given| *is_given).count() > 1 {
            report.problem(self.path, "has more than one of `at`, `height` and `afterPrevious`: keep one");
        }
        let inside = if let Some(selectors) = &check.inside {
            self.script_in_nodes(report, &check.script, selectors)?
        } else {
            script(report, self.path, &check.script);
            Vec::new()
        };
        Some(ValidCheck::Script(ValidScript {
            script: check.script.clone(),
            folder: self.experiment.experiment.folder.clone(),
            within: check.within.unwrap_or(SCRIPT_WITHIN),
            at: check.at,
            height: check.height,
            after_previous: check.after_previous,
            inside,
        }))
    }

    /// Checks a script that runs inside nodes, and returns these nodes.
    fn script_in_nodes(
        &self,
        report: &mut Report,
        written: &Script,
        selectors: &[String],
    ) -> Option<Vec<NodeIndex>> {
        let unused = [("image", written.image.is_some()), ("user", written.user.is_some())];
        for (name, _) in unused.into_iter().filter(|(_, is_given)| *is_given) {
            report.problem(
                &self.field(name),
                format!("with `in`, the script has the node's {name}: remove it"),
            );
        }
        // These variables look like a shell's syntax, but need no shell.
        let replace = |run: String, name: &str| run.replace(&format!("$({name})"), name);
        let run = ScriptCheck::NODE_VARIABLES.into_iter().fold(written.run.clone(), replace);
        script(report, self.path, &Script { run, image: None, user: None });
        let mut selection = NodeSelector::new(self.context?.table, &self.experiment.experiment.name);
        fault::selected(report, &self.field("in"), selectors, &mut selection)
    }

    fn durability(&self, report: &mut Report) -> Option<ValidCheck> {
        let context = self.context?;
        if let Some(lack) = context.chain.lack_of(Feature::Load) {
            report.problem(self.path, format!("{lack}, with `block.transactions`"));
            return None;
        }
        let Some(rate) = context.load.map(|load| load.transfers_per_second) else {
            report.problem(self.path, "`durability` needs a load: add `load` to the testnet");
            return None;
        };
        let experiment = &self.experiment.experiment;
        let heal = |one: &Occurrence| Some(one.at?.saturating_add(self.experiment.faults[one.fault].lasts?));
        let healed = self.occurrences.iter().filter_map(heal).max().unwrap_or(experiment.baseline());
        let sent = healed.saturating_add(experiment.settle()).as_secs().saturating_mul(rate.into());
        if sent > MAX_DURABLE as u64 {
            let message = format!(
                "the run sends {sent} transactions, and at most {MAX_DURABLE} are kept: shorten it, or lower `load.transfersPerSecond`"
            );
            report.problem(self.path, message);
        }
        Some(ValidCheck::Durability)
    }
}

/// Returns a query for each different check with this name, because the nodes may run several Chains. `within`
/// turns the Chain's limit into that of the query.
fn chain_queries(
    context: &TestnetContext<'_>,
    name: &str,
    nodes: &[NodeIndex],
    within: impl Fn(Duration) -> Duration,
) -> Vec<ValidCheck> {
    let mut checks: Vec<(&ChainCheck, Vec<NodeIndex>)> = Vec::new();
    for (check, node) in nodes.iter().filter_map(|node| Some((context.table.check(*node, name)?, *node))) {
        match checks.iter_mut().find(|(other, _)| *other == check) {
            Some((_, nodes)) => nodes.push(node),
            None => checks.push((check, vec![node])),
        }
    }
    let query = |(check, of): (&ChainCheck, Vec<NodeIndex>)| {
        let blocks = context.block_time.saturating_mul(check.within_blocks.unwrap_or_default());
        let is_witness =
            |node: &NodeIndex| check.ask_peers && context.table.check(*node, name) == Some(check);
        let of_chain = OfChain {
            name: name.to_owned(),
            about: check.about.clone(),
            each_block: check.each_block,
            witnesses: context.table.honest().filter(is_witness).collect(),
        };
        ValidCheck::Query(ValidQuery {
            expression: check.holds.trim().to_owned(),
            is_compared: false,
            within: within(QUERY_WITHIN.saturating_add(blocks).min(LONGEST_WATCH)),
            of,
            of_chain: Some(of_chain),
        })
    };
    checks.into_iter().map(query).collect()
}

/// Returns the checks that `recover` brings with it. An experiment that lists one decides its nodes and its limit.
/// Any other gets at least the limit of `recover`, because blocks may take much longer than `blockTime`.
pub(super) fn implied_checks(
    draft: &Draft,
    expect: &[ValidExpectation],
    context: &TestnetContext<'_>,
) -> Vec<ValidCheck> {
    let limit = |one: &ValidExpectation| match one {
        ValidExpectation::Recover { within, .. } => Some(*within),
        _ => None,
    };
    let Some(to_recover) = expect.iter().filter_map(limit).max() else { return Vec::new() };
    let is_listed = |name: &String| {
        draft.expect.iter().any(|it| matches!(&it.check, Some(Expectation::Check(own)) if own.name == *name))
    };
    let nodes: Vec<NodeIndex> = context.table.honest().collect();
    let implied = context.table.recovery_checks().into_iter().filter(|name| !is_listed(name));
    implied.flat_map(|name| chain_queries(context, name, &nodes, |default| default.max(to_recover))).collect()
}

/// Checks that each script with `afterPrevious` follows a script that runs before the end of the run.
pub(super) fn order_of_scripts(report: &mut Report, draft: &Draft) {
    let mut has_previous = false;
    for (n, expectation) in draft.expect.iter().enumerate() {
        let Some(Expectation::Script(script)) = &expectation.check else { continue };
        if script.after_previous.is_some() && !has_previous {
            let message =
                "has no script to follow: list one with `at` or `height` just before it, or write `at`";
            report.problem(&format!("spec.expect[{n}].script.afterPrevious"), message);
        }
        has_previous = !script.runs_at_end();
    }
}

/// Checks a regular expression for the lines of a log.
pub(super) fn log_pattern(report: &mut Report, path: &str, pattern: &str) {
    if !is_source(report, path, pattern) {
        return;
    }
    match regex::bytes::RegexBuilder::new(pattern).size_limit(PATTERN_BYTES).build() {
        Ok(compiled) if compiled.is_match(b"") && compiled.is_match(b"\0") => {
            report.problem(path, "matches every line: check for a `|` at either end, or a `*`");
        }
        Ok(_) if escapes_line_break(pattern) => {
            report.problem(path, "has `\\n`, but each line is matched alone: look for one of the lines");
        }
        Ok(_) if pattern.contains('\n') => {
            report.problem(path, "has a line break, which no line has: in YAML write `|-` or `>-`");
        }
        Ok(_) => {}
        Err(error) => {
            // The lines before the last one repeat the pattern.
            let said = error.to_string();
            let why = said.lines().last().unwrap_or_default().trim_start_matches("error: ");
            report.problem(path, format!("is not a regular expression: {why}"));
        }
    }
}

fn is_source(report: &mut Report, path: &str, text: &str) -> bool {
    if text.trim().is_empty() {
        report.problem(path, "is empty");
    } else if text.len() > MAX_SOURCE {
        report.problem(path, format!("has {} bytes: at most {MAX_SOURCE} are allowed", text.len()));
    } else {
        return true;
    }
    false
}

/// Checks a script. `path` is the path of the map that contains the script's fields.
pub(super) fn script(report: &mut Report, path: &str, script: &Script) {
    if let Some(image) = &script.image {
        is_source(report, &format!("{path}.image"), image);
    }
    if let Some(user) = script.user {
        super::testnet::between(
            report,
            &format!("{path}.user"),
            user.into(),
            0,
            i32::MAX.unsigned_abs().into(),
        );
    }
    let path = format!("{path}.run");
    if !is_source(report, &path, &script.run) {
        return;
    }
    let words = script.words();
    if words.first().is_none_or(String::is_empty) {
        report.problem(&path, "names no program, or has a quote that is not closed");
    } else if let Some(part) = shell::syntax_in(&script.run) {
        report.problem(
            &path,
            format!("no shell runs it, so {part} would be an argument: write `sh -c '...'`, or quote it"),
        );
    }
}

/// Returns whether the pattern contains `\n` outside a character class. `[^\n]` does not count.
fn escapes_line_break(pattern: &str) -> bool {
    let mut is_in_class = false;
    let mut rest = pattern.chars();
    while let Some(next) = rest.next() {
        match next {
            '\\' if rest.next() == Some('n') && !is_in_class => return true,
            '[' => is_in_class = true,
            ']' => is_in_class = false,
            _ => {}
        }
    }
    false
}
