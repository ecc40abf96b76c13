//! What the nodes of a testnet must have in common, so that they start from the same genesis.
//!
//! A Chain does not say which of its files is the genesis. Any file with that word in its path counts as one.

use serde_json::{Value as Json, json};

use crate::{Declaration, NodeGroup, Patch, Testnet};

fn is_genesis(path: &str) -> bool {
    path.to_ascii_lowercase().contains("genesis")
}

fn patches_of_genesis(patches: &[Patch]) -> impl Iterator<Item = &Patch> {
    patches.iter().filter(|patch| is_genesis(&patch.file))
}

/// Returns whether a template or an expression reads this parameter of its own node.
fn text_reads(text: &str, parameter: &str) -> bool {
    let is_in_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    text.match_indices("parameters").any(|(at, word)| {
        // `peer.parameters.a` and `map(attribute='parameters.a')` give every node the same result.
        let is_of_other = text[..at].ends_with(|letter| is_in_name(letter) || ".'\"".contains(letter));
        let rest = &text[at + word.len()..];
        let name = [".", "['", "[\""].into_iter().find_map(|start| rest.strip_prefix(start));
        let after = name.and_then(|name| name.strip_prefix(parameter));
        let is_of_node = text[..at].ends_with("node.");
        (!is_of_other || is_of_node) && after.is_some_and(|after| !after.starts_with(is_in_name))
    })
}

/// Returns whether any text in a part of a Chain reads this parameter.
pub(crate) fn reads(part: &Json, parameter: &str) -> bool {
    match part {
        Json::String(text) => text_reads(text, parameter),
        Json::Array(items) => items.iter().any(|item| reads(item, parameter)),
        Json::Object(fields) => {
            fields.iter().any(|(key, value)| text_reads(key, parameter) || reads(value, parameter))
        }
        Json::Null | Json::Bool(_) | Json::Number(_) => false,
    }
}

/// Returns a command without its first word, if that is a `{{ }}`.
fn arguments(command: &str) -> &str {
    let rest = command.trim_start().strip_prefix("{{").and_then(|rest| rest.split_once("}}"));
    rest.map_or(command, |(_, arguments)| arguments)
}

impl Declaration {
    /// Returns a field that all nodes share, and that reads this parameter. The programs and images of `setup` do not
    /// count, because a group may run another version.
    pub(crate) fn shared_use_of(&self, parameter: &str) -> Option<String> {
        let step = |command: &crate::SetupCommand| {
            let step = command.to_step();
            let run = step.run.as_deref().map(|run| arguments(run).to_owned());
            let otherwise = step.otherwise.as_deref().map(|run| arguments(run).to_owned());
            json!(crate::SetupStep { run, otherwise, image: None, hint: None, refuse: None, ..step })
        };
        let steps: Vec<Json> = self.setup.iter().flat_map(|setup| &setup.commands).map(step).collect();
        let fields = [
            ("setup", json!(steps)),
            ("start", json!(self.start)),
            ("prepare", json!(self.prepare)),
            ("transfers", json!(self.transfers)),
            ("patches", json!(patches_of_genesis(&self.patches).collect::<Vec<_>>())),
        ];
        let files = self.files.iter().filter(|(path, _)| is_genesis(path));
        let files = files.map(|(path, file)| (format!("files.{path}"), json!(file.template)));
        let mut parts = fields.into_iter().map(|(field, part)| (field.to_owned(), part)).chain(files);
        parts.find(|(_, part)| reads(part, parameter)).map(|(field, _)| field)
    }
}

impl Testnet {
    /// Describes the first two groups of one Chain that change its genesis in different ways.
    pub fn genesis_difference(&self) -> Option<String> {
        let changes = |group: &NodeGroup| {
            let files = group.software.files.iter().filter(|(path, _)| is_genesis(path));
            json!([
                files.collect::<Vec<_>>(),
                patches_of_genesis(&group.software.patches).collect::<Vec<_>>()
            ])
        };
        self.nodes.iter().filter(|group| group.count > 0).find_map(|group| {
            let first = self.leading_group(self.chain_of(group).as_str())?;
            (changes(first) != changes(group)).then(|| {
                format!(
                    "the groups `{}` and `{}` have different genesis files: give both the same `files` and `patches` \
                     for the genesis",
                    first.name, group.name
                )
            })
        })
    }
}
