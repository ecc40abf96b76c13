//! `netsplit completions`: prints a tab completion script for a shell.

use clap::{Command, CommandFactory as _};

use crate::cli::{Cli, CompletionsArgs};

pub fn run(args: &CompletionsArgs) {
    let all = Cli::command();
    // The generator would offer hidden commands, too.
    let mut shown = Command::new("netsplit")
        .version(env!("CARGO_PKG_VERSION"))
        .args(all.get_arguments().cloned())
        .subcommands(all.get_subcommands().filter(|command| !command.is_hide_set()).cloned());
    // Generate into a buffer, because the generator panics if a write fails.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut shown, "netsplit", &mut script);
    print!("{}", String::from_utf8_lossy(&script));
}
