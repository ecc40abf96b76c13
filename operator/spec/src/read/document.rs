//! Reads what all documents share (`apiVersion`, `kind`, `metadata`), also in a list as `kubectl get -o yaml`
//! prints it.

use super::tables::Tables;
use super::{choice, declaration, experiment, fields, fields_ignoring, list, testnet, text};
use crate::overrides::{Overridden, Overrides};
use crate::report::Report;
use crate::secrets::originals;
use crate::tree::{Node, Value};
use crate::{API_VERSION, Declaration};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Testnet,
    Experiment,
    Chain,
}

impl Kind {
    pub const ALL: [Self; 3] = [Self::Testnet, Self::Experiment, Self::Chain];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Testnet => "Testnet",
            Self::Experiment => "Experiment",
            Self::Chain => "Chain",
        }
    }
}

pub(crate) enum Draft {
    Testnet(Box<testnet::Draft>),
    Experiment(Box<experiment::Draft>),
    Chain(Box<Declaration>),
}

/// A document, and its path in the file.
pub(crate) struct Item<'n> {
    pub node: &'n Node,
    /// The path of the item, such as `items[1]`. It is empty for a document that is not in a list.
    pub within: String,
    /// The kind that the list prescribes for all its items. If it is set, the item may omit its own `kind`.
    kind: Option<Kind>,
}

impl Item<'_> {
    /// Returns the item's own kind or else that of its list, or `None` if the kind is not a known one.
    pub fn kind(&self) -> Option<Kind> {
        match field(self.node, "kind").map(|kind| &kind.value) {
            Some(Value::Scalar { text, .. }) => Kind::ALL.into_iter().find(|kind| kind.as_str() == text),
            _ => self.kind,
        }
    }

    /// Returns the document with the overrides applied, or `None` if no override is for its kind.
    pub fn overridden(&self, overrides: &Overrides) -> Option<Overridden> {
        overrides.apply(self.node, self.kind()?)
    }
}

/// The fields that the API server adds to an object's metadata. The reader ignores them.
pub(crate) const SERVER_METADATA: [&str; 12] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "selfLink",
    "managedFields",
    "ownerReferences",
    "finalizers",
    "generateName",
    "clusterName",
];

struct List {
    kind: &'static str,
    /// The kind of all items, or `None` if each item has its own `kind`.
    of: Option<Kind>,
}

static LISTS: [List; 4] = [
    List { kind: "List", of: None },
    List { kind: "TestnetList", of: Some(Kind::Testnet) },
    List { kind: "ExperimentList", of: Some(Kind::Experiment) },
    List { kind: "ChainList", of: Some(Kind::Chain) },
];

/// Returns the items if `node` is a list of documents, and otherwise the document itself.
pub(crate) fn items<'n>(report: &mut Report, node: &'n Node, most: usize) -> Vec<Item<'n>> {
    let Some(List { of, .. }) = as_list(node) else {
        return vec![Item { node, within: String::new(), kind: None }];
    };
    report.record_line("", node.line);
    let Some(root) = fields(report, node, "", &["apiVersion", "kind", "metadata", "items"]) else {
        return Vec::new();
    };
    let items = root
        .need(report, "items", "items: [...]")
        .and_then(|node| list(report, node, "items", "documents", most))
        .unwrap_or_default();
    if items.is_empty() && report.problems.is_empty() {
        report.problem("items", "the list is empty: no object existed when it was written");
    }
    items.into_iter().map(|(within, node)| Item { node, within, kind: *of }).collect()
}

/// Like [`items`], but reports no problems.
pub(crate) fn found_items(node: &Node) -> Vec<Item<'_>> {
    items(&mut Report::reading(""), node, usize::MAX)
}

fn as_list(node: &Node) -> Option<&'static List> {
    let Value::Scalar { text, .. } = &field(node, "kind")?.value else { return None };
    LISTS.iter().find(|list| list.kind == text)
}

pub(crate) fn field<'n>(node: &'n Node, name: &str) -> Option<&'n Node> {
    let Value::Map(entries) = &node.value else { return None };
    entries.iter().find(|entry| entry.key == name).map(|entry| &entry.value)
}

/// Reads the shared fields, then the spec.
pub(crate) fn read(
    file: &Report,
    item: &Item<'_>,
    tables: Option<&Tables<'_>>,
    overrides: Option<&Overrides>,
) -> (Report, Option<Draft>) {
    let mut report = file.of_document(&item.within);
    let overridden = overrides.and_then(|overrides| item.overridden(overrides));
    let node = overridden.as_ref().map_or(item.node, |overridden| &overridden.node);
    if let Some(overridden) = &overridden {
        report.record_overrides(&overridden.by);
    }
    let restored = originals::restore(&mut report, node);
    let node = restored.as_ref().unwrap_or(node);
    report.record_line("", item.node.line);
    let known = ["apiVersion", "kind", "metadata", "spec"];
    let Some(root) = fields_ignoring(&mut report, node, "", &known, &["status"]) else {
        return (report, None);
    };
    let kind = match item.kind {
        Some(kind) if root.get("kind").is_none() => Some(kind),
        _ => root.need(&mut report, "kind", "kind: Testnet").and_then(|node| {
            let kinds = Kind::ALL.map(|kind| (kind.as_str(), kind));
            choice(&mut report, node, "kind", "kind", &kinds)
        }),
    };
    let metadata = root.need(&mut report, "metadata", "metadata: {name: quickstart}").and_then(|node| {
        let known = ["name", "namespace", "labels", "annotations"];
        fields_ignoring(&mut report, node, "metadata", &known, &SERVER_METADATA)
    });
    let name = metadata
        .and_then(|metadata| metadata.need(&mut report, "name", "name: quickstart"))
        .and_then(|node| text(&mut report, node, "metadata.name", "a name"));
    let name = match name {
        Some(name) if name.is_empty() => {
            report.problem("metadata.name", "is empty: a name has 1 to 40 characters");
            name
        }
        name => name.unwrap_or_default(),
    };
    let version = match item.kind {
        Some(_) if root.get("apiVersion").is_none() => None,
        _ => root.need(&mut report, "apiVersion", &format!("apiVersion: {API_VERSION}")),
    };
    if let Some(node) = version {
        let version = text(&mut report, node, "apiVersion", "a version");
        if version.is_some_and(|version| version != API_VERSION) {
            report.problem("apiVersion", format!("this release reads `{API_VERSION}` only"));
        }
    }
    let draft = kind.map(|kind| {
        let spec = root.need(&mut report, "spec", "spec: {...}");
        match kind {
            Kind::Testnet => {
                report.set_document("Testnet", &name);
                Draft::Testnet(Box::new(testnet::read(&mut report, spec, name.clone(), tables)))
            }
            Kind::Chain => {
                report.set_document("Chain", &name);
                Draft::Chain(Box::new(declaration::read(&mut report, spec, name.clone(), tables)))
            }
            Kind::Experiment => {
                report.set_document("Experiment", &name);
                Draft::Experiment(Box::new(experiment::read(&mut report, spec, name.clone())))
            }
        }
    });
    // Earlier problems were reported before the document's kind and name were known.
    let document = report.document().to_owned();
    for problem in &mut report.problems {
        problem.document.clone_from(&document);
    }
    let origin = report.finish_reading();
    let draft = draft.map(|draft| match draft {
        Draft::Testnet(mut draft) => {
            draft.testnet.origin = origin;
            Draft::Testnet(draft)
        }
        Draft::Chain(chain) => Draft::Chain(Box::new(Declaration { origin, ..*chain })),
        experiment @ Draft::Experiment(_) => experiment,
    });
    (report, draft)
}
