//! `netsplit run --dry-run`: prints what an experiment would do, and when. It starts and changes nothing.

mod json;
mod names;
mod text;

use std::{
    io::{BufWriter, Write as _},
    rc::Rc,
};

use anyhow::{Context as _, Result};
use netsplit_cli_base::rules::Rules;
use netsplit_plan::{Base, Stretch, preview};
use netsplit_spec::{Testnet, ValidExperiment};

use self::names::Names;
use super::{
    apply,
    request::{self, Request, Selection},
    suite::plan::{Job, Plan},
};
use crate::{cli::RunArgs, output, targets::Target};

/// The planned course of a run.
struct Preview<'a> {
    valid: &'a ValidExperiment,
    base: Base,
    stretches: Vec<Stretch>,
    names: Names<'a>,
}

/// Prints the dry run. Without a target, running testnets are ignored and the testnet comes from files only.
pub async fn run(rules: Rc<dyn Rules>, target: Option<&dyn Target>, args: &RunArgs) -> Result<()> {
    match request::select(Rc::clone(&rules), args)? {
        Selection::One(request) => {
            let running = match target {
                Some(target) => apply::for_dry_run(target, &request).await?,
                None => None,
            };
            let testnet = match running {
                Some(running) => running,
                None => rules.resolve(request.find_testnet()?, None)?,
            };
            show(&request, &testnet, args.json)
        }
        Selection::Suite(files) => {
            let plan = Plan::of(target, args, files).await;
            plan.problems.refuse()?;
            show_suite(&plan.jobs, args.json)
        }
    }
}

/// Prints each experiment of a suite once, in the same form as a single experiment. In JSON, they form the
/// list `experiments`.
fn show_suite(jobs: &[Job], json: bool) -> Result<()> {
    for (place, job) in jobs.iter().enumerate() {
        match (json, place) {
            (true, 0) => println!("{{\"experiments\": ["),
            (true, _) => println!(","),
            (false, _) => {
                let gap = if place == 0 { "" } else { "\n" };
                println!("{gap}[{}/{}] {}", place + 1, jobs.len(), job.request.asked.file);
            }
        }
        for note in &job.notes {
            eprintln!("{note}");
        }
        show(&job.request, &job.testnet, json)?;
    }
    if json {
        println!("]}}");
    }
    Ok(())
}

fn show(request: &Request, testnet: &Testnet, json: bool) -> Result<()> {
    let valid = request.validate(testnet)?;
    let base = Base::of(testnet);
    let stretches = preview(&valid, &base);
    let preview = Preview { valid: &valid, base, stretches, names: Names::of(testnet, &valid.nodes) };
    let written = if json {
        // The output can reach 200 MB. All of its text has been validated, so it does not need escaping.
        let mut out = BufWriter::new(output::Verbatim::lock());
        json::write(&mut out, &preview).and_then(|()| out.flush())
    } else {
        let mut out = BufWriter::new(output::Text);
        text::write(&mut out, &preview).and_then(|()| out.flush())
    };
    written.context("cannot write to standard output")
}

impl Preview<'_> {
    /// Returns the state machine's name for the phase of a stretch, based only on the planned times.
    fn phase(&self, stretch: &Stretch) -> &'static str {
        let healed_ms = self.valid.faults.iter().map(|fault| fault.heals_at().as_millis() as u64).max();
        if stretch.to_ms <= self.valid.baseline.as_millis() as u64 {
            "Baseline"
        } else if healed_ms.is_none_or(|at| stretch.from_ms < at) {
            "Running"
        } else {
            "Recovering"
        }
    }
}
