//! `netsplit run --dry-run`: what an experiment would do, and when. Nothing is started, nothing is touched.

mod json;
mod names;
mod text;

use std::io::{BufWriter, Write as _};

use anyhow::{Context as _, Result};
use netsplit_plan::{Base, Stretch, preview};
use netsplit_spec::ValidExperiment;

use self::names::Names;
use super::{agree, run};
use crate::{cli::RunArgs, output, problem::Usage, targets::Target};

/// A run as it is planned.
struct Preview<'a> {
    valid: &'a ValidExperiment,
    base: Base,
    stretches: Vec<Stretch>,
    names: Names<'a>,
}

/// Without a target, only files say what the testnet is.
pub async fn run(target: Option<&dyn Target>, args: &RunArgs) -> Result<()> {
    let requested = run::read(args)?;
    let running = match target {
        Some(target) => agree::for_dry_run(target, args, &requested).await?,
        None => None,
    };
    let testnet = running.map_or_else(|| run::find_testnet(args, &requested), Ok)?;
    let valid = netsplit_spec::validate(&requested.experiment, &testnet)
        .map_err(|problems| Usage(problems.to_string()))?;
    let base = Base::of(&testnet);
    let stretches = preview(&valid, &base);
    let preview = Preview { valid: &valid, base, stretches, names: Names::of(&testnet, &valid.nodes) };
    let written = if args.json {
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
