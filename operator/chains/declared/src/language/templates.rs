//! Templates of files and of commands. A command is split into words as a shell would, but what a `{{ }}` gives
//! is never split, and no quote in it counts.

use std::{
    cell::{Cell, RefCell},
    io,
    sync::LazyLock,
    time::{Duration, Instant},
};

use minijinja::{Environment, Value};
use netsplit_chains::ArtifactsError;
use netsplit_spec::{Declaration, SHELL_OPERATORS};

use super::{EXPRESSIONS, environment, explain};

/// Of all that is rendered for one testnet.
const MAX_BYTES: usize = 64 << 20;
const MAX_TIME: Duration = Duration::from_secs(20);

/// What splits or joins words. In a value each is replaced until the command is split.
const SPECIAL: [char; 8] = [' ', '\t', '\n', '\r', '\'', '"', '\\', '#'];
/// Unicode keeps these for such uses within a program. The last one stands for an empty value.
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

/// Renders the templates of one testnet, within limits on all of them together.
pub(crate) struct Templates<'a> {
    chain: &'a Declaration,
    began: Instant,
    bytes_left: Cell<usize>,
    /// How the place of a mistake begins, while templates of a group are rendered.
    group: RefCell<Option<String>>,
}

impl<'a> Templates<'a> {
    pub fn new(chain: &'a Declaration) -> Self {
        Self { chain, began: Instant::now(), bytes_left: Cell::new(MAX_BYTES), group: RefCell::default() }
    }

    /// The mistakes that `render` finds are in this group of a testnet, not in the chain.
    pub fn of_group<T>(&self, testnet: &str, group: &str, render: impl FnOnce() -> T) -> T {
        self.group.replace(Some(format!("Testnet/{testnet}: group `{group}`")));
        let rendered = render();
        self.group.take();
        rendered
    }

    /// Whether a template gives the same for every node.
    pub fn is_common(template: &str) -> bool {
        EXPRESSIONS
            .template_from_str(template)
            .is_ok_and(|it| !it.undeclared_variables(false).contains("node"))
    }

    /// `field` is where the template stands, below `spec`.
    pub fn text(&self, field: &str, template: &str, scope: &Value) -> Result<String, ArtifactsError> {
        self.render(&EXPRESSIONS, field, template, scope)
    }

    /// A program and its arguments.
    pub fn command(&self, field: &str, template: &str, scope: &Value) -> Result<Vec<String>, ArtifactsError> {
        let line = self.render(&COMMANDS, field, template, scope)?;
        let words =
            shlex::split(&line).ok_or_else(|| self.mistake(field, "has a quote that is not closed"))?;
        if let Some(word) = words.iter().find(|word| SHELL_OPERATORS.contains(&word.as_str())) {
            return Err(self.mistake(
                field,
                format!("no shell runs it, so `{word}` would be an argument: write `sh -c '...'`"),
            ));
        }
        let words: Vec<String> = words.iter().map(|word| restore(word)).collect();
        if words.first().is_none_or(String::is_empty) {
            return Err(self.mistake(field, "names no program"));
        }
        Ok(words)
    }

    pub fn mistake(&self, field: &str, problem: impl Into<String>) -> ArtifactsError {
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
        if self.began.elapsed() > MAX_TIME {
            return Err(
                self.mistake(field, format!("the templates of all nodes take more than {MAX_TIME:?}"))
            );
        }
        let mut out = Bounded { bytes: Vec::new(), left: self.bytes_left.get() };
        let rendered = language
            .template_from_str(template)
            .and_then(|it| it.render_captured_to(scope.clone(), &mut out).map(drop));
        self.bytes_left.set(out.left);
        match rendered {
            Ok(()) => Ok(String::from_utf8_lossy(&out.bytes).into_owned()),
            Err(_) if out.left == 0 => Err(self.mistake(
                field,
                format!("the templates of all nodes give more than {} MiB", MAX_BYTES >> 20),
            )),
            Err(error) => {
                let line = error.line().filter(|_| template.trim_end().contains('\n'));
                let line = line.map(|line| format!(", in its line {line}")).unwrap_or_default();
                Err(self.mistake(field, format!("{}{line}", explain(&error))))
            }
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
