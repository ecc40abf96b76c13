//! `netsplit run`: runs an experiment, and prints its timeline and verdict. Once its testnet is being
//! launched, every run ends with a verdict and a report. A command that runs many experiments creates a
//! [`Run`] for each.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};
use futures::TryStreamExt as _;
use netsplit_control::progress::RunEvent;
use netsplit_outcome::RunOutcome;
use netsplit_plan::experiment::{ExitCode, Phase, Problem, Reason};
use netsplit_proto::control::Testnet as State;
use netsplit_report::{
    self as report,
    logs::{self, Log},
};
use netsplit_spec::{Experiment, Testnet};
use serde::Serialize;

use super::{
    apply,
    event_log::{self, EventLog},
    first_start::FirstStart,
    page,
    request::{self, Request, Selection},
    start::{self, Goal},
    suite,
};
use crate::{
    admission::{Candidate, Purpose},
    cli::RunArgs,
    kept_reports, output,
    problem::{self, Usage},
    shutdown::{Interrupt, Interrupted, Signal},
    targets::{Found, Handle, Launched, Need, RequestedExperiment, Target, Updates},
    units,
};

/// How long to wait for the verdict of an interrupted run, which first heals its faults. This time and the
/// nodes' shutdown together fit into the ten seconds that CI systems and container runtimes allow.
const END_DEADLINE: Duration = Duration::from_secs(4);
/// How long to wait for the testnet's final state.
const LOOK_DEADLINE: Duration = Duration::from_secs(2);

pub async fn run(target: &dyn Target, args: &RunArgs) -> Result<ExitCode> {
    match request::select(target.rules(), args)? {
        Selection::One(request) => Ok(run_single(target, args, &request).await?.outcome.verdict.exit_code()),
        Selection::Suite(files) => suite::run(target, args, files).await,
    }
}

async fn run_single(target: &dyn Target, args: &RunArgs, request: &Request) -> Result<Finished> {
    output::survive_closed_output();
    let interrupt = Interrupt::catch(&[Signal::CtrlC, Signal::Terminate])?;
    let options = Options {
        report: args.report.as_deref(),
        is_in_suite: false,
        timeout: args.timeout,
        keep: args.keep,
        output: if args.json { Output::Json } else { Output::Text },
    };
    let run = Run::new(target, &request.asked, options, &interrupt);
    match apply::for_run(target, request, &interrupt).await {
        Ok(Some(found)) => run.on_running(&found).await,
        Ok(None) => run.on_new(&request.find_testnet()?).await,
        Err(error) if error.is::<Interrupted>() => {
            run.prepare(&[])?;
            run.conclude(Ended::before_launch(error), &[]).await
        }
        Err(error) => Err(error),
    }
}

/// The options for executing and printing one run.
#[derive(Clone, Copy)]
pub(super) struct Options<'a> {
    /// The directory for the report. Any earlier report is removed from it. Without one, a run that does not pass
    /// leaves its report in the state directory.
    pub report: Option<&'a Path>,
    /// Whether the run is one of many, in which case its report has no JUnit file of its own.
    pub is_in_suite: bool,
    /// How long to wait for the testnet's first final block.
    pub timeout: Option<units::Duration>,
    /// Whether a testnet that the run starts is left running afterwards.
    pub keep: bool,
    pub output: Output,
}

/// Where the timeline and the verdict are printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    /// Both are printed to standard output.
    Text,
    /// The verdict is printed to standard output as JSON, and the timeline to standard error.
    Json,
    /// Both are printed to standard error.
    Stderr,
    /// The timeline is printed to standard error, and the command prints its own result.
    Progress,
    /// Neither is printed, because the command prints its own line for each run. Errors still go to standard
    /// error.
    Quiet,
}

/// A run that has its verdict.
pub(super) struct Finished {
    pub outcome: RunOutcome,
    /// Whether the report was written to the requested directory.
    pub has_report: bool,
    /// The directory of a report that was written to any other place.
    pub other_report: Option<PathBuf>,
    /// See [`FirstStart::lasted`].
    pub first_start: Option<Duration>,
}

/// What `--json` prints.
#[derive(Serialize)]
struct Printed {
    #[serde(flatten)]
    outcome: RunOutcome,
    /// See [`Finished::other_report`].
    #[serde(skip_serializing_if = "Option::is_none")]
    report: Option<String>,
}

/// One execution of an experiment. It returns an error only if the run is rejected before it starts. Every
/// other outcome becomes a verdict.
pub(super) struct Run<'a> {
    target: &'a dyn Target,
    options: Options<'a>,
    asked: &'a RequestedExperiment,
    /// The name under which the testnet runs. It differs from the configured name if that one is in use.
    name: String,
    interrupt: &'a Interrupt,
    event_log: EventLog,
    /// Whether the testnet has started. A later error is reported as `RunBrokeOff` rather than
    /// `TestnetNotStarted`.
    is_up: bool,
    first_start: FirstStart,
    /// The testnet's spec, once it is known.
    testnet: Option<Testnet>,
    warnings: Vec<String>,
}

/// How a run ended without an error.
enum Ended {
    /// The run produced a verdict.
    Judged(Box<RunOutcome>),
    /// A signal ended the run before it had a verdict. The text is the reason.
    Early(String),
}

impl Ended {
    fn before_up(signal: Signal) -> Self {
        Self::Early(format!("ended by {} before the testnet was up", signal.name()))
    }

    /// Converts an interruption into an aborted run, and passes any other error on.
    fn before_launch(error: anyhow::Error) -> Result<Self> {
        error.downcast().map(|Interrupted(signal)| Self::before_up(signal))
    }
}

impl<'a> Run<'a> {
    pub fn new(
        target: &'a dyn Target,
        asked: &'a RequestedExperiment,
        options: Options<'a>,
        interrupt: &'a Interrupt,
    ) -> Self {
        let name = asked.experiment.testnet.clone();
        Self {
            target,
            options,
            asked,
            name,
            interrupt,
            event_log: EventLog::of(&asked.experiment),
            is_up: false,
            first_start: FirstStart::default(),
            testnet: None,
            warnings: Vec::new(),
        }
    }

    /// Admits and starts the testnet, runs the experiment, writes the report, and takes the testnet down.
    pub async fn on_new(self, testnet: &Testnet) -> Result<Finished> {
        let (target, keep, mut launched) = (self.target, self.options.keep, None);
        let finished = self.on_new_keeping(testnet, &mut launched).await;
        match launched {
            Some(Launched { name, .. }) if keep => {
                say(&format!(
                    "{name} stays up: `{} down -t {name}` deletes it with its data",
                    target.command()
                ));
            }
            Some(launched) => take_down(launched).await,
            None => {}
        }
        finished
    }

    /// Works like [`Self::on_new`], but leaves the testnet in `kept`, even after an error.
    pub async fn on_new_keeping(
        mut self,
        testnet: &Testnet,
        kept: &mut Option<Launched>,
    ) -> Result<Finished> {
        // Errors in the files leave the report's directory alone, and an unusable directory waits for no pull.
        let candidate = Candidate::new(self.target, testnet.clone(), Purpose::run(&self.asked.experiment))?;
        let testnet = &candidate.testnet().clone();
        let nodes = netsplit_spec::node_names(testnet);
        self.prepare(&nodes)?;
        self.use_testnet(testnet.clone());
        let launch = async {
            let admitted = self.interrupt.unless_signalled(Box::pin(candidate.admit())).await??;
            let plural = if nodes.len() == 1 { "" } else { "s" };
            self.print_progress(&format!("starting {} ({} node{plural})", testnet.name, nodes.len()));
            admitted.launch(!self.options.keep, self.interrupt).await
        };
        let launched = match launch.await {
            Ok(launched) => kept.insert(launched),
            // Do not read any logs, because a testnet with that name may belong to another user.
            Err(error) => return self.conclude(Ended::before_launch(error), &[]).await,
        };
        self.name.clone_from(&launched.name);
        let ended = self.start_and_follow(launched, testnet).await;
        self.conclude(ended, &nodes).await
    }

    /// Runs the experiment on a testnet that an earlier run has [kept](Self::on_new_keeping), and writes the report.
    pub async fn on_kept(mut self, launched: &Launched, testnet: &Testnet) -> Result<Finished> {
        let nodes = netsplit_spec::node_names(testnet);
        self.prepare(&nodes)?;
        self.use_testnet(testnet.clone());
        self.name.clone_from(&launched.name);
        let ended = self.follow(&*launched.handle, false).await;
        self.conclude(ended, &nodes).await
    }

    /// Runs the experiment on a user's testnet that [`apply`] has checked, and writes the report.
    pub async fn on_running(mut self, found: &Found) -> Result<Finished> {
        let nodes: Vec<String> = found.state.nodes.iter().map(|node| node.name.clone()).collect();
        self.prepare(&nodes)?;
        say(&format!("running {} on {}, which is already up", self.asked.experiment.name, found.name()));
        // Show which software the nodes run, because after an upgrade it differs from the testnet's file.
        eprint!("{}", super::status::software(&found.state.nodes).trim_start());
        self.use_testnet(found.handle.current_spec().await?);
        let ended = self.follow(&*found.handle, false).await;
        self.conclude(ended, &nodes).await
    }

    fn use_testnet(&mut self, testnet: Testnet) {
        self.warnings.extend(self.target.rules().warn(&testnet));
        self.testnet = Some(testnet);
    }

    fn print_progress(&self, line: &str) {
        if self.options.output != Output::Quiet {
            say(line);
        }
    }

    fn prepare(&self, nodes: &[String]) -> Result<(), Usage> {
        self.options.report.map_or(Ok(()), |dir| report::prepare(dir, nodes))
    }

    async fn start_and_follow(&mut self, launched: &mut Launched, testnet: &Testnet) -> Result<Ended> {
        let start_timeout = start::start_timeout(self.target, testnet, self.options.timeout);
        let is_quiet = self.options.output == Output::Quiet;
        let (goal, reached) = if testnet.interpose.first_start {
            (Goal::Launched, "waits for the experiment")
        } else {
            (Goal::FirstFinal, "is up: first block final")
        };
        tokio::select! {
            state = start::wait_for(goal, self.target, launched, start_timeout, is_quiet, &mut self.first_start) => {
                let lasted = launched.since.elapsed().as_secs_f64();
                self.print_progress(&format!("{} {reached} after {lasted:.1} s", state?.name));
            }
            signal = self.interrupt.signalled() => return Ok(Ended::before_up(signal)),
        }
        self.follow(&*launched.handle, true).await
    }

    /// Runs the experiment and prints its timeline as it happens.
    async fn follow(&mut self, handle: &dyn Handle, begins_with_testnet: bool) -> Result<Ended> {
        self.is_up = true;
        let ready = async {
            if let Some(testnet) = &self.testnet {
                handle.fetch_images(testnet, Need::Upgrades(&self.asked.experiment)).await?;
            }
            anyhow::Ok(page::for_run(handle).await)
        };
        let ready = self.interrupt.unless_signalled(ready).await;
        match ready {
            Ok(address) => self.print_progress(&address?),
            Err(Interrupted(signal)) => return Ok(Ended::Early(format!("ended by {}", signal.name()))),
        }
        // A signal does not interrupt this call, because an experiment that was created without our knowledge
        // could not be aborted.
        let mut events = handle.run(self.asked, begins_with_testnet).await?;
        let Self { event_log, options, interrupt, .. } = self;
        let judged = tokio::select! {
            judged = print_events(&mut events, event_log, options.output) => Ok(judged),
            signal = interrupt.signalled() => Err(signal),
        };
        let ended = match judged {
            Ok(judged) => judged.map(Ended::Judged),
            Err(signal) => Ok(self.end_early(handle, &mut events, signal.name()).await),
        };
        drop(events);
        if matches!(&ended, Err(error) if !problem::is_usage(error)) {
            say(&handle.diagnosis().await);
        }
        if !matches!(ended, Ok(Ended::Judged(_)))
            && let Err(error) = handle.abort(self.asked).await
        {
            say(&format!("error: cannot abort the experiment: {error:#}"));
        }
        ended
    }

    /// Asks the run to heal its faults and return its verdict. If no verdict arrives in time, the outcome is
    /// built from the events so far.
    async fn end_early(
        &mut self,
        handle: &dyn Handle,
        events: &mut Updates<RunEvent>,
        signal: &str,
    ) -> Ended {
        // One signal ends all runs of a search or a suite.
        static NOTICE: std::sync::Once = std::sync::Once::new();
        NOTICE.call_once(|| {
            say(&format!(
                "{signal}: healing faults, then writing the report; press Ctrl-C again to exit immediately"
            ));
        });
        let reason = format!("ended by {signal}");
        let judged = async {
            anyhow::ensure!(handle.end_run(&reason).await?, "an interrupted run has no verdict here");
            print_events(events, &mut self.event_log, self.options.output).await
        };
        let judged = tokio::time::timeout(END_DEADLINE, judged).await;
        match judged {
            Ok(Ok(outcome)) => Ended::Judged(outcome),
            _ => Ended::Early(reason),
        }
    }

    /// Prints the verdict and writes the report, with the logs of these nodes if the run did not pass. A
    /// usage error is returned to the caller.
    async fn conclude(&self, ended: Result<Ended>, nodes: &[String]) -> Result<Finished> {
        self.interrupt.mark_shutting_down();
        let state = self.look().await;
        let mut outcome = match ended {
            Ok(Ended::Judged(outcome)) => *outcome,
            Ok(Ended::Early(why)) => {
                self.event_log.end(Phase::Aborted, Problem::new(Reason::Interrupted, why), state.as_ref())
            }
            Err(error) if problem::is_usage(&error) => return Err(error),
            Err(error) => {
                // A verdict that is printed as text ends with the same words.
                if matches!(self.options.output, Output::Json | Output::Quiet) {
                    say(&format!("error: {error:#}"));
                }
                let reason = if self.is_up { Reason::RunBrokeOff } else { start::reason_of(&error) };
                let why = Problem::new(reason, format!("{error:#}"));
                self.event_log.end(Phase::Invalid, why, state.as_ref())
            }
        };
        if let Some(state) = &state {
            event_log::add_hangs(&mut outcome, state);
        }
        outcome.warnings.clone_from(&self.warnings);
        // Some events were observed late.
        outcome.timeline.sort_by_key(|event| event.at_ms);
        let has_passed = outcome.verdict.phase == Phase::Passed;
        let mut written = if has_passed { Vec::new() } else { self.read_logs(nodes, state.as_ref()).await };
        for log in &mut written {
            log.restore_last_lines(&outcome.exits);
        }
        outcome.logs = logs::summarize(&written, true);
        let report = if has_passed && self.options.report.is_none() {
            None
        } else {
            let kept = self.keep_report(&outcome, &written);
            kept.inspect_err(|error| say(&format!("error: cannot write the report: {error:#}"))).ok()
        };
        let has_report = report.is_some() && report.as_deref() == self.options.report;
        // A command that prints its own line for each run knows only the directory that it has asked for.
        if let Some(dir) = report.as_ref().filter(|_| !has_report || self.options.output != Output::Quiet) {
            say(&format!("report: {}", dir.join("report.html").display()));
            if !written.is_empty() {
                self.print_progress(&format!(
                    "logs of the nodes: {}",
                    dir.join(logs::FOLDER).join("*.log").display()
                ));
            }
        }
        let other_report = report.filter(|_| !has_report);
        match self.options.output {
            Output::Text => print_verdict(&format!("\n{}", netsplit_report::summary(&outcome).trim_end())),
            Output::Json => print_verdict(
                &serde_json::to_string_pretty(&Printed {
                    outcome: outcome.brief(),
                    report: other_report.as_ref().map(|dir| dir.display().to_string()),
                })
                .context("cannot write the verdict as JSON")?,
            ),
            Output::Stderr => say(&format!("\n{}", netsplit_report::summary(&outcome))),
            Output::Progress | Output::Quiet => {}
        }
        Ok(Finished { outcome, has_report, other_report, first_start: self.first_start.lasted })
    }

    /// Writes the report into the requested directory, or else into the state directory. If that fails, it uses a new
    /// temporary folder. Returns the folder.
    fn keep_report(&self, outcome: &RunOutcome, logs: &[Log]) -> Result<PathBuf> {
        let (experiment, testnet) = (&self.asked.experiment, self.testnet.as_ref());
        let program = command_to_repeat(self.target, experiment, testnet);
        let about = report::About::of(&program, outcome.started_ms, experiment, testnet)?;
        let wanted = self.options.report;
        let write =
            if self.options.is_in_suite && wanted.is_some() { report::write_in_suite } else { report::write };
        let dir = wanted.map_or_else(|| kept_reports::create(&experiment.name), |dir| Ok(dir.to_owned()));
        let written = dir.and_then(|dir| {
            write(&dir, outcome, &about, logs)
                .with_context(|| format!("the report is not in {}", dir.display()))?;
            Ok(dir)
        });
        written.or_else(|error| {
            say(&format!("error: {error:#}"));
            report::write_elsewhere(outcome, &about, logs)
        })
    }

    /// Returns the testnet's state if it still responds.
    async fn look(&self) -> Option<State> {
        let found = self.target.get(&self.name);
        let found = tokio::time::timeout(LOOK_DEADLINE, found).await.ok()?;
        found.ok().flatten().map(|found| found.state)
    }

    async fn read_logs(&self, nodes: &[String], state: Option<&State>) -> Vec<Log> {
        let mut logs = Vec::with_capacity(nodes.len());
        for name in nodes {
            let read = self.target.end_of_log(&self.name, name, logs::share(nodes.len())).await;
            let bytes = read.unwrap_or_else(|error| format!("{error:#}\n").into_bytes());
            let known = state.and_then(|state| state.nodes.iter().find(|node| node.name == *name));
            logs.push(Log {
                node: name.clone(),
                state: known.map_or_default(|node| node.state_text.clone()),
                bytes,
            });
        }
        logs
    }
}

/// Returns the start of a command line that repeats a run.
pub(super) fn command_to_repeat(
    target: &dyn Target,
    experiment: &Experiment,
    testnet: Option<&Testnet>,
) -> String {
    let is_on_host = testnet.is_some_and(|testnet| target.rules().overrides_images(experiment, testnet));
    if is_on_host { format!("{} --images never", target.command()) } else { target.command() }
}

/// Removes the testnet of a run. A failed cleanup does not change the verdict.
pub(super) async fn take_down(launched: Launched) {
    if let Err(error) = launched.handle.end().await {
        say(&format!("error: cannot take down {}: {error:#}", launched.name));
    }
}

/// Prints the timeline until the verdict.
async fn print_events(
    events: &mut Updates<RunEvent>,
    event_log: &mut EventLog,
    output: Output,
) -> Result<Box<RunOutcome>> {
    loop {
        let event = match events.try_next().await?.context("the testnet ended before the verdict")? {
            RunEvent::Timeline(event) => event,
            RunEvent::Ended(outcome) => return Ok(outcome),
        };
        let kind = serde_json::to_value(event.kind)?;
        let line = format!(
            "{:>7.1}s  {:<18} {}",
            event.at_ms as f64 / 1000.0,
            kind.as_str().unwrap_or_default(),
            event.text
        );
        event_log.record(event);
        let is_done = output == Output::Quiet || (output == Output::Text && print(&line).is_ok());
        if !is_done {
            say(&line);
        }
    }
}

/// Prints to standard output, or to standard error if that fails.
pub(super) fn print_verdict(text: &str) {
    match print(text) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => say(text),
        Err(error) => say(&format!("error: cannot write to standard output: {error}\n{text}")),
    }
}

/// Prints a command's final JSON or summary with [`print_verdict`].
pub(super) fn print_result(is_json: bool, json: &serde_json::Value, summary: &str) {
    print_verdict(&if is_json { format!("{json:#}") } else { format!("\n{}", summary.trim_end()) });
}

/// Prints a line to standard output. Errors are returned to the caller, so that a full or closed output does
/// not lose the verdict.
fn print(line: &str) -> std::io::Result<()> {
    output::try_print(&format!("{line}\n"))
}

fn say(line: &str) {
    eprintln!("{line}");
}
