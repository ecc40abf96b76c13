//! Groups the commands by task, for `netsplit --help` and the reference. clap itself can only print one list.

use clap::Command;

/// The commands for one task.
pub struct Group {
    pub heading: &'static str,
    /// The names of the commands, in the order in which they are listed.
    pub commands: &'static [&'static str],
}

/// The groups of commands that work with any chain.
pub const GENERAL: [Group; 6] = [
    Group { heading: "Write and check files", commands: &["init", "examples", "validate", "chain"] },
    Group {
        heading: "Run experiments",
        commands: &["run", "explore", "shrink", "sweep", "crash-points", "compare"],
    },
    Group {
        heading: "Manage testnets",
        commands: &["up", "stop", "start", "down", "list", "restart", "scale", "load"],
    },
    Group { heading: "Inspect a testnet", commands: &["status", "top", "page", "logs", "links", "exec"] },
    Group {
        heading: "Inject faults manually",
        commands: &["split", "cut", "link", "pause", "kill", "power-off", "heal"],
    },
    Group {
        heading: "Set up netsplit",
        commands: &["doctor", "images", "completions", "schema", "operator"],
    },
];

pub const BUILT_IN: Group =
    Group { heading: "Use the built-in chain", commands: &["stake", "wallet", "files"] };

/// Returns all groups, in the order in which they are listed.
pub fn all() -> impl Iterator<Item = &'static Group> {
    GENERAL.iter().chain([&BUILT_IN])
}

/// Makes the help of `netsplit` list its commands in groups.
pub fn with_grouped_help(netsplit: Command) -> Command {
    let header = netsplit.get_styles().get_header();
    let section =
        |group: &Group| format!("{header}{}:{header:#}\n{}", group.heading, group.render(&netsplit));
    let sections = all().map(section).collect::<Vec<_>>().join("\n");
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{sections}\n\
         {header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    netsplit.help_template(template)
}

impl Group {
    /// Lists the commands with their descriptions. clap renders the list, so that it has clap's styles and
    /// fits the terminal.
    fn render(&self, netsplit: &Command) -> String {
        let summary = |name: &&'static str| {
            Some(Command::new(*name).about(netsplit.find_subcommand(name)?.get_about()?.clone()))
        };
        let mut list = Command::new("group")
            .disable_help_subcommand(true)
            .help_template("{subcommands}")
            .subcommands(self.commands.iter().filter_map(summary));
        list.render_help().ansi().to_string()
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let netsplit = Cli::command();
        let visible = netsplit.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = all().flat_map(|group| group.commands).copied().collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible, "each visible command needs a place in one group of this file");
    }

    #[test]
    fn the_help_lists_every_command_in_the_order_of_the_groups() {
        let help = with_grouped_help(Cli::command()).render_help().to_string();
        let mut rest = help.as_str();
        for group in all() {
            let commands = group.commands.iter().map(|name| format!("\n  {name}"));
            for start in [format!("\n\n{}:", group.heading)].into_iter().chain(commands) {
                rest = rest.split_once(&start).unwrap_or_else(|| panic!("{start}\n{help}")).1;
            }
        }
        assert!(rest.contains("\n\nOptions:\n") && rest.contains("\n\nExit codes:\n"), "{help}");
    }
}
