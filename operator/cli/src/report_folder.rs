//! Withdraws the earlier report from a command's report directory before the command can be rejected.
//! Otherwise a CI job would publish an old Passed verdict as the result of a run that never started.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use clap::CommandFactory as _;

use crate::{
    cli::{Cli, OnTarget},
    problem::Usage,
};

/// Withdraws the report in the folder that this command is going to write to.
pub fn withdraw(command: &OnTarget) -> Result<(), Usage> {
    let folder: Option<&Path> = match command {
        OnTarget::Run(args) => args.report.as_deref(),
        OnTarget::Sweep(args) => args.report.as_deref(),
        OnTarget::Explore(args) => Some(&args.report),
        OnTarget::Shrink(args) => Some(&args.report),
        _ => None,
    };
    folder.map_or(Ok(()), netsplit_report::withdraw)
}

/// Does the same for this process's command line when the parser has rejected it.
pub fn withdraw_unparsed() -> Result<(), Usage> {
    let words: Vec<OsString> = std::env::args_os().skip(1).collect();
    folders_in(&words).iter().try_for_each(|folder| netsplit_report::withdraw(folder))
}

/// Finds the report directories in a command line that has errors. The parser cannot do this, because it
/// stops at the first error.
fn folders_in(words: &[OsString]) -> Vec<PathBuf> {
    let cli = Cli::command();
    let mut words = words.iter().map(OsString::as_os_str).take_while(|word| *word != "--");
    let command = loop {
        let Some(word) = words.next() else { return Vec::new() };
        if let Some(command) = cli.find_subcommand(word) {
            break command;
        }
        // The value of a global option may be the name of a command.
        let long = word.to_str().and_then(|word| word.strip_prefix("--"));
        if long.is_some() && cli.get_arguments().any(|option| option.get_long() == long) {
            words.next();
        }
    };
    let Some(option) = command.get_arguments().find(|option| option.get_long() == Some("report")) else {
        return Vec::new();
    };
    let mut named = Vec::new();
    while let Some(word) = words.next() {
        if word == "--report" {
            named.push(words.next().unwrap_or_default());
        } else if let Some(folder) = word.as_bytes().strip_prefix(b"--report=") {
            named.push(OsStr::from_bytes(folder));
        }
    }
    if named.is_empty() {
        return option.get_default_values().iter().map(PathBuf::from).collect();
    }
    // An empty value is most often an unset shell variable, and must not mean the working directory.
    named.into_iter().filter(|folder| !folder.is_empty()).map(PathBuf::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_is_found_in_a_command_line_with_errors() {
        for (line, expected) in [
            ("run a.yaml --repeat 0 --report out", Some("out")),
            ("--namespace list --on=moon run --unknown --report=out", Some("out")),
            ("sweep --report out", Some("out")),
            ("explore a.yaml --for soon", Some("explore-report")),
            ("explore a.yaml --report=", None),
            ("run a.yaml --report", None),
            ("run --unknown -- --report out", None),
            ("exec run --report out", None),
            ("compare old new --report out", None),
        ] {
            let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            let expected: Vec<PathBuf> = expected.into_iter().map(PathBuf::from).collect();
            assert_eq!(folders_in(&words), expected, "{line}");
        }
    }
}
