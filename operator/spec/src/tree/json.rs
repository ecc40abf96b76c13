//! Reads JSON with `serde_json`. The YAML parser accepts nearly all JSON, but no surrogate pair and no documents
//! without `---` between them, and it blames a missing comma on the tabs of the next line.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::builder::Builder;
use super::{Reading, TextProblem, Value};

/// Reads the text as JSON, or returns `None` if it is YAML. A text counts as JSON if it begins with `{` and a
/// quote, and has no `---` between documents.
pub(super) fn read(text: &str) -> Option<Reading> {
    let is_quoted = text.trim_start().strip_prefix('{')?.trim_start().starts_with('"');
    if !is_quoted || text.lines().any(|line| line.starts_with("---")) {
        return None;
    }
    let line_starts = text.split_inclusive('\n').map(|line| line.as_ptr().addr()).collect();
    let mut reader = Reader { line_starts, builder: Builder::default() };
    let mut documents = serde_json::Deserializer::from_str(text).into_iter();
    let ended = documents.try_for_each(|document| {
        reader.value(document.map_err(|error| syntax_error(error.line() as u32, &error))?)
    });
    let Builder { documents, mut problems, .. } = reader.builder;
    let is_well_formed = ended.is_ok();
    problems.extend(ended.err());
    Some(Reading { documents, problems, is_well_formed })
}

fn syntax_error(line: u32, error: &serde_json::Error) -> TextProblem {
    TextProblem::on(line, format!("not valid JSON: {error}"))
}

/// Builds the tree from slices of the text, whose addresses give their lines. Numbers thus also keep their digits.
struct Reader {
    line_starts: Vec<usize>,
    builder: Builder,
}

impl Reader {
    /// The builder's limit of depth bounds the recursion, and how often a slice is scanned.
    fn value(&mut self, value: &RawValue) -> Result<(), TextProblem> {
        let json = value.get();
        let line = self.line_starts.partition_point(|start| *start <= json.as_ptr().addr()) as u32;
        let invalid = |error| syntax_error(line, &error);
        let parts: Vec<&RawValue> = match json.as_bytes() {
            [b'{', ..] => {
                self.builder.open_map(0, line)?;
                serde_json::from_str::<KeysAndValues<'_>>(json).map_err(invalid)?.0
            }
            [b'[', ..] => {
                self.builder.open_list(0, line)?;
                serde_json::from_str(json).map_err(invalid)?
            }
            [b'"', ..] => {
                let text = serde_json::from_str(json).map_err(invalid)?;
                return self.builder.scalar(Value::Scalar { text, quoted: true }, 0, line);
            }
            b"null" => return self.builder.scalar(Value::Null, 0, line),
            _ => return self.builder.scalar(Value::Scalar { text: json.to_owned(), quoted: false }, 0, line),
        };
        parts.into_iter().try_for_each(|part| self.value(part))?;
        self.builder.close();
        Ok(())
    }
}

/// The keys and values of an object, alternating. Unlike a map, it keeps a repeated key for the builder to report.
struct KeysAndValues<'t>(Vec<&'t RawValue>);

impl<'t> Deserialize<'t> for KeysAndValues<'t> {
    fn deserialize<D: Deserializer<'t>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'t> Visitor<'t> for KeysAndValues<'t> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(mut self, mut object: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = object.next_entry::<&RawValue, &RawValue>()? {
            self.0.push(key);
            self.0.push(value);
        }
        Ok(self)
    }
}
