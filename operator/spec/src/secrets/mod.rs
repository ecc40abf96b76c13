//! Decides which fields are secret, and masks them in whatever netsplit writes for others to read.
//!
//! These fields are secret:
//!
//! * the contents of a file with `secret: true`
//! * `auth`
//! * a variable or a string parameter whose name says so, or that `secrets` lists
//! * a string parameter that the template of one of these fields uses
//!
//! Fields are recognized in JSON, so the same rules apply to whole documents, to parts of them, and to overrides.
//! The reader replaces a mask by its original, or else refuses it, so a mask is never used as a value.

mod names;
pub(crate) mod originals;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

pub use self::names::is_secret_name;
use crate::{Declaration, Origin, Override, Testnet, declaration::ChainFile};

/// The text that stands for a secret value. Other masks have more words before the closing bracket.
pub const MASK: &str = "<secret>";
const MASK_START: &str = "<secret";

/// What is secret in a testnet and in its experiments. The default knows only the rules that need no document.
#[derive(Clone, Debug, Default)]
pub struct Secrets {
    /// The variables and parameters that `secrets` lists.
    listed: BTreeSet<String>,
    /// The parameters that secret fields use.
    used: BTreeSet<String>,
    /// The paths of the secret files.
    files: BTreeSet<String>,
    /// The paths of the files whose template or patch uses a secret parameter.
    filled_files: BTreeSet<String>,
    /// The values in bundled chains, which anyone can read.
    public: BTreeSet<String>,
}

impl Secrets {
    pub fn of(testnet: &Testnet) -> Self {
        let chains = testnet.declarations();
        let mut secrets = Self { listed: testnet.secrets.iter().cloned().collect(), ..Self::default() };
        for chain in &chains {
            secrets.add_chain(chain);
        }
        for group in &testnet.nodes {
            secrets.add_files(&group.software.files);
        }
        secrets.follow_parameters(json!([chains, testnet.nodes]))
    }

    pub fn of_chain(chain: &Declaration) -> Self {
        let mut secrets = Self::default();
        secrets.add_chain(chain);
        secrets.follow_parameters(json!(chain))
    }

    pub fn has_variable(&self, name: &str) -> bool {
        is_secret_name(name) || self.listed.contains(name)
    }

    /// Returns whether a parameter is secret, provided that its value is a string.
    pub fn has_parameter(&self, name: &str) -> bool {
        self.has_variable(name) || self.used.contains(name)
    }

    /// Returns whether netsplit writes a secret into the file at this path of a node's folder.
    pub fn is_in_file(&self, path: &str) -> bool {
        self.files.contains(path) || self.filled_files.contains(path)
    }

    /// Calls `each` for every secret string, with the name of its variable, parameter or file, or with `auth`.
    pub fn visit(&self, within: &mut Value, each: &mut dyn FnMut(&str, &mut Value)) {
        self.walk(within, &mut |name, value| {
            if !value.as_str().is_some_and(is_only_a_name) {
                each(name, value);
            }
        });
    }

    pub fn mask(&self, within: &mut Value) {
        self.visit(within, &mut |_, value| *value = MASK.into());
    }

    /// Returns a masked copy, without the fields that are not serialized.
    pub fn masked<T: Serialize + DeserializeOwned>(&self, document: &T) -> serde_json::Result<T> {
        let mut value = serde_json::to_value(document)?;
        self.mask(&mut value);
        serde_json::from_value(value)
    }

    /// Works like [`Self::mask`], but a value that came from a file gets a mask from which the reader restores it.
    /// `locate` returns the absolute path of a file, or `None` if that cannot be read a second time.
    pub fn mask_with_references(
        &self,
        within: &mut Value,
        origins: &[&Origin],
        locate: &dyn Fn(&str) -> Option<PathBuf>,
    ) {
        self.visit(within, &mut |name, value| {
            let text = value.as_str().unwrap_or_default();
            let reference = origins.iter().find_map(|origin| origin.originals().mask_of(name, text, locate));
            *value = reference.as_deref().unwrap_or(MASK).into();
        });
    }

    /// Returns an override as `PATH=VALUE`, with a mask if it sets a secret. If it has reached none of `origins`, it is
    /// meant for documents whose secrets are unknown, so any variable, file or parameter is masked.
    pub fn shown(&self, one: &Override, origins: &[&Origin]) -> String {
        let mut is_secret =
            !origins.iter().any(|origin| one.has_reached(origin)) && originals::may_have_secret(&one.alone());
        self.visit(&mut one.alone().to_json(), &mut |_, _| is_secret = true);
        one.with_value(is_secret.then_some(MASK))
    }

    fn add_chain(&mut self, chain: &Declaration) {
        self.listed.extend(chain.secrets.iter().cloned());
        self.add_files(&chain.files);
        if let Some(join) = &chain.join {
            self.add_files(&join.files);
        }
        if chain.is_bundled() {
            let mut public = Vec::new();
            self.walk(&mut json!(chain), &mut |_, value| public.extend(value.as_str().map(str::to_owned)));
            self.public.extend(public);
        }
    }

    fn add_files(&mut self, files: &BTreeMap<String, ChainFile>) {
        self.files.extend(files.iter().filter(|(_, file)| file.secret).map(|(path, _)| path.clone()));
    }

    /// Finds the parameters that secret fields use, and then the other files that get a secret parameter.
    fn follow_parameters(mut self, mut documents: Value) -> Self {
        let mut used = Vec::new();
        self.walk(&mut documents, &mut |_, value| {
            used.extend(parameters_in(value.as_str().unwrap_or_default()).map(str::to_owned));
        });
        self.used.extend(used);
        self.filled_files = self.filled_files_in(&documents).into_iter().map(str::to_owned).collect();
        self
    }

    fn filled_files_in<'a>(&self, within: &'a Value) -> Vec<&'a str> {
        let is_filled = |part: &Value| parameters_in(&part.to_string()).any(|name| self.has_parameter(name));
        match within {
            Value::Array(items) => items.iter().flat_map(|item| self.filled_files_in(item)).collect(),
            Value::Object(fields) => {
                let files = within["files"].as_object().into_iter().flatten();
                let written = files.filter(|(_, file)| is_filled(file)).map(|(path, _)| path.as_str());
                let patched = within["file"].as_str().filter(|_| is_filled(within));
                let below = fields.values().flat_map(|field| self.filled_files_in(field));
                written.chain(patched).chain(below).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Calls `each` for every string in a secret field, unless it is empty or public.
    fn walk(&self, within: &mut Value, each: &mut dyn FnMut(&str, &mut Value)) {
        match within {
            Value::Array(items) => items.iter_mut().for_each(|item| self.walk(item, each)),
            Value::Object(fields) => {
                for (field, value) in fields {
                    match (field.as_str(), value) {
                        ("auth", value @ Value::String(_)) => self.offer(field, value, &[], each),
                        ("env" | "files" | "parameters", Value::Object(entries)) => {
                            for (name, value) in entries {
                                self.walk_entry(field, name, value, each);
                            }
                        }
                        (_, value) => self.walk(value, each),
                    }
                }
            }
            _ => {}
        }
    }

    fn walk_entry(&self, map: &str, name: &str, value: &mut Value, each: &mut dyn FnMut(&str, &mut Value)) {
        match map {
            "env" if self.has_variable(name) => self.offer(name, value, &[], each),
            "parameters" if self.has_parameter(name) => self.offer(name, value, &["default"], each),
            "files" if self.files.contains(name) || value["secret"] == true => {
                self.offer(name, value, &["text", "template"], each);
            }
            _ => {}
        }
    }

    /// Passes on a value that is a string, or else its `parts`.
    fn offer(&self, name: &str, value: &mut Value, parts: &[&str], each: &mut dyn FnMut(&str, &mut Value)) {
        if value.as_str().is_some_and(|text| !text.is_empty() && !self.public.contains(text)) {
            each(name, value);
        }
        for part in parts {
            if let Some(part) = value.get_mut(part) {
                self.offer(name, part, &[], each);
            }
        }
    }
}

/// Returns whether a document's text may contain a mask. Only a reader that has the named files accepts such a text.
pub fn may_have_masks(text: &str) -> bool {
    text.contains(MASK_START)
}

/// Returns a mask with more words, such as `<secret 2>`.
pub fn mask_with(words: impl std::fmt::Display) -> String {
    format!("{MASK_START} {words}>")
}

/// Returns the further words of a mask, or `None` if the text is no mask.
pub fn words_of_mask(text: &str) -> Option<&str> {
    let words = text.strip_prefix(MASK_START)?.strip_suffix('>')?;
    if words.is_empty() { Some(words) } else { words.strip_prefix(' ') }
}

fn is_of_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// Returns whether a template is no more than `{{ node.key.secret }}`, which reveals nothing.
fn is_only_a_name(template: &str) -> bool {
    let name = template.trim().strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}"));
    name.is_some_and(|name| name.trim().chars().all(|one| is_of_name(one) || one == '.'))
}

/// Returns the names in `parameters.NAME` and `parameters['NAME']`.
fn parameters_in(template: &str) -> impl Iterator<Item = &str> {
    template.split("parameters").skip(1).filter_map(|rest| {
        let rest = rest.strip_prefix(['.', '['])?.trim_start_matches(['\\', '\'', '"']);
        rest.split(|one| !is_of_name(one)).next()
    })
}
