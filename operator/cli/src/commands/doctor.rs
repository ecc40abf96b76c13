//! `netsplit doctor`: checks whether testnets can run on the target.

use anyhow::Result;
use netsplit_plan::experiment::ExitCode;
use netsplit_report::table;

use crate::{
    cli::JsonArgs,
    targets::{Check, CheckStatus, DoctorEntry, Target},
};

pub async fn run(target: &dyn Target, args: &JsonArgs) -> Result<ExitCode> {
    let entries = target.doctor().await?;
    let failed = entries.iter().any(|entry| entry.check.status == CheckStatus::Fail);
    if args.json {
        println!("{}", serde_json::to_string_pretty(&entries)?);
    } else {
        print!("{}", table::render(&["CHECK", "RESULT", "DETAIL"], &rows(&entries)));
        let verdict = if failed { "testnets cannot run yet" } else { "testnets can run" };
        println!("{verdict} {}", target.place());
    }
    // Use the exit code that `netsplit run` has when these checks fail.
    Ok(if failed { ExitCode::Usage } else { ExitCode::Passed })
}

/// Returns a row for each entry, except that the absent programs of the bundled chains share the last row. Most
/// users need none of them, and a row for each would look like a list of problems.
fn rows(entries: &[DoctorEntry]) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    let mut absent = Vec::new();
    for DoctorEntry { check, absent_for } in entries {
        match absent_for {
            None => rows.push(row(check)),
            Some(chain) if *chain == check.name => absent.push(check.name.clone()),
            Some(chain) => absent.push(format!("{} (chain {chain})", check.name)),
        }
    }
    if !absent.is_empty() {
        rows.push(row(&Check {
            name: "other chains".to_owned(),
            status: CheckStatus::Ok,
            detail: format!(
                "optional, and not installed: {}; `netsplit chain check CHAIN` says how to install one",
                absent.join(", ")
            ),
            fix: String::new(),
        }));
    }
    rows
}

fn row(check: &Check) -> Vec<String> {
    let status = match check.status {
        CheckStatus::Ok => "fine",
        CheckStatus::Warn => "limited",
        CheckStatus::Fail => "MISSING",
    };
    let gap = if check.fix.is_empty() { "" } else { ": " };
    vec![check.name.clone(), status.to_owned(), format!("{}{gap}{}", check.detail, check.fix)]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(name: &str, absent_for: Option<&'static str>) -> DoctorEntry {
        let detail = "the detail".to_owned();
        let check = Check { name: name.to_owned(), status: CheckStatus::Ok, detail, fix: String::new() };
        DoctorEntry { check, absent_for }
    }

    #[test]
    fn absent_programs_share_one_row_but_keep_their_entries_in_json() {
        let entries = [entry("bitcoind", Some("bitcoin")), entry("geth", None), entry("etcd", Some("etcd"))];
        let listed = rows(&entries);
        assert_eq!(listed.iter().map(|row| row[0].as_str()).collect::<Vec<_>>(), ["geth", "other chains"]);
        assert!(listed[1][2].contains("not installed: bitcoind (chain bitcoin), etcd; "), "{listed:?}");
        assert_eq!(rows(&entries[1..2]).len(), 1, "no program is absent");
        assert_eq!(
            serde_json::to_value(&entries[0]).unwrap(),
            json!({ "name": "bitcoind", "status": "ok", "detail": "the detail", "fix": "" })
        );
    }
}
