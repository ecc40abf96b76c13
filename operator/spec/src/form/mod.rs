//! How values are written. A field of a spec is declared once, in its type: `#[derive(Written)]` makes its
//! reader and its schema, and its doc comment becomes the schema's description.
//!
//! | `#[field(...)]` | meaning |
//! |---|---|
//! | `form = time()` | how the value is written, unless its type [has a form](HasForm) |
//! | `need = "at: 5s"` | it must be given; the problem shows this example |
//! | `or = 1` | its value if it is absent or cannot be read. It may use the fields before it |
//! | `name = "for"` | its name, unless that is the field's own in camel case |
//! | `flatten` | the fields of its section stand among these |
//! | `flatten = S, with = f` | those of the section `S` do, from which `f` makes the value |
//! | `skip` | it is not written |
//! | on a struct: `check = f`, `schema = json` | a rule about which fields are given; further keys of the schema |
//!
//! An `Option` is `None` if it is absent or cannot be read. Any other field without `or` gives up its whole
//! section then. With `or` the rest can still be checked: [`Report::was_read`] tells a stand-in from a value.

mod units;
mod values;

pub(crate) use netsplit_spec_derive::Written;
use serde_json::{Map, Value as Json, json};

pub(crate) use self::{units::*, values::*};
use crate::read::{Fields, fields};
use crate::report::Report;
use crate::tree::Node;

type Read<T> = dyn Fn(&mut Report, &Node, &str) -> Option<T>;

/// One way to write a value.
pub(crate) struct Form<T> {
    read: Box<Read<T>>,
    /// Not made in advance: a form is made for each value that is read.
    schema: Box<dyn Fn() -> Json>,
}

impl<T: 'static> Form<T> {
    /// `read` reports why it has no value. `schema` is in the dialect of Kubernetes.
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

    /// Takes this value in place of one that cannot be read.
    pub fn or(self, stand_in: fn() -> T) -> Self {
        let Self { read, schema } = self;
        let read = move |report: &mut Report, node: &Node, path: &str| {
            Some(read(report, node, path).unwrap_or_else(|| {
                report.not_read(path);
                stand_in()
            }))
        };
        Self { read: Box::new(read), schema }
    }

    /// Refuses a value of which any part has a problem.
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

/// The names of a section's fields, in their order.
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

/// A map with one field, whose name says which of several sections its value is.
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
    /// Of its fields, unless it needs none.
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

/// The schema of a section, while it is made.
#[derive(Default)]
pub(crate) struct Object {
    properties: Map<String, Json>,
    required: Vec<&'static str>,
    further: Map<String, Json>,
}

impl Object {
    fn of(describe: impl FnOnce(&mut Self)) -> Json {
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
            // The reader takes `field:` without a value as absent.
            schema["nullable"] = true.into();
            if let Some(Json::Array(words)) = schema.get_mut("enum") {
                words.push(Json::Null);
            }
        }
        self.properties.insert(name.to_owned(), schema);
    }

    /// Adds the keys of a map.
    pub fn add(&mut self, keys: Json) {
        if let Json::Object(keys) = keys {
            self.further.extend(keys);
        }
    }
}

impl Fields<'_> {
    pub fn optional<T: 'static>(
        &self,
        report: &mut Report,
        name: &str,
        form: impl FnOnce() -> Form<T>,
    ) -> Option<T> {
        let node = self.get(name)?;
        form().read(report, node, &self.path(name))
    }

    pub fn needed<T: 'static>(
        &self,
        report: &mut Report,
        name: &str,
        example: &str,
        form: impl FnOnce() -> Form<T>,
    ) -> Option<T> {
        if self.need(report, name, example).is_none() {
            report.not_read(&self.path(name));
        }
        self.optional(report, name, form)
    }

    /// A value that follows from the fields of `S`. [`Report::was_read`] knows it as `name`.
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
