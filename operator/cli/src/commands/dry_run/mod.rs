//! `netsplit run --dry-run`: what an experiment would do, and when. Nothing is started, nothing is touched.

mod json;
mod names;
mod text;

use std::io::{BufWriter, Write as _};

use anyhow::{Context as _, Result};
use netsplit_plan::{Base, Stretch, preview};
use netsplit_spec::{Testnet, ValidExperiment};

use self::names::Names;
use super::{
    apply,
    request::{self, Request, Selection},
    suite::plan::{Job, Plan},
};
use crate::{cli::RunArgs, output, targets::Target};

/// A run as it is planned.
struct Preview<'a> {
    valid: &'a ValidExperiment,
    base: Base,
    stretches: Vec<Stretch>,
    names: Names<'a>,
}

/// Without a target, only files say what the testnet is.
pub async fn run(target: Option<&dyn Target>, args: &RunArgs) -> Result<()> {
    match request::select(args)? {
        Selection::One(request) => {
            let running = match target {
                Some(target) => apply::for_dry_run(target, &request).await?,
                None => None,
            };
            let testnet = running.map_or_else(|| request.find_testnet(), Ok)?;
            show(&request, &testnet, args.json)
        }
        Selection::Suite(files) => {
            let plan = Plan::of(target, args, files).await;
            plan.problems.refuse()?;
            show_suite(&plan.jobs, args.json)
        }
    }
}

/// Each experiment once, as it is shown alone. In JSON they are the list `experiments`.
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
        // Up to 200 MB, and none of it text that was not checked: nothing needs escaping.
        let mut out = BufWriter::new(output::Verbatim::lock());
        json::write(&mut out, &preview).and_then(|()| out.flush())
    } else {
        let mut out = BufWriter::new(output::Text);
        text::write(&mut out, &preview).and_then(|()| out.flush())
    };
    written.context("cannot write to standard output")
}

impl Preview<'_> {
    /// Phases as the state machine calls them, by the clock alone.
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
