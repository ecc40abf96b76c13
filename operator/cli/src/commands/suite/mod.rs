//! Runs a suite, which consists of several experiments or of repeats of one. The runs are sequential, and
//! their verdicts are combined into one.

pub mod plan;

use std::path::{Path, PathBuf};

use anyhow::Result;
use netsplit_plan::experiment::ExitCode;
use netsplit_report::{
    About,
    suite::{self, Member, Suite, Turn},
};

use self::plan::{Job, Plan, TestnetSource};
use super::{
    apply,
    request::Files,
    run::{self, Finished, Options, Output, Run},
};
use crate::{
    cli::RunArgs,
    output,
    problem::Usage,
    shutdown::{Interrupt, Interrupted, Signal},
    targets::Target,
};

pub async fn run(target: &dyn Target, args: &RunArgs, files: Files) -> Result<ExitCode> {
    let jobs = checked(target, args, files).await?;
    output::survive_closed_output();
    let interrupt = Interrupt::catch(&[Signal::CtrlC, Signal::Terminate])?;
    let members = jobs.iter().map(member).collect();
    let suite = Suite::new(members, args.repeats(), netsplit_engine::unix_ms());
    let mut runner = Runner { target, args, interrupt: &interrupt, suite, other_reports: Vec::new() };
    if let Some(dir) = &args.report {
        runner.suite.write(dir).map_err(|error| Usage(format!("{error:#}")))?;
    }
    runner.run_all(&jobs).await;
    interrupt.mark_shutting_down();
    Ok(runner.conclude())
}

/// Checks the whole suite, and returns its jobs if there is no problem.
async fn checked(target: &dyn Target, args: &RunArgs, files: Files) -> Result<Vec<Job>> {
    // Check only a report directory that exists, so that a rejected suite does not create one.
    let folder = args.report.as_deref().filter(|dir| dir.exists()).map_or(Ok(()), suite::check);
    if !files.requests.is_empty() {
        let count = files.requests.len();
        eprintln!("checking {count} experiment{}", if count == 1 { "" } else { "s" });
    }
    let mut plan = Plan::of(Some(target), args, files).await;
    plan.check(target, args).await;
    plan.problems.note(folder);
    plan.problems.refuse()?;
    args.report.as_deref().map_or(Ok(()), suite::prepare)?;
    Ok(plan.jobs)
}

fn member(job: &Job) -> Member {
    let asked = &job.request.asked;
    Member {
        experiment: asked.experiment.name.clone(),
        testnet: job.testnet.name.clone(),
        file: asked.file.clone(),
    }
}

struct Runner<'a> {
    target: &'a dyn Target,
    args: &'a RunArgs,
    interrupt: &'a Interrupt,
    suite: Suite,
    /// The reports that are not part of the suite's report.
    other_reports: Vec<(Turn, PathBuf)>,
}

impl Runner<'_> {
    /// Executes all runs in order. A run that fails or returns an error does not stop the suite. Only a
    /// signal does.
    async fn run_all(&mut self, jobs: &[Job]) {
        let turns = self.suite.turns();
        for (done, turn) in turns.iter().enumerate() {
            if let Err(Interrupted(signal)) = self.interrupt.unless_signalled(std::future::ready(())).await {
                let why = format!("the suite was ended by {}", signal.name());
                for turn in &turns[done..] {
                    self.suite.skip(*turn, &why);
                }
                return;
            }
            let job = &jobs[turn.member];
            eprintln!(
                "\n[{}/{}] {} ({})",
                done + 1,
                turns.len(),
                self.suite.name(*turn),
                job.request.asked.file
            );
            for note in &job.notes {
                eprintln!("{note}");
            }
            if let Err(error) = self.run_one(job, *turn).await {
                eprintln!("error: {error:#}");
                self.suite.skip(*turn, &format!("{error:#}"));
            }
            // Write the report after every run, because a CI system may kill the command at any time.
            self.write_report();
        }
    }

    async fn run_one(&mut self, job: &Job, turn: Turn) -> Result<()> {
        let report = self.args.report.as_ref().map(|dir| dir.join(self.suite.folder(turn)));
        let options = Options {
            report: report.as_deref(),
            is_in_suite: true,
            timeout: self.args.timeout,
            keep: self.args.keep,
            output: if self.args.json { Output::Stderr } else { Output::Text },
        };
        let asked = &job.request.asked;
        let run = Run::new(self.target, asked, options, self.interrupt);
        let Finished { outcome, has_report, other_report, .. } = match &job.source {
            TestnetSource::New => run.on_new(&job.testnet).await?,
            TestnetSource::Running(definition) => {
                let found =
                    apply::for_suite_run(self.target, &job.request, definition.as_deref(), self.interrupt)
                        .await?;
                run.on_running(&found).await?
            }
        };
        self.other_reports.extend(other_report.map(|dir| (turn, dir)));
        let program = run::command_to_repeat(self.target, &asked.experiment, Some(&job.testnet));
        let about = About::of(&program, outcome.started_ms, &asked.experiment, Some(&job.testnet))?;
        self.suite.record(turn, &outcome, &about, has_report)
    }

    /// Writes the suite's report, and returns its directory on success. A failure is printed and does not
    /// change the verdict.
    fn write_report(&self) -> Option<&Path> {
        let dir = self.args.report.as_deref()?;
        let written = self.suite.write(dir);
        written
            .inspect_err(|error| eprintln!("error: cannot write the suite's report: {error:#}"))
            .ok()
            .map(|()| dir)
    }

    fn conclude(&self) -> ExitCode {
        if let Some(dir) = self.write_report() {
            eprintln!("\nreport of the suite: {}", dir.join(suite::INDEX).display());
        }
        let mut json = self.suite.json();
        for (turn, dir) in &self.other_reports {
            eprintln!("report of {}: {}", self.suite.name(*turn), dir.join("report.html").display());
            json["experiments"][turn.member]["runs"][turn.repeat]["report"] =
                dir.display().to_string().into();
        }
        run::print_result(self.args.json, &json, &self.suite.summary());
        self.suite.tally().exit_code()
    }
}
