//! Renders the templates of files and commands.
//!
//! A command is split into words as a shell would split it. However, the value of a `{{ }}` is never split,
//! and quotes in it have no special meaning.

use std::{
    cell::{Cell, RefCell},
    io,
    sync::LazyLock,
    time::{Duration, Instant},
};

use minijinja::{Environment, ErrorKind, Value};
use netsplit_chain_api::ArtifactsError;
use netsplit_spec::{Declaration, split_command};

use super::{EXPRESSIONS, TEMPLATES, environment, explain, rewrite};

/// The limits on the total size and time of all templates that are rendered for one testnet.
const MAX_BYTES: usize = 64 << 20;
const MAX_TIME: Duration = Duration::from_secs(20);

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
        let text = if value.is_undefined() { String::new() } else { protect(&value.to_string()) };
        Ok(out.write_str(&text)?)
    });
    environment
});

fn protect(value: &str) -> String {
    let stand_in =
        |one| SPECIAL.iter().position(|special| *special == one).map_or(one, |place| STAND_INS[place]);
    if value.is_empty() { EMPTY.to_string() } else { value.chars().map(stand_in).collect() }
}

fn restore(word: &str) -> String {
    let original = |one| match STAND_INS.iter().position(|stand_in| *stand_in == one) {
        Some(place) => SPECIAL.get(place).copied(),
        None => Some(one),
    };
    word.chars().filter_map(original).collect()
}

/// Renders the templates of one testnet, and limits their total size and time.
pub(crate) struct Templates<'a> {
    chain: &'a Declaration,
    began: Instant,
    bytes_left: Cell<usize>,
    /// The start of an error's location, while the templates of a group are being rendered.
    group: RefCell<Option<String>>,
    is_validating: bool,
}

impl<'a> Templates<'a> {
    pub fn new(chain: &'a Declaration) -> Self {
        Self {
            chain,
            began: Instant::now(),
            bytes_left: Cell::new(MAX_BYTES),
            group: RefCell::default(),
            is_validating: false,
        }
    }

    /// Creates a renderer that also refuses missing fields and unknown names. It refuses an unknown name even
    /// in a branch that is not taken.
    pub fn validating(chain: &'a Declaration) -> Self {
        Self { is_validating: true, ..Self::new(chain) }
    }

    /// Calls `render`, and attributes its errors to this group of a testnet instead of to the Chain.
    pub fn of_group<T>(&self, testnet: &str, group: &str, render: impl FnOnce() -> T) -> T {
        self.group.replace(Some(format!("Testnet/{testnet}: group `{group}`")));
        let rendered = render();
        self.group.take();
        rendered
    }

    /// Returns whether a template gives the same result for every node.
    pub fn is_common(template: &str) -> bool {
        rewrite::variables_of_template(template).is_ok_and(|names| !names.contains("node"))
    }

    /// Renders a template. `field` is the template's path below `spec`.
    pub fn text(&self, field: &str, template: &str, scope: &Value) -> Result<String, ArtifactsError> {
        self.render(&TEMPLATES, field, template, scope)
    }

    /// Renders a command, and splits it into a program and its arguments.
    pub fn command(&self, field: &str, template: &str, scope: &Value) -> Result<Vec<String>, ArtifactsError> {
        let line = self.render(&COMMANDS, field, template, scope)?;
        let words = split_command(&line).map_err(|error| self.error_at(field, error.to_string()))?;
        let words: Vec<String> = words.iter().map(|word| restore(word)).collect();
        if words.first().is_none_or(String::is_empty) {
            return Err(self.error_at(field, "names no program"));
        }
        Ok(words)
    }

    pub fn error_at(&self, field: &str, problem: impl Into<String>) -> ArtifactsError {
        let of_group = self.group.borrow().as_ref().map(|group| format!("{group}: {field}"));
        let place = of_group.unwrap_or_else(|| self.chain.place_of(field));
        ArtifactsError::Declared { place, problem: problem.into() }
    }

    fn render(
        &self,
        language: &Environment<'static>,
        field: &str,
        template: &str,
        scope: &Value,
    ) -> Result<String, ArtifactsError> {
        if !self.is_validating {
            return self.render_bounded(language, field, template, scope);
        }
        let strict = rewrite::template(template).map_err(|error| self.failure(field, template, &error))?;
        if let Some((problem, line)) = strict.wrong_call {
            return Err(self.error_in_line(field, template, &problem, Some(line)));
        }
        let text = self.render_bounded(language, field, template, scope)?;
        let checked = EXPRESSIONS
            .template_from_str(&strict.source)
            .and_then(|it| it.render_captured_to(scope.clone(), io::sink()).map(drop));
        match checked {
            // Ignore it if only the guarded form runs out of fuel, since the template itself stayed within
            // the limit.
            Err(error) if error.kind() != ErrorKind::OutOfFuel => Err(self.failure(field, template, &error)),
            _ => Ok(text),
        }
    }

    fn render_bounded(
        &self,
        language: &Environment<'static>,
        field: &str,
        template: &str,
        scope: &Value,
    ) -> Result<String, ArtifactsError> {
        // Validation renders each template twice, once with guards. It gets more time, so that it does not
        // refuse a testnet that would start in time.
        let max_time = if self.is_validating { 3 * MAX_TIME } else { MAX_TIME };
        if self.began.elapsed() > max_time {
            return Err(
                self.error_at(field, format!("the templates of all nodes take more than {max_time:?}"))
            );
        }
        let mut out = Bounded { bytes: Vec::new(), left: self.bytes_left.get() };
        let rendered = language
            .template_from_str(template)
            .and_then(|it| it.render_captured_to(scope.clone(), &mut out).map(drop));
        self.bytes_left.set(out.left);
        match rendered {
            Ok(()) => Ok(String::from_utf8_lossy(&out.bytes).into_owned()),
            Err(_) if out.left == 0 => Err(self.error_at(
                field,
                format!("the templates of all nodes produce more than {} MiB", MAX_BYTES >> 20),
            )),
            Err(error) => Err(self.failure(field, template, &error)),
        }
    }

    fn failure(&self, field: &str, template: &str, error: &minijinja::Error) -> ArtifactsError {
        self.error_in_line(field, template, &explain(error), error.line())
    }

    fn error_in_line(
        &self,
        field: &str,
        template: &str,
        problem: &str,
        line: Option<usize>,
    ) -> ArtifactsError {
        match line.filter(|_| template.trim_end().contains('\n')) {
            Some(line) if problem.ends_with('?') => {
                self.error_at(field, format!("in line {line} of the template: {problem}"))
            }
            Some(line) => self.error_at(field, format!("{problem}, in line {line} of the template")),
            None => self.error_at(field, problem),
        }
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
