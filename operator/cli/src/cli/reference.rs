//! Generates the reference of the command line from its definition: docs/reference/command-line.md, and
//! docs/built-in-chain/commands.md for the commands of the built-in chain.
//!
//! The pages are built from clap's data rather than from the output of `--help`, so they do not depend on the
//! width of the terminal or on the environment.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, Command, CommandFactory as _, Parser as _};

use super::{
    Cli,
    groups::{self, BUILT_IN, GENERAL, Group},
};

/// The pages, relative to `docs`.
const GENERAL_PAGE: &str = "reference/command-line.md";
const BUILT_IN_PAGE: &str = "built-in-chain/commands.md";

/// The length from which a description is printed only once on a page. A link would not shorten any other.
const LONG_DESCRIPTION: usize = 100;

/// The long descriptions that a page has so far, each with a link to the command that has it.
type Described = BTreeMap<String, String>;

/// A visible command.
#[derive(Clone)]
struct Entry<'a> {
    command: &'a Command,
    parent: Option<Box<Entry<'a>>>,
}

impl<'a> Entry<'a> {
    fn root(command: &'a Command) -> Self {
        Self { command, parent: None }
    }

    /// Returns the full name, such as `netsplit wallet send`.
    fn name(&self) -> &'a str {
        self.command.get_bin_name().unwrap_or(self.command.get_name())
    }

    /// Returns a link to this command's section. `page` is empty for a link within one page.
    fn link(&self, page: &str) -> String {
        format!("[`{}`]({page}#{})", self.name(), self.name().replace(' ', "-"))
    }

    /// Returns the subcommands that are in this group, in the group's order.
    fn members(&self, group: &Group) -> Vec<Self> {
        let all = self.subcommands();
        let find = |name: &&str| all.iter().find(|entry| entry.command.get_name() == *name).unwrap().clone();
        group.commands.iter().map(find).collect()
    }

    /// Returns the sections of a group's commands and of all commands below them.
    fn sections_of(&self, group: &Group, level: usize, described: &mut Described) -> Vec<String> {
        let entries: Vec<Self> = self.members(group).iter().flat_map(Self::with_descendants).collect();
        entries.iter().flat_map(|entry| entry.section(level, described)).collect()
    }

    /// Returns the tables of the subcommands. `netsplit` itself has one table for each group.
    fn command_tables(&self) -> Vec<String> {
        if self.parent.is_some() {
            return command_table(&self.subcommands(), "").into_iter().collect();
        }
        let mut blocks = Vec::new();
        for group in groups::all() {
            let is_built_in = group.heading == BUILT_IN.heading;
            let page = if is_built_in { format!("../{BUILT_IN_PAGE}") } else { String::new() };
            blocks.push(format!("{}:", group.heading));
            blocks.extend(command_table(&self.members(group), &page));
        }
        blocks
    }

    fn subcommands(&self) -> Vec<Self> {
        let visible = self.command.get_subcommands().filter(|command| !command.is_hide_set());
        visible.map(|command| Self { command, parent: Some(Box::new(self.clone())) }).collect()
    }

    /// Returns this command and all commands below it, in the order of the page.
    fn with_descendants(&self) -> Vec<Self> {
        let mut all = vec![self.clone()];
        for subcommand in self.subcommands() {
            all.extend(subcommand.with_descendants());
        }
        all
    }

    /// Returns the commands above this one, nearest first, except for `netsplit` itself.
    fn ancestors(&self) -> Vec<&Self> {
        let ancestors = std::iter::successors(self.parent.as_deref(), |entry| entry.parent.as_deref());
        ancestors.filter(|entry| entry.parent.is_some()).collect()
    }

    /// Returns the visible arguments and options, without those that clap adds or copies from the parent.
    fn own_arguments(&self) -> Vec<&'a Arg> {
        let mut arguments: Vec<&Arg> = self.command.get_arguments().collect();
        arguments.retain(|arg| !arg.is_hide_set() && !matches!(arg.get_id().as_str(), "help" | "version"));
        if let Some(parent) = &self.parent {
            arguments.retain(|arg| {
                !arg.is_global_set()
                    || parent.command.get_arguments().all(|other| other.get_id() != arg.get_id())
            });
        }
        arguments
    }

    /// Returns the Markdown blocks of this command's section. Its heading has this level, or the next one for a
    /// subcommand such as `wallet send`.
    fn section(&self, level: usize, described: &mut Described) -> Vec<String> {
        let level = "#".repeat(level + usize::from(!self.ancestors().is_empty()));
        let mut blocks = vec![format!("{level} {}", self.name())];
        let about = self.command.get_long_about().or(self.command.get_about()).unwrap().to_string();
        blocks.extend(about.split("\n\n").map(sentence));

        let usage = self.command.clone().render_usage().to_string();
        blocks.push(format!("```text\n{}\n```", usage.strip_prefix("Usage: ").unwrap()));
        blocks.extend(self.command_tables());
        let mut describe = |arg: &Arg| match description(arg) {
            text if let Some(first) = described.get(&text) => format!("As for {first}."),
            text if text.len() < LONG_DESCRIPTION => text,
            text => {
                described.insert(text.clone(), self.link(""));
                text
            }
        };
        blocks.extend(argument_tables(&self.own_arguments(), &mut describe));
        for ancestor in self.ancestors() {
            if ancestor.own_arguments().into_iter().any(Arg::is_global_set) {
                blocks.push(format!("This command also accepts the options of {}.", ancestor.link("")));
            }
        }
        blocks.extend(self.after_help().split_terminator("\n\n").filter_map(after_help_block));
        blocks
    }

    fn after_help(&self) -> String {
        self.command.get_after_help().map_or_default(ToString::to_string)
    }
}

/// Returns the definition of the command line, completed with the names and settings that clap derives.
fn definition() -> Command {
    let mut command = Cli::command().disable_help_subcommand(true);
    command.build();
    command
}

/// Adds the final period, which help texts leave out.
fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches('.'))
}

/// Returns a Markdown table, or `None` if it would have no rows.
fn table(head: [&str; 2], rows: Vec<[String; 2]>) -> Option<String> {
    if rows.is_empty() {
        return None;
    }
    let mut lines = vec![format!("| {} |", head.join(" | ")), "|---|---|".to_owned()];
    for row in rows {
        lines.push(format!("| {} |", row.map(|cell| cell.replace('|', "\\|")).join(" | ")));
    }
    Some(lines.join("\n"))
}

/// Returns a table of commands whose sections are on `page`.
fn command_table(entries: &[Entry<'_>], page: &str) -> Option<String> {
    let row =
        |entry: &Entry<'_>| [entry.link(page), sentence(&entry.command.get_about().unwrap().to_string())];
    table(["command", "description"], entries.iter().map(row).collect())
}

/// Returns a table of the positional arguments, one of the options, and one for each custom heading.
fn argument_tables(arguments: &[&Arg], mut describe: impl FnMut(&Arg) -> String) -> Vec<String> {
    let mut rows = |is_positional: bool, heading: Option<&str>| -> Vec<[String; 2]> {
        arguments
            .iter()
            .filter(|arg| arg.is_positional() == is_positional && arg.get_help_heading() == heading)
            .map(|arg| [syntax(arg), describe(arg)])
            .collect()
    };
    let mut blocks = Vec::new();
    blocks.extend(table(["argument", "description"], rows(true, None)));
    blocks.extend(table(["option", "description"], rows(false, None)));
    let mut headings: Vec<&str> = arguments.iter().filter_map(|arg| arg.get_help_heading()).collect();
    headings.sort_unstable();
    headings.dedup();
    for heading in headings {
        blocks.push(format!("{heading}:"));
        blocks.extend(table(["option", "description"], rows(false, Some(heading))));
    }
    blocks
}

fn syntax(arg: &Arg) -> String {
    match arg.get_short() {
        Some(short) => format!("`-{short}`, `{arg}`"),
        None => format!("`{arg}`"),
    }
}

/// Returns the help of an argument, followed by its possible values, default and environment variable.
fn description(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help());
    let help = help.unwrap_or_else(|| panic!("`{arg}` needs a doc comment")).to_string();
    // A default that clap does not know is written at the end of the help.
    let (help, described_default) = match help.split_once(" [default: ") {
        Some((help, default)) => (help, default.strip_suffix(']')),
        None => (help.as_str(), None),
    };
    let mut sentences = vec![sentence(&help.replace("\n\n", " "))];

    let values = arg.get_possible_values();
    let visible = values.iter().filter(|value| !value.is_hide_set());
    let values: Vec<String> = visible.map(|value| format!("`{}`", value.get_name())).collect();
    if !values.is_empty() {
        sentences.push(format!("Possible values: {}.", values.join(", ")));
    }
    if !arg.is_positional() && matches!(arg.get_action(), ArgAction::Append) {
        sentences.push("You can repeat this option.".to_owned());
    }
    sentences.extend(described_default.map(|default| format!("Default: {default}.")));
    // A flag has the default `false`, which says nothing.
    if let Some(default) = arg.get_default_values().first().filter(|_| arg.get_action().takes_values()) {
        // The tags of the default images would change the page with every release.
        let default = default.to_string_lossy().replace(concat!(":", env!("CARGO_PKG_VERSION")), ":VERSION");
        sentences.push(format!("Default: `{default}`."));
    }
    sentences
        .extend(arg.get_env().map(|name| format!("Environment variable: `{}`.", name.to_string_lossy())));
    sentences.join(" ")
}

/// Converts a paragraph of the text that follows the options. The paragraph is either prose, or a title with
/// indented lines, which are exit codes or commands.
fn after_help_block(paragraph: &str) -> Option<String> {
    let Some((title, lines)) = paragraph.split_once(":\n") else { return Some(paragraph.to_owned()) };
    let lines: Vec<&str> = lines.lines().map(str::trim_start).collect();
    if title == "Exit codes" {
        let row = |line: &str| <[&str; 2]>::from(line.split_once("  ").unwrap()).map(str::to_owned);
        return table(["exit code", "meaning"], lines.into_iter().map(row).collect());
    }
    Some(format!("{title}:\n\n```sh\n{}\n```", lines.join("\n")))
}

#[test]
fn the_generated_docs_describe_every_command() {
    let definition = definition();
    let root = Entry::root(&definition);
    let mut described = Described::new();
    let mut general = root.section(2, &mut described);
    for group in &GENERAL {
        general.push(format!("## {}", group.heading));
        general.extend(root.sections_of(group, 3, &mut described));
    }
    let mut built_in = Vec::from_iter(command_table(&root.members(&BUILT_IN), ""));
    built_in.extend(root.sections_of(&BUILT_IN, 2, &mut Described::new()));
    for (file, blocks, heading) in [
        (GENERAL_PAGE, general, "\n#### netsplit chain check\n"),
        (BUILT_IN_PAGE, built_in, "\n### netsplit wallet swap offer\n"),
    ] {
        let page = blocks.join("\n\n") + "\n";
        assert!(page.contains(heading) && !page.contains("__supervisor"), "{page}");
        netsplit_testkit::assert_generated(&format!("docs/{file}"), "commands", &page);
    }
}

#[test]
fn every_example_in_the_help_is_a_valid_command_line() {
    let definition = definition();
    let mut parsed = 0;
    for entry in Entry::root(&definition).with_descendants() {
        let after_help = entry.after_help();
        let indented = after_help.lines().filter_map(|line| line.strip_prefix("  "));
        // The other indented lines are exit codes.
        for line in indented.filter(|line| !line.starts_with(|first: char| first.is_ascii_digit())) {
            let command = &line[line.find("netsplit ").expect(line)..];
            let command = command.split(['|', '>', ')']).next().unwrap();
            if let Err(error) = Cli::try_parse_from(shlex::split(command).unwrap()) {
                panic!("{line}: {error}");
            }
            parsed += 1;
        }
    }
    assert!(parsed > 50, "only {parsed} examples were found");
}
