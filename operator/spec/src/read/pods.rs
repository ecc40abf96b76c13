//! Reads pod settings through the types of the Kubernetes API. Fields that such a type does not have are
//! reported, not ignored.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, Error, IntoDeserializer as _, MapAccess, SeqAccess,
    Visitor,
};
use serde::forward_to_deserialize_any;
use serde_json::json;

use super::{boolean, fields, join, list, scalar, truth, wrong_shape};
use crate::form::Form;
use crate::report::Report;
use crate::tree::{Entry, Node, Value};
use crate::units::clip;

/// The maximum length of a list. Each item costs memory in every pod.
const MAX_ITEMS: usize = 100;

/// Returns the form of a Kubernetes object. Its schema is omitted, because it would make up most of the CRD.
pub(crate) fn object<T: DeserializeOwned + 'static>() -> Form<T> {
    Form::new(typed, || json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true }))
}

pub(crate) fn objects<T: DeserializeOwned + 'static>() -> Form<Vec<T>> {
    Form::new(typed, || json!({ "type": "array", "maxItems": MAX_ITEMS, "items": object::<T>().schema() }))
}

pub(crate) fn texts() -> Form<BTreeMap<String, String>> {
    Form::new(typed, || json!({ "type": "object", "additionalProperties": { "type": "string" } }))
}

/// Returns the form of the name of a priority class or a storage class.
pub(crate) fn class() -> Form<String> {
    Form::new(typed, || json!({ "type": "string", "maxLength": 253 }))
}

fn typed<T: DeserializeOwned>(report: &mut Report, node: &Node, path: &str) -> Option<T> {
    let before = report.problems.len();
    match T::deserialize(Typed { report: &mut *report, node, path: path.to_owned() }) {
        // A value with a problem is dropped, so that the rules do not report the same problem again.
        Ok(value) => (report.problems.len() == before).then_some(value),
        Err(Refusal::Reported) => None,
        Err(Refusal::Unreported(message)) => {
            report.at(Some(node.line), path, message);
            None
        }
    }
}

/// The reason why a value cannot be deserialized into its type.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the problem was reported with its line")]
    Reported,
    #[error("{0}")]
    Unreported(String),
}

impl Error for Refusal {
    fn custom<T: std::fmt::Display>(message: T) -> Self {
        Self::Unreported(message.to_string())
    }
}

/// Deserializes a node of the tree, and reports problems with their lines.
struct Typed<'r, 'n> {
    report: &'r mut Report,
    node: &'n Node,
    path: String,
}

impl Typed<'_, '_> {
    fn number<T: FromStr>(self) -> Result<T, Refusal> {
        let expected = "a whole number";
        let (text, quoted) = scalar(self.report, self.node, &self.path, expected).ok_or(Refusal::Reported)?;
        let number = text.parse().ok().filter(|_| !quoted);
        number.ok_or_else(|| {
            wrong_shape(self.report, self.node, &self.path, expected);
            Refusal::Reported
        })
    }
}

/// Returns whether other YAML parsers read the word as a boolean or a number.
fn is_bool_or_number(word: &str) -> bool {
    truth(word).is_some()
        || (word.contains(|c: char| c.is_ascii_digit()) && word.parse::<f64>().is_ok_and(f64::is_finite))
}

impl<'de> Deserializer<'de> for Typed<'_, '_> {
    type Error = Refusal;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        let node = self.node;
        match &node.value {
            Value::Null => visitor.visit_unit(),
            Value::Scalar { text, .. } => visitor.visit_str(text),
            Value::List(_) => self.deserialize_seq(visitor),
            Value::Map(_) => self.deserialize_map(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        if matches!(self.node.value, Value::Null) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        known: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refusal> {
        let Typed { report, node, path } = self;
        let given = fields(report, node, &path, known).ok_or(Refusal::Reported)?;
        // `fields` has reported unknown ones. `field:` without a value is absent.
        let is_given =
            |entry: &&Entry| known.contains(&entry.key.as_str()) && !matches!(entry.value.value, Value::Null);
        let rest: Vec<&Entry> = given.entries.iter().filter(is_given).collect();
        visitor.visit_map(Entries { report, path: &path, rest: rest.into_iter(), value: None })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        let Typed { report, node, path } = self;
        let Value::Map(entries) = &node.value else {
            wrong_shape(report, node, &path, "names with values, as in `{name: value}`");
            return Err(Refusal::Reported);
        };
        for entry in entries {
            report.record_line(&join(&path, &clip(&entry.key)), entry.line);
        }
        let rest: Vec<&Entry> = entries.iter().collect();
        visitor.visit_map(Entries { report, path: &path, rest: rest.into_iter(), value: None })
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        let Typed { report, node, path } = self;
        let items = list(report, node, &path, "entries", MAX_ITEMS).ok_or(Refusal::Reported)?;
        visitor.visit_seq(Items { report, rest: items.into_iter() })
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        let Typed { report, node, path } = self;
        let (text, quoted) = scalar(report, node, &path, "text").ok_or(Refusal::Reported)?;
        if !quoted && is_bool_or_number(text) {
            // The API server would refuse it.
            let text = clip(text);
            report.at(
                Some(node.line),
                &path,
                format!("`{text}` is not a string in Kubernetes: write `\"{text}\"`"),
            );
        }
        visitor.visit_str(text)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        self.deserialize_string(visitor)
    }

    /// Only quantities are newtype structs. A number needs no quotes there.
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Refusal> {
        let expected = "a quantity such as `500m` or `256Mi`";
        let (text, _) = scalar(self.report, self.node, &self.path, expected).ok_or(Refusal::Reported)?;
        visitor.visit_newtype_struct(text.into_deserializer())
    }

    fn deserialize_i32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        visitor.visit_i32(self.number()?)
    }

    fn deserialize_i64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        visitor.visit_i64(self.number()?)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        visitor.visit_bool(boolean(self.report, self.node, &self.path).ok_or(Refusal::Reported)?)
    }

    forward_to_deserialize_any! {
        i8 i16 u8 u16 u32 u64 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct enum identifier ignored_any
    }
}

/// The fields of a type, or the entries of a map.
struct Entries<'r, 'n, 'p> {
    report: &'r mut Report,
    path: &'p str,
    rest: std::vec::IntoIter<&'n Entry>,
    /// The entry whose name was returned last.
    value: Option<&'n Entry>,
}

impl<'de> MapAccess<'de> for Entries<'_, '_, '_> {
    type Error = Refusal;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Refusal> {
        self.value = self.rest.next();
        let Some(entry) = self.value else { return Ok(None) };
        seed.deserialize(entry.key.as_str().into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Refusal> {
        let entry =
            self.value.take().ok_or_else(|| Refusal::custom("a value was requested before its name"))?;
        let path = join(self.path, &clip(&entry.key));
        seed.deserialize(Typed { report: &mut *self.report, node: &entry.value, path })
    }
}

struct Items<'r, 'n> {
    report: &'r mut Report,
    rest: std::vec::IntoIter<(String, &'n Node)>,
}

impl<'de> SeqAccess<'de> for Items<'_, '_> {
    type Error = Refusal;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Refusal> {
        let Some((path, node)) = self.rest.next() else { return Ok(None) };
        seed.deserialize(Typed { report: &mut *self.report, node, path }).map(Some)
    }
}
