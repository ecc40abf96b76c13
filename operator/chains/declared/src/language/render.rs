//! The jobs with which a [worker](super::worker) renders one template, and patches the result.

use std::{io, sync::LazyLock};

use borsh::{BorshDeserialize, BorshSerialize};
use minijinja::{Environment, Error, ErrorKind, Value};
use netsplit_patch::{Edit, Format};

use super::{
    EXPRESSIONS, MAX_ERROR_CHARS, TEMPLATES, environment, explain, rewrite, spelled,
    worker::{Job, JobKind},
};
use crate::variables::Scope;

/// The characters that split or join words. Within a value, each is replaced by a stand-in until the command
/// has been split.
const SPECIAL: [char; 8] = [' ', '\t', '\n', '\r', '\'', '"', '\\', '#'];
/// The stand-ins, which are noncharacters that Unicode reserves for internal use. The last one represents an
/// empty value.
const STAND_INS: [char; 9] = [
    '\u{fdd0}', '\u{fdd1}', '\u{fdd2}', '\u{fdd3}', '\u{fdd4}', '\u{fdd5}', '\u{fdd6}', '\u{fdd7}',
    '\u{fdd8}',
];
const EMPTY: char = STAND_INS[8];

static COMMANDS: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = environment();
    environment.set_formatter(|out, _, value| {
        // An `if` without an `else` gives no word.
        let text = if value.is_undefined() { String::new() } else { protect(&spelled(value).to_string()) };
        Ok(out.write_str(&text)?)
    });
    environment
});

fn protect(value: &str) -> String {
    let stand_in =
        |one| SPECIAL.iter().position(|special| *special == one).map_or(one, |place| STAND_INS[place]);
    if value.is_empty() { EMPTY.to_string() } else { value.chars().map(stand_in).collect() }
}

pub(super) fn restore(word: &str) -> String {
    let original = |one| match STAND_INS.iter().position(|stand_in| *stand_in == one) {
        Some(place) => SPECIAL.get(place).copied(),
        None => Some(one),
    };
    word.chars().filter_map(original).collect()
}

#[derive(BorshSerialize, BorshDeserialize)]
pub(super) struct Render {
    pub template: String,
    /// Whether values are protected from being split into words. [`restore`] undoes that.
    pub is_command: bool,
    /// Whether missing fields and unknown names are refused.
    pub is_strict: bool,
    pub max_bytes: usize,
}

#[derive(BorshSerialize, BorshDeserialize)]
pub(super) enum RenderError {
    TooLong,
    Mistake { problem: String, line: Option<usize> },
}

impl From<Error> for RenderError {
    fn from(error: Error) -> Self {
        Self::Mistake { problem: explain(&error), line: error.line() }
    }
}

impl Job for Render {
    const KIND: JobKind = JobKind::Render;
    type Output = Result<String, RenderError>;

    fn run(&self, scope: Scope) -> Self::Output {
        let scope = Value::from_object(scope);
        if !self.is_strict {
            return self.render(scope);
        }
        let strict = rewrite::template(&self.template)?;
        if let Some((problem, line)) = strict.wrong_call {
            return Err(RenderError::Mistake { problem, line: Some(line) });
        }
        let checked = EXPRESSIONS
            .template_from_str(&strict.source)
            .and_then(|it| it.render_captured_to(scope.clone(), io::sink()).map(drop));
        // Ignore it if only the guarded form runs out of fuel, since the template itself may stay within the
        // limit.
        let mistake =
            checked.err().filter(|error| error.kind() != ErrorKind::OutOfFuel).map(RenderError::from);
        let text = self.render(scope)?;
        mistake.map_or(Ok(text), Err)
    }
}

impl Render {
    fn render(&self, scope: Value) -> Result<String, RenderError> {
        let language: &Environment<'_> = if self.is_command { &COMMANDS } else { &TEMPLATES };
        let mut out = Bounded { bytes: Vec::new(), left: self.max_bytes };
        let rendered =
            language.template_from_str(&self.template)?.render_captured_to(scope, &mut out).map(drop);
        match rendered {
            // The output can end within a character only if it was cut off.
            Ok(()) => String::from_utf8(out.bytes).map_err(|_| RenderError::TooLong),
            Err(_) if out.left == 0 => Err(RenderError::TooLong),
            Err(error) => Err(error.into()),
        }
    }
}

/// The job that patches a file, which can be a hundred times as large once it is parsed.
#[derive(BorshSerialize, BorshDeserialize)]
pub(super) struct Patch {
    pub format: Format,
    pub file: Vec<u8>,
    pub edits: Vec<Edit>,
    pub max_bytes: usize,
}

impl Job for Patch {
    const KIND: JobKind = JobKind::Patch;
    type Output = Result<String, RenderError>;

    fn run(&self, _: Scope) -> Self::Output {
        let text = netsplit_patch::apply(self.format, &self.file, &self.edits).map_err(|error| {
            RenderError::Mistake {
                problem: error.to_string().chars().take(MAX_ERROR_CHARS).collect(),
                line: None,
            }
        })?;
        if text.len() > self.max_bytes { Err(RenderError::TooLong) } else { Ok(text) }
    }
}

/// The job that finds out whether a template may use the variable `node`.
#[derive(BorshSerialize, BorshDeserialize)]
pub(super) struct UsesNode(pub String);

impl Job for UsesNode {
    const KIND: JobKind = JobKind::UsesNode;
    type Output = bool;

    fn run(&self, _: Scope) -> bool {
        // Rendering the template reports its syntax errors.
        rewrite::variables_of_template(&self.0).map_or(true, |names| names.contains("node"))
    }
}

struct Bounded {
    bytes: Vec<u8>,
    left: usize,
}

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(self.left);
        self.left -= taken;
        self.bytes.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
