//! The `Testnet`, `Experiment` and `Chain` documents, as a user writes them.
//!
//! [`parse()`] reads the YAML or JSON documents of a file and reports every problem at once. Each problem has a
//! line and a path, and says what is wrong and what to write instead. [`validate`] checks an experiment
//! against its testnet, after which planning cannot fail. This crate uses no clock, files or network.
//!
//! # Where to change what
//!
//! * `declaration.rs` defines the fields of a Chain, and `software.rs` defines what a group of nodes runs.
//! * `processes.rs` decides which sidecars a node runs, and `condition.rs` evaluates their `if`.
//! * `form/mod.rs` describes how the reader and the schema of a field are derived from its type.
//! * `check/node_table.rs` and `check/selector.rs` decide which nodes a selector names.
//! * `check/repeats.rs` decides when a repeated fault begins.
//! * `topology/` builds the topologies.
//! * `wan.rs` lists the wide-area packs, whose data is in `operator/spec/wan`.
//! * `overrides/` defines what `--set` accepts and does.
//! * `secrets/` decides which fields are secret, and how they are masked.
//! * `allowance.rs` limits how much work a file may cause.
//! * `crd/` has the schema of the custom resources. Run `make gen` after a change, and check with
//!   `ONLY='test(/^oldest::/)'` that each rule is within the cost limit of Kubernetes 1.29.
//! * `crd/json_schema.rs` has the differences between that schema and the JSON Schema for editors.

mod allowance;
mod attack;
mod background;
pub mod batch;
pub mod bundled;
mod capabilities;
mod chain_checks;
mod characters;
mod check;
pub mod checks;
mod condition;
mod consensus;
mod crash_point;
pub mod crd;
pub mod declaration;
mod discovery;
mod ethereum_genesis;
mod expectation;
mod experiment;
mod fault_id;
mod files;
mod finality_blocks;
mod form;
mod genesis;
mod implementations;
mod interpose;
mod join;
pub mod lifecycle;
mod links;
pub mod misbehaviour;
mod mix;
mod overrides;
mod parameters;
mod parse;
mod patch;
mod pods;
pub mod ports;
mod problem;
mod processes;
mod read;
mod report;
pub mod secrets;
mod series;
mod setup;
mod sharing;
mod software;
mod suggest;
mod table;
mod testnet;
pub mod text;
mod topology;
pub mod transfers;
mod tree;
mod trigger;
pub mod units;
pub mod unsupported;
mod valid;
mod vary;
pub mod wan;

pub use attack::{Attack, Conduct};
pub use background::{BackgroundCall, BackgroundRequest};
pub use capabilities::{Capabilities, Feature};
pub use chain_checks::{ChainCheck, NamedCheck};
pub use check::experiment::LONGEST_WATCH;
pub use check::{CommandError, MAX_VALIDATORS, Runtime, Standing, fits, select, split_command};
pub use consensus::{Consensus, Timeouts};
pub use crash_point::{CallKind, CrashPhase, CrashPoint};
pub use declaration::Declaration;
pub use discovery::{Discovery, DiscoveryMethod};
pub use ethereum_genesis::EthereumGenesisStep;
pub use expectation::{Expectation, ForkLimits, LatencyLimits};
pub use experiment::{Abort, Cut, Experiment, Fault, FaultKind, NodeFault, Ramp, Rest};
pub use fault_id::FaultId;
pub use files::{Files, MAX_NAMED_BYTES, NamedFile, declared_chains, is_spec, named_chains, named_files};
pub use interpose::{DiskErrors, Interpose, Renames};
pub use join::Join;
pub use links::{BaseLinks, LinkChange, Links, Matrix, MatrixRow};
pub use mix::{Mix, TransactionKind};
pub use overrides::{Override, OverrideError, Overrides};
pub use parameters::{Parameter, ParameterType, ParameterValue};
pub use patch::{FileFormat, Patch};
pub use pods::PodFields;
pub use problem::{Origin, Problem, Problems};
pub use processes::{ActiveEntry, Processes};
pub use series::{Series, SeriesValue};
pub use setup::{Bech32Step, ReplaceStep, Setup, SetupCommand, SetupStep, StepFolders};
pub use sharing::{Download, FileLimits};
pub use software::{MAIN_PROCESS, Sidecar, Software, Upgrade};
pub use suggest::{nearest, typo_hint};
pub use testnet::{Chain, IpFamily, Load, NodeGroup, Retention, Role, Testnet, seed_of};
pub use topology::{LARGEST_MESH, Layer, Topology, neighbours};
pub use trigger::{Halt, LogTrigger, Milestone};
pub use units::{
    Offset, Share, format_bits, format_duration, parse_bits, parse_duration, parse_offset, parse_rate,
    parse_share,
};
pub use valid::{
    AwaitedLine, Finality, LiveFault, NodeIndex, Pick, Trigger, ValidExpectation, ValidExperiment, ValidFault,
};
pub use vary::Vary;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use report::Report;

/// The `apiVersion` of every document.
pub const API_VERSION: &str = "netsplit.dev/v1alpha1";

/// One YAML document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind")]
#[expect(clippy::large_enum_variant, reason = "a file has a few documents")]
pub enum Document {
    Testnet(Testnet),
    Experiment(Experiment),
    Chain(Arc<Declaration>),
}

/// Reads and checks all documents of `text`, which may be up to 1 MiB long. `file` is only used in problems.
///
/// An experiment is also checked against its testnet if that is in the same text. Otherwise, call
/// [`validate`]. Files that the text refers to are not read (see [`Matrix::File`]), and chains that it does
/// not declare stay unknown.
pub fn parse(text: &str, file: &str) -> Result<Vec<Document>, Problems> {
    parse::parse(text, file, None)
}

/// Works like [`parse()`], but also takes the contents of the text's [`named_files`], and the declarations of
/// any [`named_chains`] that the caller has found elsewhere. Every other chain must be [`bundled`].
pub fn parse_with(
    text: &str,
    file: &str,
    files: &Files,
    chains: &[Arc<Declaration>],
) -> Result<Vec<Document>, Problems> {
    Overrides::default().parse(text, file, files, chains)
}

/// Returns the `spec` of a document as a user would write it.
pub fn spec_of(document: &impl Serialize) -> serde_json::Result<serde_json::Value> {
    let mut value = serde_json::to_value(document)?;
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|field, _| {
            !["name", "declaration", "groupDeclarations", "folder", "inImages", "bundledAs"]
                .contains(&field.as_str())
        });
    }
    Ok(value)
}

/// Checks an experiment against its testnet and resolves the names of nodes. The testnet must have passed
/// [`parse()`] or [`validate_testnet`]. If it has yet to be started, pass the result of [`Testnet::started_for`].
pub fn validate(experiment: &Experiment, testnet: &Testnet) -> Result<ValidExperiment, Problems> {
    let mut report = Report::checking(&experiment.origin, "Experiment", &experiment.name);
    if experiment.name.is_empty() {
        report.problem("metadata.name", "is empty: a name has 1 to 40 characters");
    }
    if experiment.testnet != testnet.name {
        let (found, known) = (units::clip(&experiment.testnet), [testnet.name.as_str()]);
        report.problem("spec.testnet", suggest::unknown("testnet", &found, &known));
    }
    if !check::testnet::is_bounded(testnet) {
        report.problem("spec.testnet", "the testnet itself is not valid: it has too many nodes");
        return Err(Problems::of(report.take_problems()));
    }
    let table = check::NodeTable::within(testnet, report.allowance.clone());
    let block_time = testnet.consensus.block_time();
    let valid = check::experiment::TestnetContext {
        table: &table,
        block_time,
        chain: &testnet.capabilities(),
        faults: testnet.faults,
        is_check_only: false,
        load: testnet.load,
    }
    .check(&mut report, experiment);
    if valid.is_some() {
        interpose::check_faults(&mut report, experiment, testnet);
    }
    match valid {
        Some(valid) if report.problems.is_empty() => Ok(valid),
        _ => Err(Problems::of(report.take_problems())),
    }
}

/// Resolves the nodes of a fault, given the current validators and their stakes.
pub fn resolve(
    fault: &LiveFault,
    testnet: &Testnet,
    standing: &Standing,
) -> Result<FaultKind<NodeIndex>, Problems> {
    let (table, mut report) =
        (check::NodeTable::of(testnet), Report::checking(&Origin::default(), "Experiment", &fault.scope));
    let mut selection = check::NodeSelector::new(&table, &fault.scope).with(standing);
    check::fault::check(&mut report, &fault.path, &fault.kind, &testnet.capabilities(), &mut selection)
        .ok_or_else(|| Problems::of(report.take_problems()))
}

/// Checks a testnet that was not read by [`parse()`].
pub fn validate_testnet(testnet: &Testnet) -> Result<(), Problems> {
    let problems = parse::testnet_problems(testnet);
    if problems.is_empty() { Ok(()) } else { Err(Problems::of(problems)) }
}

/// Returns the names of all nodes, in the order of their indices.
pub fn node_names(testnet: &Testnet) -> Vec<String> {
    testnet.nodes.iter().flat_map(|group| (0..group.count).map(|n| format!("{}-{n}", group.name))).collect()
}
