//! Reads and checks the documents of a file, and checks experiments against its testnets.

use std::{collections::BTreeMap, sync::Arc};

use serde::Serialize;

use crate::check::experiment::TestnetContext;
use crate::check::{NodeTable, experiment as check_experiment, regions, testnet as check_testnet};
use crate::declaration::ChainFile;
use crate::experiment::Experiment;
use crate::files::Files;
use crate::links::Matrix;
use crate::problem::{Problem, Problems};
use crate::read::document::{self, Draft};
use crate::read::tables::Tables;
use crate::report::Report;
use crate::testnet::Testnet;
use crate::tree::{self, Node, Value};
use crate::{API_VERSION, Chain, Declaration, Document, Overrides, bundled, characters, suggest};

/// The maximum number of documents in one file.
const MAX_DOCUMENTS: usize = 200;

/// The inputs from outside a text: the files and chains that the caller has found for it, and the overrides.
#[derive(Clone, Copy)]
pub(crate) struct ExternalInputs<'a> {
    pub files: &'a Files,
    pub chains: &'a [Arc<Declaration>],
    pub overrides: &'a Overrides,
}

pub(crate) fn parse(
    text: &str,
    file: &str,
    external: Option<ExternalInputs<'_>>,
) -> Result<Vec<Document>, Problems> {
    let problems = match read(text, file, external) {
        Ok(documents) => return Ok(documents),
        Err(problems) => problems,
    };
    // Invisible characters cause misleading problems. So report the characters themselves, together with the
    // problems that remain without them.
    let Some((cleaned, removed)) = characters::clean(text) else { return Err(Problems::of(problems)) };
    let others = read(&cleaned, file, external).err().unwrap_or_default();
    if others == problems {
        return Err(Problems::of(problems));
    }
    let mut report = Report::reading(file);
    report.text(removed);
    report.problems.extend(others);
    Err(Problems::of(report.problems))
}

fn read(text: &str, file: &str, external: Option<ExternalInputs<'_>>) -> Result<Vec<Document>, Vec<Problem>> {
    let (nodes, problems) = tree::read(text);
    let mut report = Report::reading(file);
    report.text(problems);
    documents_of(report, nodes, external)
}

/// Reads the `spec` of a Kubernetes object.
pub(crate) fn testnet_object(name: &str, spec: &impl Serialize) -> Result<Testnet, Problems> {
    let Document::Testnet(testnet) = object("Testnet", name, spec)? else {
        unreachable!("it was read as the kind that was given");
    };
    let mut report = Report::checking(&testnet.origin, "Testnet", name);
    for (n, group) in testnet.nodes.iter().enumerate() {
        refuse_named_files(&mut report, &format!("spec.nodes[{n}].files"), &group.software.files);
    }
    if report.problems.is_empty() { Ok(testnet) } else { Err(Problems::of(report.take_problems())) }
}

/// Reads the `spec` of a Kubernetes object.
pub(crate) fn experiment_object(name: &str, spec: &impl Serialize) -> Result<Experiment, Problems> {
    match object("Experiment", name, spec)? {
        Document::Experiment(experiment) => Ok(experiment),
        _ => unreachable!("it was read as the kind that was given"),
    }
}

/// Reads the `spec` of a Kubernetes object, which cannot refer to files.
pub(crate) fn chain_object(name: &str, spec: &impl Serialize) -> Result<Arc<Declaration>, Problems> {
    let Document::Chain(chain) = object("Chain", name, spec)? else {
        unreachable!("it was read as the kind that was given");
    };
    let mut report = Report::checking(&chain.origin, "Chain", name);
    refuse_named_files(&mut report, "spec.files", &chain.files);
    if report.problems.is_empty() { Ok(chain) } else { Err(Problems::of(report.take_problems())) }
}

fn refuse_named_files(report: &mut Report, place: &str, files: &BTreeMap<String, ChainFile>) {
    for (path, _) in files.iter().filter(|(_, file)| file.from.is_some()) {
        report.problem(&format!("{place}.{path}.from"), "objects cannot refer to files: write `text`");
    }
}

fn object(kind: &str, name: &str, spec: &impl Serialize) -> Result<Document, Problems> {
    let spec = serde_json::to_value(spec).expect("a type with a schema is JSON");
    let document = serde_json::json!({
        "apiVersion": API_VERSION, "kind": kind, "metadata": { "name": name }, "spec": spec,
    });
    let report = Report::reading("");
    let documents = documents_of(report, vec![tree::of_json(&document)], None).map_err(Problems::of)?;
    Ok(documents.into_iter().next().expect("one document without a problem is read"))
}

/// Reads and checks the documents in `nodes`. `report` is the file's report, and already contains the
/// problems of its text.
fn documents_of(
    mut report: Report,
    nodes: Vec<Node>,
    external: Option<ExternalInputs<'_>>,
) -> Result<Vec<Document>, Vec<Problem>> {
    let tables = external.map(|external| Tables::of(external.files));
    let nodes: Vec<Node> = nodes.into_iter().filter(|node| !matches!(node.value, Value::Null)).collect();
    if let Some(external) = external {
        report.record_originals(&nodes, external.files);
    }
    if nodes.is_empty() && report.problems.is_empty() {
        report.at(None, "", "has no document: write a Testnet, or run `netsplit init` for an example");
    }
    let mut problems = Vec::new();
    let mut items = Vec::new();
    for node in &nodes {
        let mut report = report.of_document("");
        items.extend(document::items(&mut report, node, MAX_DOCUMENTS));
        problems.append(&mut report.take_problems());
    }
    if let Some(extra) = items.get(MAX_DOCUMENTS) {
        report.at(Some(extra.node.line), "", format!("more than {MAX_DOCUMENTS} documents in one file"));
    }
    problems.append(&mut report.take_problems());
    let mut drafts: Vec<(Report, Draft)> = Vec::new();
    for item in items.iter().take(MAX_DOCUMENTS) {
        match document::read(&report, item, tables.as_ref(), external.map(|external| external.overrides)) {
            (report, Some(draft)) => drafts.push((report, draft)),
            (mut report, None) => problems.append(&mut report.take_problems()),
        }
    }
    unique_names(&mut drafts);
    find_chains(&mut drafts, external);
    let testnets = check_testnets(&mut drafts, tables.as_ref());
    let documents = finish(drafts, &testnets, &mut problems);
    if problems.is_empty() { Ok(documents) } else { Err(problems) }
}

fn unique_names(drafts: &mut [(Report, Draft)]) {
    let mut seen: BTreeMap<(&str, String), Option<u32>> = BTreeMap::new();
    for (report, draft) in drafts {
        let (kind, name) = match draft {
            Draft::Testnet(draft) => ("testnet", draft.testnet.name.clone()),
            Draft::Chain(chain) => ("chain", chain.name.clone()),
            Draft::Experiment(draft) => ("experiment", draft.experiment.name.clone()),
        };
        if name.is_empty() {
            continue;
        }
        let line = report.line("metadata.name");
        if let Some(first) = seen.get(&(kind, name.clone())) {
            let first = first.map_or_else(String::new, |line| format!(" (line {line})"));
            report.problem(
                "metadata.name",
                format!("there is a {kind} of this name in the file already{first}"),
            );
        } else {
            seen.insert((kind, name), line);
        }
    }
}

/// Gives each testnet a copy of each chain that it names. A chain comes from the same file, from a sibling
/// file, or from the bundled chains.
fn find_chains(drafts: &mut [(Report, Draft)], external: Option<ExternalInputs<'_>>) {
    let mut known = Vec::new();
    // Checking a testnet against a chain with errors would report problems that the testnet does not have.
    let mut broken = Vec::new();
    for (report, draft) in drafts.iter_mut() {
        let Draft::Chain(chain) = draft else { continue };
        crate::check::declaration::check(report, chain);
        if report.problems.is_empty() {
            known.push(Arc::new((**chain).clone()));
        } else {
            broken.push(chain.name.clone());
        }
    }
    if let Some(external) = external {
        known.extend_from_slice(external.chains);
    }
    for (report, draft) in drafts {
        let Draft::Testnet(draft) = draft else { continue };
        let testnet = &mut draft.testnet;
        let mut found = Vec::new();
        for (field, chain) in testnet.chain_fields() {
            let name = chain.as_str();
            if *chain == Chain::Netsplit || broken.iter().any(|one| one == name) {
                continue;
            }
            let bundled = || external.and(bundled::find(name)).map(bundled::Bundled::declaration);
            let declaration = known.iter().find(|chain| chain.name == name).cloned().or_else(bundled);
            if external.is_some() && declaration.is_none() {
                let names = known
                    .iter()
                    .map(|chain| chain.name.as_str())
                    .chain(bundled::ALL.iter().map(|one| one.name));
                let unknown = suggest::unknown("chain", name, &names.collect::<Vec<_>>());
                let message = bundled::removal(name).unwrap_or_else(|| {
                    format!("{unknown} (put your own `kind: Chain` in this file, or in the same folder)")
                });
                report.problem(&format!("{field}.name"), message);
            }
            found.extend(declaration);
        }
        testnet.copy_chains(&found);
    }
}

/// A testnet against which the experiments in the same file are checked.
struct KnownTestnet {
    name: String,
    /// The testnet's nodes, or `None` if they could not be read.
    table: Option<NodeTable>,
    block_time: std::time::Duration,
    chain: crate::Capabilities,
    faults: bool,
    load: Option<crate::Load>,
}

fn check_testnets(drafts: &mut [(Report, Draft)], tables: Option<&Tables<'_>>) -> Vec<KnownTestnet> {
    let mut known = Vec::new();
    for (report, draft) in drafts {
        if let Draft::Testnet(draft) = draft {
            let testnet = &mut draft.testnet;
            let file = match testnet.links.as_ref().and_then(|links| links.matrix.as_ref()) {
                Some(Matrix::File(name)) => tables.and_then(|tables| tables.get(name)),
                Some(Matrix::Rows(_)) | None => None,
            };
            let with_nodes = draft.nodes_known || !testnet.nodes.is_empty();
            let table = check_testnet::check(report, testnet, with_nodes, file.as_deref());
            let table = table.filter(|_| draft.nodes_known && !testnet.is_declaration_missing());
            regions::retain_used_rows(report, testnet, file.as_deref());
            let block_time = testnet.consensus.block_time();
            known.push(KnownTestnet {
                name: testnet.name.clone(),
                table,
                block_time,
                chain: testnet.capabilities(),
                faults: testnet.faults,
                load: testnet.load,
            });
        }
    }
    known
}

fn finish(
    drafts: Vec<(Report, Draft)>,
    testnets: &[KnownTestnet],
    problems: &mut Vec<Problem>,
) -> Vec<Document> {
    let mut documents = Vec::new();
    for (mut report, draft) in drafts {
        match draft {
            Draft::Chain(chain) => documents.push(Document::Chain(chain.into())),
            Draft::Testnet(draft) => documents.push(Document::Testnet(draft.testnet)),
            Draft::Experiment(draft) => {
                let known =
                    draft.testnet.as_ref().and_then(|name| testnets.iter().find(|known| known.name == *name));
                if let (Some(name), None) = (&draft.testnet, known) {
                    // The testnet may be in another file, unless the name is a typo of one in this file.
                    let here: Vec<&str> = testnets.iter().map(|known| known.name.as_str()).collect();
                    if let Some(near) = report.allowance.nearest(name, &here) {
                        let name = crate::units::clip(name);
                        report.problem(
                            "spec.testnet",
                            format!("unknown testnet `{name}`, did you mean `{near}`?"),
                        );
                    }
                }
                let context = known.and_then(|known| {
                    Some(TestnetContext {
                        table: known.table.as_ref()?,
                        block_time: known.block_time,
                        chain: &known.chain,
                        faults: known.faults,
                        load: known.load,
                        is_check_only: true,
                    })
                });
                check_experiment::check(&mut report, &draft, context.as_ref());
                documents
                    .push(Document::Experiment(Experiment { origin: report.origin(), ..draft.experiment }));
            }
        }
        problems.append(&mut report.take_problems());
    }
    documents
}

/// Returns the problems of a testnet that was not read from text.
pub(crate) fn testnet_problems(testnet: &Testnet) -> Vec<Problem> {
    let mut report = Report::checking(&testnet.origin, "Testnet", &testnet.name);
    if testnet.name.is_empty() {
        report.problem("metadata.name", "is empty: a name has 1 to 40 characters");
    }
    if testnet.nodes.len() > check_testnet::MAX_GROUPS {
        report.problem("spec.nodes", format!("more than {} groups", check_testnet::MAX_GROUPS));
    }
    check_testnet::check(&mut report, testnet, true, None);
    if let Some(Matrix::File(name)) = testnet.links.as_ref().and_then(|links| links.matrix.as_ref()) {
        let name = crate::units::clip(name);
        report.problem("spec.links.matrix", format!("the file `{name}` has not been read"));
    }
    for (n, group) in testnet.nodes.iter().enumerate() {
        if group.name.is_empty() {
            report.problem(&format!("spec.nodes[{n}].name"), "is empty: a name has 1 to 40 characters");
        }
    }
    report.take_problems()
}
