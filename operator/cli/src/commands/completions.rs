//! `netsplit completions`: the script with which a shell completes commands and options.

use clap::{Command, CommandFactory as _};

use crate::cli::{Cli, CompletionsArgs};

pub fn run(args: &CompletionsArgs) {
    let all = Cli::command();
    // The generator would offer hidden commands, too.
    let mut shown = Command::new("netsplit")
        .version(env!("CARGO_PKG_VERSION"))
        .args(all.get_arguments().cloned())
        .subcommands(all.get_subcommands().filter(|command| !command.is_hide_set()).cloned());
    // It panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut shown, "netsplit", &mut script);
    print!("{}", String::from_utf8_lossy(&script));
}
