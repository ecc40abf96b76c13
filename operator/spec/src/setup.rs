//! A Chain's setup ceremony, which prepares the folders of all nodes together.

use serde::{Deserialize, Serialize};

use crate::declaration::MAX_ITEMS;
use crate::form::{HasForm as _, Written, list, words};
use crate::read::declaration::source;
use crate::{EthereumGenesisStep, Patch};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Setup {
    /// The steps, which run in the folder that contains the folders of all nodes. A step is a command,
    /// `{each: COMMAND}`, or a map with one of `run`, `copy`, `write`, `merge`, `patch`, `replace`, `bech32` and
    /// `ethereumGenesis`.
    #[field(need = "commands: [my-node testnet --out .]", form = list("commands", MAX_ITEMS, SetupCommand::form))]
    pub commands: Vec<SetupCommand>,
    /// A template for the name of a node's folder. The default is the node's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub folder: Option<String>,
    /// If true, a group's `program` and `image` also apply to the ceremony. Commands outside the nodes'
    /// folders use those of the first validator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub use_group_program: bool,
}

/// A step in the form in which it was written, because that form is part of a Chain's digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SetupCommand {
    Once(String),
    Each { each: String },
    Step(Box<SetupStep>),
}

impl SetupCommand {
    /// Returns the template of the step's command, if it runs one.
    pub fn command(&self) -> Option<&String> {
        match self {
            Self::Once(command) | Self::Each { each: command } => Some(command),
            Self::Step(step) => step.run.as_ref(),
        }
    }

    /// Returns the step in its long form.
    pub fn to_step(&self) -> SetupStep {
        let run = self.command().cloned();
        match self {
            Self::Once(_) => SetupStep { run, ..SetupStep::default() },
            Self::Each { .. } => SetupStep { run, folders: Some(StepFolders::Nodes), ..SetupStep::default() },
            Self::Step(step) => (**step).clone(),
        }
    }
}

/// One step of a ceremony. A valid step has exactly one of `run`, `copy`, `write`, `merge`, `patch`, `replace`,
/// `bech32` and `ethereumGenesis`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct SetupStep {
    /// A template for a command.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub run: Option<String>,
    /// A template for a command that runs if `run` fails, such as the spelling of an older version.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub otherwise: Option<String>,
    /// A template for the container image in which the command runs. The default is the image of the first
    /// validator.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub image: Option<String>,
    /// A template for advice that is shown if the command fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub hint: Option<String>,
    /// A template for the reason why the testnet is refused. The step needs an `if`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub refuse: Option<String>,
    /// A template for the path of a file or folder to copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub copy: Option<String>,
    /// A template for the contents of a file to write.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub write: Option<String>,
    /// A template for the path of a JSON file, whose values are added to those of another.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub merge: Option<String>,
    /// A template for the path that `copy` or `write` creates, or that `merge` changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub to: Option<String>,
    /// Changes to a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub patch: Option<Patch>,
    /// Replaces each occurrence of a text in a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replace: Option<ReplaceStep>,
    /// Changes the prefix of the Bech32 addresses in a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bech32: Option<Bech32Step>,
    /// Writes an Ethereum genesis and the validators' keys into the nodes' folders.
    #[serde(rename = "ethereumGenesis", skip_serializing_if = "Option::is_none")]
    pub ethereum_genesis: Option<EthereumGenesisStep>,
    /// Repeats the step in the folder of each of these nodes.
    #[serde(rename = "in", skip_serializing_if = "Option::is_none")]
    #[field(name = "in", form = words("set of nodes", &StepFolders::ALL, StepFolders::as_str))]
    pub folders: Option<StepFolders>,
    /// An expression that says whether the step runs.
    #[serde(rename = "if", skip_serializing_if = "Option::is_none")]
    #[field(name = "if", form = source())]
    pub condition: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct ReplaceStep {
    /// A template for the path of the file.
    #[field(need = "file: config/genesis.json", form = source())]
    pub file: String,
    /// A template for the text to find. The file does not have to contain it.
    #[field(need = "text: stake", form = source())]
    pub text: String,
    /// A template for the new text.
    #[field(need = "by: coin", form = source())]
    pub by: String,
}

/// Gives addresses the prefix of one that the chain's program has written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Bech32Step {
    /// A template for the path of the file whose addresses are changed.
    #[field(need = "file: accounts.json", form = source())]
    pub file: String,
    /// A template for the path of a JSON file that has an address with the right prefix.
    #[field(need = "prefixFrom: config/genesis.json", form = source())]
    pub prefix_from: String,
    /// The path of that address in the JSON file, written as in a patch.
    #[field(need = "key: app_state.bank.balances.0.address", form = source())]
    pub key: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StepFolders {
    Nodes,
    Validators,
}

impl StepFolders {
    const ALL: [Self; 2] = [Self::Nodes, Self::Validators];

    fn as_str(self) -> &'static str {
        match self {
            Self::Nodes => "nodes",
            Self::Validators => "validators",
        }
    }
}
