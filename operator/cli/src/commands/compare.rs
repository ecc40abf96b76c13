//! `netsplit compare`: compares two reports.

use anyhow::{Context as _, Result};
use netsplit_plan::experiment::ExitCode;
use netsplit_report::compare::{Comparison, Runs};

use crate::{cli::CompareArgs, output, problem::Usage};

pub fn run(args: &CompareArgs) -> Result<ExitCode> {
    let read = |path| Runs::read(path).map_err(|error| Usage(format!("{error:#}")));
    let comparison = match (read(&args.old), read(&args.new)) {
        (Ok(old), Ok(new)) => Comparison::of(&old, &new, &args.gate),
        (Err(Usage(old)), Err(Usage(new))) if old != new => return Err(Usage(format!("{old}\n{new}")).into()),
        (Err(error), _) | (_, Err(error)) => return Err(error.into()),
    };
    if !args.gate.is_empty() {
        // The gate's exit code must not be lost if standard output is closed.
        output::survive_closed_output();
    }
    if args.json {
        println!(
            "{}",
            serde_json::to_string_pretty(&comparison).context("cannot write the comparison as JSON")?
        );
    } else if args.markdown {
        print!("{}", comparison.markdown());
    } else {
        print!("{}", comparison.text());
    }
    Ok(comparison.exit_code())
}
