//! Describes how values are written in YAML. Each field of a spec is declared once, in its type.
//! `#[derive(Written)]` generates its reader and its schema, and its doc comment becomes the description in
//! the schema.
//!
//! | `#[field(...)]` | meaning |
//! |---|---|
//! | `form = time()` | Says how the value is written. The default is [its type's form](HasForm). |
//! | `need = "at: 5s"` | The field is required. If it is missing, the problem shows this example. |
//! | `or = 1` | Gives the value of an absent or unreadable field, and may use earlier fields. |
//! | `name = "for"` | Sets the name in YAML. The default is the Rust name in camel case. |
//! | `flatten` | Inlines the fields of the field's type into this section. |
//! | `flatten = S, with = f` | Inlines the fields of the section `S`, from which `f` computes the value. |
//! | `skip` | The field does not appear in YAML. |
//! | `check = f`, on a struct | `f` checks which fields are set. |
//! | `schema = json`, on a struct | Adds these keys to the schema. |
//!
//! If a field is absent or cannot be read, an `Option` becomes `None`, and any other field without `or` makes
//! its whole section fail. With `or`, the rest of the section can still be checked, and [`Report::was_read`]
//! distinguishes the placeholder from a real value.

mod units;
mod values;

pub(crate) use netsplit_spec_derive::Written;
use serde_json::{Map, Value as Json, json};

pub(crate) use self::{units::*, values::*};
use crate::read::{Fields, fields};
use crate::report::Report;
use crate::tree::Node;

type Read<T> = dyn Fn(&mut Report, &Node, &str) -> Option<T>;

/// One way to write a value, which consists of a reader and a schema.
pub(crate) struct Form<T> {
    read: Box<Read<T>>,
    /// The schema is built lazily, because a form is created for each value that is read.
    schema: Box<dyn Fn() -> Json>,
}

impl<T: 'static> Form<T> {
    /// Creates a form. If `read` returns `None`, it must have reported why. `schema` is in the dialect of
    /// Kubernetes.
    pub fn new(
        read: impl Fn(&mut Report, &Node, &str) -> Option<T> + 'static,
        schema: impl Fn() -> Json + 'static,
    ) -> Self {
        Self { read: Box::new(read), schema: Box::new(schema) }
    }

    pub fn read(&self, report: &mut Report, node: &Node, path: &str) -> Option<T> {
        let value = (self.read)(report, node, path);
        if value.is_none() {
            report.not_read(path);
        }
        value
    }

    pub fn schema(&self) -> Json {
        (self.schema)()
    }

    /// Sets a key of the schema.
    pub fn with(self, key: &'static str, value: impl Into<Json>) -> Self {
        let Self { read, schema } = self;
        let value = value.into();
        let extended = move || {
            let mut schema = schema();
            schema[key] = value.clone();
            schema
        };
        Self { read, schema: Box::new(extended) }
    }

    /// Substitutes a placeholder for a value that cannot be read.
    pub fn or(self, placeholder: fn() -> T) -> Self {
        let Self { read, schema } = self;
        let read = move |report: &mut Report, node: &Node, path: &str| {
            Some(read(report, node, path).unwrap_or_else(|| {
                report.not_read(path);
                placeholder()
            }))
        };
        Self { read: Box::new(read), schema }
    }

    /// Makes the whole value unreadable if any part of it has a problem.
    pub fn whole(self) -> Self {
        let Self { read, schema } = self;
        let read = move |report: &mut Report, node: &Node, path: &str| {
            let before = report.problems.len();
            read(report, node, path).filter(|_| report.problems.len() == before)
        };
        Self { read: Box::new(read), schema }
    }
}

/// A type that is always written in one way.
pub(crate) trait HasForm: Sized {
    fn form() -> Form<Self>;
}

/// A map with known fields.
pub(crate) trait Section: Sized {
    fn names(names: &mut Vec<&'static str>);
    fn describe(object: &mut Object);
    fn read(report: &mut Report, given: &Fields<'_>) -> Option<Self>;
}

impl<T: Section> Section for Box<T> {
    fn names(names: &mut Vec<&'static str>) {
        T::names(names);
    }

    fn describe(object: &mut Object) {
        T::describe(object);
    }

    fn read(report: &mut Report, given: &Fields<'_>) -> Option<Self> {
        T::read(report, given).map(Self::new)
    }
}

/// Returns the names of a section's fields, in the order of their declaration.
pub(crate) fn names_of<T: Section>() -> Vec<&'static str> {
    let mut names = Vec::new();
    T::names(&mut names);
    names
}

pub(crate) fn section<T: Section + 'static>() -> Form<T> {
    let read = |report: &mut Report, node: &Node, path: &str| {
        let given = fields(report, node, path, &names_of::<T>())?;
        T::read(report, &given)
    };
    Form::new(read, || Object::of(T::describe))
}

/// A map with exactly one field, whose name selects one of several sections as the type of its value.
pub(crate) trait Kinds: Sized + 'static {
    const KINDS: &'static [Kind<Self>];

    fn words() -> Vec<&'static str> {
        Self::KINDS.iter().map(|kind| kind.word).collect()
    }

    fn schema() -> Json {
        Object::of(|object| {
            object.add(json!({ "minProperties": 1, "maxProperties": 1 }));
            for kind in Self::KINDS {
                object.insert(kind.word, kind.about, false, Object::of(kind.describe));
            }
        })
    }
}

/// One variant of [`Kinds`], with the functions of a [`Section`].
pub(crate) struct Kind<T> {
    pub word: &'static str,
    pub about: &'static str,
    /// An example of the variant's fields, or `None` if it has no required fields.
    pub example: Option<&'static str>,
    pub names: fn(&mut Vec<&'static str>),
    pub describe: fn(&mut Object),
    pub read: fn(&mut Report, &Fields<'_>) -> Option<T>,
}

impl<T> Kind<T> {
    pub fn known(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        (self.names)(&mut names);
        names
    }

    pub fn read(&self, report: &mut Report, node: &Node, path: &str) -> Option<T> {
        let given = fields(report, node, path, &self.known())?;
        (self.read)(report, &given)
    }
}

/// A builder for the schema of a section.
#[derive(Default)]
pub(crate) struct Object {
    properties: Map<String, Json>,
    required: Vec<&'static str>,
    further: Map<String, Json>,
}

impl Object {
    fn of(describe: fn(&mut Self)) -> Json {
        let mut object = Self::default();
        describe(&mut object);
        let mut schema = Json::Object(object.further);
        schema["type"] = json!("object");
        if !object.properties.is_empty() {
            schema["properties"] = object.properties.into();
        }
        if !object.required.is_empty() {
            schema["required"] = object.required.into();
        }
        schema
    }

    pub fn field<T: 'static>(&mut self, name: &'static str, about: &str, is_needed: bool, form: &Form<T>) {
        self.insert(name, about, is_needed, form.schema());
    }

    fn insert(&mut self, name: &'static str, about: &str, is_needed: bool, mut schema: Json) {
        schema["description"] = about.into();
        if is_needed {
            self.required.push(name);
        } else if schema.get("type").is_some() {
            // The reader treats `field:` without a value as absent.
            schema["nullable"] = true.into();
            if let Some(Json::Array(words)) = schema.get_mut("enum") {
                words.push(Json::Null);
            }
        }
        self.properties.insert(name.to_owned(), schema);
    }

    /// Adds the entries of a JSON object to the schema.
    pub fn add(&mut self, keys: Json) {
        if let Json::Object(keys) = keys {
            self.further.extend(keys);
        }
    }
}

// A form is passed as a function pointer, because a closure would compile these once for every field.
impl Fields<'_> {
    pub fn optional<T: 'static>(&self, report: &mut Report, name: &str, form: fn() -> Form<T>) -> Option<T> {
        let node = self.get(name)?;
        form().read(report, node, &self.path(name))
    }

    pub fn needed<T: 'static>(
        &self,
        report: &mut Report,
        name: &str,
        example: &str,
        form: fn() -> Form<T>,
    ) -> Option<T> {
        if self.need(report, name, example).is_none() {
            report.not_read(&self.path(name));
        }
        self.optional(report, name, form)
    }

    /// Reads the fields of `S`, and computes a value from them. If that fails, [`Report::was_read`] returns
    /// false for `name`.
    pub fn flattened<S: Section, T>(
        &self,
        report: &mut Report,
        name: &str,
        with: fn(&mut Report, &Fields<'_>, S) -> Option<T>,
    ) -> Option<T> {
        let value = S::read(report, self).and_then(|section| with(report, self, section));
        if value.is_none() {
            report.not_read(&self.path(name));
        }
        value
    }
}
