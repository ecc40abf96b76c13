//! `netsplit doctor`: checks whether testnets can run on the target.

use anyhow::Result;
use netsplit_backend_local::{Check, CheckStatus};
use netsplit_engine::table;
use netsplit_plan::experiment::ExitCode;

use crate::{cli::JsonArgs, targets::Target};

pub async fn run(target: &dyn Target, args: &JsonArgs) -> Result<ExitCode> {
    let checks = target.doctor().await?;
    let failed = checks.iter().any(|check| check.status == CheckStatus::Fail);
    if args.json {
        println!("{}", serde_json::to_string_pretty(&checks)?);
    } else {
        let row = |check: &Check| {
            let status = match check.status {
                CheckStatus::Ok => "fine",
                CheckStatus::Warn => "limited",
                CheckStatus::Fail => "MISSING",
            };
            let gap = if check.fix.is_empty() { "" } else { ": " };
            vec![check.name.clone(), status.to_owned(), format!("{}{gap}{}", check.detail, check.fix)]
        };
        let rows: Vec<Vec<String>> = checks.iter().map(row).collect();
        print!("{}", table::render(&["CHECK", "RESULT", "DETAIL"], &rows));
        let verdict = if failed { "testnets cannot run yet" } else { "testnets can run" };
        println!("{verdict} {}", target.place());
    }
    // Use the exit code that `netsplit run` has when these checks fail.
    Ok(if failed { ExitCode::Usage } else { ExitCode::Passed })
}
