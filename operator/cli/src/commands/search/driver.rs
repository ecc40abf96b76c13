//! Runs the jobs of a [`Search`], and saves the files of its findings.

use std::{
    collections::BTreeSet,
    sync::LazyLock,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, stream::FuturesUnordered};
use netsplit_explore::{Event, Finding, Generator, Job, Limits, Measured, Purpose, Search, Style, Trial};
use netsplit_outcome::RunOutcome;
use netsplit_plan::experiment::{ExitCode, Phase, Reason};
use netsplit_report::{
    logs::crash_lines,
    search::{Folder, View, programs},
};
use netsplit_spec::{Experiment, Testnet, format_duration};

use super::{kept::Kept, measured::measured, setup};
use crate::{
    cli::SearchArgs,
    commands::{
        request,
        run::{self, Finished, Options, Output, Run},
    },
    output,
    shutdown::{Interrupt, Signal},
    targets::Target,
};

pub struct Driver<'a> {
    pub target: &'a dyn Target,
    pub args: &'a SearchArgs,
    pub title: String,
    /// The name of the experiments' source in messages.
    pub file: String,
    pub testnet: Testnet,
    /// The warnings that apply to every run.
    pub warnings: Vec<String>,
    /// The generator of random experiments, or `None` when a user's experiment is being shrunk.
    pub generator: Option<&'a Generator>,
    pub seed: Option<u64>,
    pub limits: Limits,
    pub folder: Folder,
}

/// A job that has finished.
struct Done {
    job: Job,
    /// The slot that the job ran in, which determines the directory of its report.
    slot: usize,
    lasted: Duration,
    finished: Result<Finished>,
    /// The job's testnet, if it has not been taken down.
    kept: Option<Kept>,
}

impl Driver<'_> {
    pub async fn run(&self, mut search: Search) -> Result<ExitCode> {
        if !self.args.fresh_setup {
            self.target.reuse_ceremonies()?;
        }
        output::survive_closed_output();
        let interrupt = Interrupt::catch(&[Signal::CtrlC, Signal::Terminate])?;
        if search.counts.runs() > 0 {
            let place = self.folder.path().display();
            let found = search.found().count();
            eprintln!("resuming after run {} in {place}; findings so far: {found}", search.counts.runs());
        }
        self.folder.write(&self.view(&search))?;
        self.write_bug_reports(&search, &search.findings)?;
        let ended = self.run_all(&mut search, &interrupt).await;
        interrupt.mark_shutting_down();
        let view = self.view(&search);
        let written = self.folder.write(&view).and_then(|()| self.folder.remove_running());
        if let Err(error) = ended.and(written) {
            if search.counts.runs() == 0 {
                return Err(error);
            }
            // The findings so far remain valid, so they are still reported.
            eprintln!("error: {error:#}");
        }
        eprintln!("\nreport: {}", self.folder.page().display());
        run::print_result(self.args.json, &view.json(), &view.summary(&self.folder));
        Ok(search.exit_code())
    }

    /// Runs jobs until the search is over. After a signal or an error, starts no new run, and lets the
    /// current runs shut down gracefully.
    async fn run_all(&self, search: &mut Search, interrupt: &Interrupt) -> Result<()> {
        let mut running = FuturesUnordered::new();
        let mut free: BTreeSet<usize> = (1..=self.limits.jobs).collect();
        let mut clock = Instant::now();
        let mut ended = Ok(());
        let mut kept: Option<Kept> = None;
        loop {
            while ended.is_ok()
                && !interrupt.is_signalled()
                && let Some(job) = search.next(self.generator, self.limits)
            {
                let own = kept.take_if(|kept| Some(kept.life) == job.life);
                Kept::end(kept.take(), self.target, &self.folder).await;
                let slot = own.as_ref().map(|own| own.slot).or(free.first().copied());
                let slot = slot.context("the search wants more testnets than it may have")?;
                free.remove(&slot);
                running.push(self.run_one(job, slot, own, interrupt));
            }
            Kept::end(kept.take(), self.target, &self.folder).await;
            let Some(mut done) = running.next().await else { return ended };
            kept = done.kept.take();
            search.pass(std::mem::replace(&mut clock, Instant::now()).elapsed());
            free.insert(done.slot);
            ended = ended.and(self.take(search, done, kept.as_mut(), interrupt.is_signalled()));
        }
    }

    async fn run_one(&self, job: Job, slot: usize, mut kept: Option<Kept>, interrupt: &Interrupt) -> Done {
        let since = Instant::now();
        let report = self.folder.running(slot);
        let options = Options {
            report: Some(&report),
            is_in_suite: true,
            timeout: self.args.timeout,
            keep: false,
            output: Output::Quiet,
        };
        let finished = async {
            let new = || renamed(job.case.testnet(&self.testnet), &suffix(self.target, slot));
            let testnet = kept.as_ref().map_or_else(new, |kept| kept.testnet.clone());
            let experiment = Experiment { testnet: testnet.name.clone(), ..job.case.experiment.clone() };
            let asked = request::generated(experiment, &self.file)?;
            let run = Run::new(self.target, &asked, options, interrupt);
            match (&kept, job.life) {
                (Some(kept), _) => run.on_kept(&kept.launched, &testnet).await,
                (None, Some(life)) => {
                    let mut launched = None;
                    let finished = run.on_new_keeping(&testnet, &mut launched).await;
                    kept = launched.map(|launched| Kept { life, slot, testnet, launched, wanted: None });
                    finished
                }
                (None, None) => run.on_new(&testnet).await,
            }
        };
        let finished = finished.await;
        Done { job, slot, lasted: since.elapsed(), finished, kept }
    }

    fn take(
        &self,
        search: &mut Search,
        done: Done,
        mut kept: Option<&mut Kept>,
        is_interrupted: bool,
    ) -> Result<()> {
        let Done { job, slot, lasted, finished, .. } = done;
        let Finished { outcome, has_report, first_start, .. } = finished?;
        if is_interrupted && outcome.verdict.phase != Phase::Failed {
            return Ok(());
        }
        let trial = Trial::of(&outcome.verdict).with_crash_messages(|node| crash_lines(&outcome, node));
        let earlier = search.findings.clone();
        let outdated = search.see_programs(programs(&outcome));
        let run = measured(&outcome, lasted, first_start);
        let mut trial = search.weigh_hangs(trial, if run.faults.is_empty() { &outcome.hangs } else { &[] });
        let (phase, why) = match &trial {
            Trial::Passed => (Phase::Passed, String::new()),
            Trial::Failed(failures) => {
                (Phase::Failed, failures.first().map_or_default(|first| format!(": {}", first.title())))
            }
            Trial::Invalid(reason) => (Phase::Invalid, format!(": {reason}")),
        };
        let seconds = search.round_lasted().as_secs();
        eprintln!("{:>3}:{:02}  {phase}{why}  {}", seconds / 60, seconds % 60, label(&job));
        let is_hang = |text: &str| outcome.hangs.iter().any(|hang| hang.detail == text);
        if let Some(text) = trial.why_invalid(&outcome.verdict).filter(|text| !is_hang(text)) {
            eprintln!("        {text}");
        }
        for hang in &outcome.hangs {
            eprintln!("        {}", hang.detail);
        }
        for remark in allowed_exits(&outcome) {
            eprintln!("        {remark}");
        }
        for number in outdated {
            eprintln!("        finding {number} was found with other programs: it gets no more runs");
        }
        let events = self.record(search, job, &mut trial, &run);
        anyhow::ensure!(
            has_report,
            "the search has stopped, because a report cannot be written to {}",
            self.folder.path().display()
        );
        if let Trial::Invalid(reason) = &trial {
            self.folder.keep_invalid(&reason.to_string(), slot)?;
        }
        for event in events {
            eprintln!("        {}", self.apply(search, &event, slot)?);
            if let (Event::Found(number), Some(kept)) = (event, &mut kept) {
                kept.want_data_of(search.finding(number));
            }
        }
        let has_changed = |finding: &&Finding| !earlier.contains(finding);
        for finding in search.findings.iter().filter(has_changed).filter(|finding| finding.has_recurred()) {
            self.folder.remove_data(finding.number)?;
        }
        // Save after every run, because a CI system may kill the command at any time.
        self.folder.write(&self.view(search))?;
        self.write_bug_reports(search, &earlier)
    }

    /// Writes the Markdown report of each finding that has none, or that differs from its `earlier` state.
    fn write_bug_reports(&self, search: &Search, earlier: &[Finding]) -> Result<()> {
        for finding in &search.findings {
            if !earlier.contains(finding) || !self.folder.has_bug_report(finding.number) {
                let setup = setup::describe(
                    &*self.target.rules(),
                    &finding.case,
                    &self.testnet,
                    self.args.timeout.map(|it| it.0),
                )?;
                self.folder.write_bug_report(finding, &setup)?;
            }
        }
        Ok(())
    }

    /// Records a run, and tells the user what the search has learned from it.
    fn record(&self, search: &mut Search, job: Job, trial: &mut Trial, run: &Measured<'_>) -> Vec<Event> {
        let Some(generator) = self.generator else {
            return search.record(job, trial, run.lasted, &self.testnet);
        };
        let before = generator.recover(&search.history.pace);
        let own = trial.clone();
        let (events, untested) = search.record_measured(generator, job, trial, run, &self.testnet);
        if let Some(why) = untested {
            eprintln!("        not counted as tested, because {why}");
            if let Trial::Invalid(reason) = &*trial
                && *trial != own
            {
                eprintln!("        the run counts as Invalid: {reason}");
            }
        }
        let limit = generator.recover(&search.history.pace);
        if limit != before {
            eprintln!("        limit for recovery, adjusted to the chain's pace: {}", format_duration(limit));
        }
        events
    }

    /// Updates the saved files for an event, and returns a description of the event.
    fn apply(&self, search: &Search, event: &Event, slot: usize) -> Result<String> {
        Ok(match *event {
            Event::Found(number) => {
                self.folder.add_finding(number, slot)?;
                let finding = search.finding(number);
                let detail = finding.map(|finding| finding.failure.detail.as_str());
                let known = if finding.is_some_and(|finding| finding.is_known) { " (known)" } else { "" };
                format!("finding {number}{known}: {}", detail.unwrap_or_default())
            }
            Event::Shrunk(number) => {
                self.folder.shrink_finding(number, slot)?;
                format!("finding {number} is smaller now")
            }
            Event::SeenAgain(number) => format!("finding {number} again"),
            Event::Settled(number) => {
                let words = search.finding(number).map(|one| format!("{}; {}", one.rate, one.progress()));
                format!("finding {number} {}", words.unwrap_or_default())
            }
            Event::Merged { finding, into } => {
                self.folder.remove_finding(finding)?;
                format!("finding {finding} is the same as finding {into}")
            }
            Event::Unconfirmed => {
                self.folder.keep_invalid(&Reason::HostOverloaded.to_string(), slot)?;
                "the host was busy, so this experiment is repeated alone before it counts".to_owned()
            }
            Event::Jobs(count) => format!("parallel testnets, adjusted to the host's load: {count}"),
        })
    }

    fn view<'a>(&'a self, search: &'a Search) -> View<'a> {
        let kinds = self.generator.map_or_default(Generator::kinds);
        View {
            title: &self.title,
            search,
            seed: self.seed,
            kinds,
            warnings: &self.warnings,
            secrets: self.folder.secrets(),
        }
    }
}

/// Returns a random suffix for a testnet's name, because other runs and the user's own testnet may be running at
/// the same time.
fn suffix(target: &dyn Target, slot: usize) -> String {
    static OF_COMMAND: LazyLock<u32> = LazyLock::new(rand::random);
    // The name determines the folders and addresses, so the runs of a slot need the same name to have equal
    // ceremonies.
    let number: u32 =
        if target.frees_names_at_once() { OF_COMMAND.wrapping_add(slot as u32) } else { rand::random() };
    format!("-{:05x}", number % (1 << 20))
}

/// Returns a copy of the testnet with the same seed, and with a suffix on its name.
fn renamed(testnet: Testnet, suffix: &str) -> Testnet {
    let name = testnet.name.clone();
    let mut renamed = Testnet { name: format!("{name}{suffix}"), seed: Some(testnet.seed()), ..testnet };
    if netsplit_spec::validate_testnet(&renamed).is_err() {
        // The name has become too long. It is ASCII, so it can be truncated at any byte.
        renamed.name = format!("{}{suffix}", &name[..name.len().saturating_sub(suffix.len()).max(1)]);
    }
    renamed
}

/// Describes the exits that fail no run, but that the node's developers may not expect.
fn allowed_exits(outcome: &RunOutcome) -> BTreeSet<String> {
    let problems = outcome.verdict.problems.iter();
    let excused = problems.filter(|one| one.reason == Reason::ExitExcused).map(|one| one.text.clone());
    let forced = outcome.forced_kills().map(|event| {
        format!("{}/{} did not exit within the grace period, and got SIGKILL", event.node, event.exit.process)
    });
    excused.chain(forced).collect()
}

/// Returns a one-line description of a job.
fn label(job: &Job) -> String {
    /// The maximum number of faults to list. If there are more, only their number is shown.
    const NAMED: usize = 3;
    let name = &job.case.experiment.name;
    match &job.purpose {
        Purpose::Explore { .. } if job.purpose == Purpose::FOLLOW_UP => {
            format!("{name} again, to see what its last run left open")
        }
        Purpose::Explore { style: Style::Storm, .. } => {
            let count = job.case.experiment.faults.len();
            let mut lines = job.case.lines();
            if count > 1 {
                lines.splice(1..count, [format!("{} more faults", count - 1)]);
            }
            format!("{name}, a storm: {}", lines.join("; "))
        }
        Purpose::Explore { style: Style::Mix, kinds } => {
            format!("{name}: {}", kinds.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(", "))
        }
        Purpose::Explore { style: Style::Survey, .. } => format!("{name}: listing the crash points"),
        Purpose::Explore { style: Style::Point, .. } => {
            format!("{name}: {}", job.case.lines()[..job.case.experiment.faults.len()].join("; "))
        }
        Purpose::Reproduce => name.clone(),
        Purpose::Probe => format!("measuring {} for storms", job.case.lines().concat()),
        Purpose::Finding(number) => {
            let faults = match job.case.lines() {
                lines if lines.is_empty() => "without a fault".to_owned(),
                lines if lines.len() > NAMED => format!("with {} faults", job.case.experiment.faults.len()),
                lines => format!("with {}", lines.join("; ")),
            };
            let settings = match job.case.variation.count() {
                0 => String::new(),
                1 => "; 1 added setting".to_owned(),
                count => format!("; {count} added settings"),
            };
            format!("finding {number} {faults}{settings}")
        }
    }
}
