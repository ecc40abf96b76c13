//! `netsplit sweep`: runs one experiment with different values of one field, each time on a new testnet.

use anyhow::{Context as _, Result};
use netsplit_explore::{Trial, sweep::Sweep};
use netsplit_plan::experiment::ExitCode;
use netsplit_report::sweep::{self as report, View};
use netsplit_spec::{Override, Testnet};

use super::{
    request::{self, Request},
    run::{self, Options, Output, Run},
};
use crate::{
    admission::{Purpose, admit},
    cli::SweepArgs,
    documents::Reader,
    output,
    problem::Usage,
    shutdown::{Interrupt, Signal},
    targets::Target,
};

pub async fn run(target: &dyn Target, args: &SweepArgs) -> Result<ExitCode> {
    let lowest = Variant::at(target, args, args.vary.low)?;
    for Variant { request, testnet } in [&lowest, &Variant::at(target, args, args.vary.high)?] {
        admit(target, testnet.clone(), Purpose::run(&request.asked.experiment)).await?;
    }
    args.report.as_deref().map_or(Ok(()), report::prepare)?;
    if !args.common.fresh_setup {
        target.reuse_ceremonies()?;
    }
    output::survive_closed_output();
    let interrupt = Interrupt::catch(&[Signal::CtrlC, Signal::Terminate])?;
    let mut runner = SweepRunner {
        target,
        args,
        experiment: lowest.request.asked.experiment.name,
        sweep: Sweep::new(args.vary.clone(), args.repeat),
        runs: Vec::new(),
    };
    let ended = runner.run_all(&interrupt).await;
    interrupt.mark_shutting_down();
    if let Err(error) = ended {
        if runner.runs.is_empty() {
            return Err(error);
        }
        // The runs so far remain valid, so they are still reported.
        eprintln!("error: {error:#}");
    }
    let view = runner.view();
    match args.report.as_deref().map(|dir| view.write(dir)) {
        Some(Ok(page)) => eprintln!("\nreport: {}", page.display()),
        Some(Err(error)) => eprintln!("error: cannot write the report: {error:#}"),
        None => {}
    }
    run::print_result(args.common.json, &view.json(), &view.summary());
    Ok(if runner.sweep.is_conclusive() { ExitCode::Passed } else { ExitCode::Invalid })
}

/// The experiment and its testnet, with the varied field set to one value.
struct Variant {
    request: Request,
    testnet: Testnet,
}

impl Variant {
    fn at(target: &dyn Target, args: &SweepArgs, value: u64) -> Result<Self> {
        let assignment = format!("{}={}", args.vary.path, args.vary.text(value));
        let read = || {
            let varied = assignment.parse::<Override>().map_err(|error| Usage(error.to_string()))?;
            let reader = Reader { rules: target.rules(), set: args.common.set.and(varied.varied()) };
            let request = request::one(&args.experiment, &reader)?;
            let testnet = request.locate(&[])?.testnet;
            request.ensure_overrides_used(Some(&testnet))?;
            request.validate(&testnet)?;
            anyhow::Ok(Self { request, testnet })
        };
        read().with_context(|| format!("with {assignment}"))
    }
}

struct SweepRunner<'a> {
    target: &'a dyn Target,
    args: &'a SweepArgs,
    experiment: String,
    sweep: Sweep,
    runs: Vec<report::Run>,
}

impl SweepRunner<'_> {
    async fn run_all(&mut self, interrupt: &Interrupt) -> Result<()> {
        let args = self.args;
        while let Some(value) = self.sweep.next() {
            // Write the report before every run, because a CI system may kill the command at any time.
            args.report.as_deref().map(|dir| self.view().write(dir)).transpose()?;
            let Variant { request, testnet } = Variant::at(self.target, args, value)?;
            let folder = args.report.as_deref().map(|dir| report::folder_of(dir, self.runs.len() + 1));
            let options = Options {
                report: folder.as_deref(),
                is_in_suite: true,
                timeout: args.common.timeout,
                keep: false,
                output: Output::Quiet,
            };
            eprintln!("[{}] {}={}", self.runs.len() + 1, args.vary.path, args.vary.text(value));
            let finished = Run::new(self.target, &request.asked, options, interrupt).on_new(&testnet).await?;
            if interrupt.is_signalled() {
                break;
            }
            let verdict = finished.outcome.verdict;
            let why = verdict.problems.first().map(|problem| format!(": {}", problem.text));
            eprintln!("    {}{}", verdict.phase, why.unwrap_or_default());
            self.sweep.record(value, &Trial::of(&verdict));
            self.runs.push(report::Run { value, verdict });
        }
        Ok(())
    }

    fn view(&self) -> View<'_> {
        View { experiment: &self.experiment, sweep: &self.sweep, runs: &self.runs }
    }
}
