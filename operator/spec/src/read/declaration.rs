//! Reads a `Chain`'s spec.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::document::field;
use super::tables::Tables;
use super::{fields, join, scalar, unit, wrong_shape};
use crate::crd::SecretRef;
use crate::declaration::{ChainFile, Declaration, FinalityRule, KeyKind, MAX_ITEMS, PeerPort, Quorum};
use crate::form::{Form, HasForm, between, words};
use crate::report::Report;
use crate::setup::{SetupCommand, SetupStep};
use crate::tree::{Entry, Node, Value};
use crate::units::clip;

/// Reads a Chain. `spec` is `None` if it is missing, which has already been reported.
pub(crate) fn read(
    report: &mut Report,
    spec: Option<&Node>,
    name: String,
    files: Option<&Tables<'_>>,
) -> Declaration {
    let mut declaration = Declaration { name, ..super::spec(report, spec) };
    fill(report, "spec.files", &mut declaration.files, files);
    if let Some(join) = &mut declaration.join {
        fill(report, "spec.join.files", &mut join.files, files);
    }
    declaration
}

/// Replaces each `from` by the text of that file. `place` is the path of the map.
pub(crate) fn fill(
    report: &mut Report,
    place: &str,
    given: &mut BTreeMap<String, ChainFile>,
    files: Option<&Tables<'_>>,
) {
    for (path, file) in given {
        let Some((files, from)) = files.zip(file.from.as_ref()) else { continue };
        match files.text(from) {
            Ok(text) => *file = ChainFile { text: Some(text.to_owned()), from: None, ..file.clone() },
            Err(why) => {
                let message = format!("cannot read `{}`: {why}", clip(from));
                report.problem(&format!("{place}.{}.from", clip(path)), message);
            }
        }
    }
}

/// Returns the schema of a value that is either text or a map. A structural schema has no type for that.
fn text_or_map() -> Json {
    json!({ "x-kubernetes-preserve-unknown-fields": true })
}

/// Returns the form of a template, an expression, or any other text of unlimited length.
pub(crate) fn source() -> Form<String> {
    let read = |report: &mut Report, node: &Node, path: &str| {
        let expected = "text (in quotes, if it begins with `{` or `[`)";
        scalar(report, node, path, expected).map(|(text, _)| text.to_owned())
    };
    Form::new(read, || json!({ "type": "string" }))
}

/// Returns the form of a map whose keys the user chooses.
pub(crate) fn named<T: 'static>(value: fn() -> Form<T>) -> Form<BTreeMap<String, T>> {
    let read = move |report: &mut Report, node: &Node, path: &str| {
        let Value::Map(entries) = &node.value else {
            wrong_shape(report, node, path, "a map");
            return None;
        };
        if entries.len() > MAX_ITEMS {
            report.problem(path, format!("has {} entries: at most {MAX_ITEMS} are allowed", entries.len()));
            return None;
        }
        let entry = |entry: &Entry| {
            let path = join(path, &clip(&entry.key));
            report.record_line(&path, entry.line);
            Some((entry.key.clone(), value().read(report, &entry.value, &path)?))
        };
        Some(entries.iter().filter_map(entry).collect())
    };
    let schema = move || json!({ "type": "object", "maxProperties": MAX_ITEMS, "additionalProperties": value().schema() });
    Form::new(read, schema)
}

/// In a spec, a `u16` is always a port.
impl HasForm for u16 {
    fn form() -> Form<Self> {
        let read = |report: &mut Report, node: &Node, path: &str| {
            let number = u32::form().read(report, node, path)?;
            let port = Self::try_from(number).ok().filter(|port| *port > 0);
            if port.is_none() {
                report.problem(path, format!("{number} is not a port: write 1 to 65535"));
            }
            port
        };
        Form::new(read, || between(1, Self::MAX.into()).schema())
    }
}

impl HasForm for PeerPort {
    fn form() -> Form<Self> {
        let read =
            |report: &mut Report, node: &Node, path: &str| unit(report, node, path, "a port", str::parse);
        Form::new(read, || json!({ "x-kubernetes-int-or-string": true, "maxLength": 9, "minimum": 1 }))
    }
}

impl HasForm for Quorum {
    fn form() -> Form<Self> {
        let read = |report: &mut Report, node: &Node, path: &str| {
            unit(report, node, path, "a share such as `2/3`", |text| text.to_owned().try_into())
        };
        Form::new(read, || json!({ "type": "string", "pattern": "^(>=)?[0-9]+/[0-9]+$" }))
    }
}

impl HasForm for KeyKind {
    fn form() -> Form<Self> {
        let word = |kind| if kind == Self::Ed25519 { "ed25519" } else { "secp256k1" };
        words("kind of key", &[Self::Ed25519, Self::Secp256k1], word)
    }
}

impl HasForm for FinalityRule {
    fn form() -> Form<Self> {
        let read = |report: &mut Report, node: &Node, path: &str| match &node.value {
            Value::Scalar { text, .. } if text == "instant" => Some(Self::Instant),
            Value::Scalar { text, .. } if text.contains('(') => Some(Self::Told(text.clone())),
            Value::Map(_) => {
                let given = fields(report, node, path, &["depth", "perValidator"])?;
                let share = given.optional(report, "perValidator", crate::Share::form);
                let depth = given.needed(report, "depth", "depth: 12", u32::form)?;
                Some(share.map_or(Self::Depth(depth), |per_validator| Self::Scaled { depth, per_validator }))
            }
            _ => {
                wrong_shape(
                    report,
                    node,
                    path,
                    "`instant`, `{depth: 12}`, or a call that gives the final height",
                );
                None
            }
        };
        Form::new(read, text_or_map)
    }
}

impl ChainFile {
    /// Returns the form of a file that is written either as a map, or as a text that is its template.
    pub(crate) fn in_any_form() -> Form<Self> {
        let read = |report: &mut Report, node: &Node, path: &str| {
            if let Value::Scalar { text, .. } = &node.value {
                return Some(Self { template: Some(text.clone()), ..Self::default() }.with_secret_source());
            }
            let file = Self::form().whole().read(report, node, path)?;
            if [&file.template, &file.text, &file.from].into_iter().flatten().count() != 1 {
                report.problem(path, "needs one of `template`, `text` and `from`");
                return None;
            }
            Some(file.with_secret_source())
        };
        Form::new(read, text_or_map)
    }

    /// Marks a file that comes from a Kubernetes Secret as secret. Its reference stands in for its text.
    fn with_secret_source(mut self) -> Self {
        let is_reference = |text: &String| SecretRef::parse(text).is_some();
        if let Some(reference) = self.from.take_if(|from| is_reference(from)) {
            self.text = Some(reference);
        }
        self.secret |= self.text.iter().chain(&self.template).any(is_reference);
        self
    }
}

impl HasForm for SetupCommand {
    fn form() -> Form<Self> {
        let read = |report: &mut Report, node: &Node, path: &str| {
            if let Value::Scalar { text, .. } = &node.value {
                return Some(Self::Once(text.clone()));
            }
            if field(node, "each").is_none() {
                return setup_step(report, node, path).map(|step| Self::Step(Box::new(step)));
            }
            let given = fields(report, node, path, &["each"])?;
            given.needed(report, "each", "each: my-node init", source).map(|each| Self::Each { each })
        };
        Form::new(read, text_or_map)
    }
}

fn setup_step(report: &mut Report, node: &Node, path: &str) -> Option<SetupStep> {
    let step = SetupStep::form().whole().read(report, node, path)?;
    let actions = [
        step.run.is_some(),
        step.copy.is_some(),
        step.write.is_some(),
        step.patch.is_some(),
        step.bech32.is_some(),
        step.merge.is_some(),
        step.replace.is_some(),
        step.ethereum_genesis.is_some(),
        step.refuse.is_some(),
    ];
    let why = match (step.copy.is_some() || step.write.is_some() || step.merge.is_some(), &step.to) {
        _ if actions.into_iter().filter(|is_given| *is_given).count() != 1 => {
            "needs exactly one of `run`, `each`, `copy`, `write`, `merge`, `patch`, `replace`, `bech32`, \
             `ethereumGenesis` and `refuse`"
        }
        _ if step.refuse.is_some() && step.condition.is_none() => {
            "`refuse` needs an `if`: say when it applies"
        }
        (true, None) => "needs a destination: write for example `to: config/genesis.json`",
        (false, Some(_)) => "only `copy`, `write` and `merge` have a `to`: remove it",
        _ if step.run.is_none() && (step.image.is_some() || step.hint.is_some()) => {
            "only `run` has an `image` or a `hint`: remove it"
        }
        _ if step.run.is_none() && step.otherwise.is_some() => "only `run` has an `otherwise`: remove it",
        _ if step.ethereum_genesis.is_some() && step.folders.is_some() => {
            "`ethereumGenesis` writes into the folders of all nodes at once: remove `in`"
        }
        _ => return Some(step),
    };
    report.problem(path, why);
    None
}
