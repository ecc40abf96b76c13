//! Renders the templates of files and commands.
//!
//! A command is split into words as a shell would split it. However, the value of a `{{ }}` is never split,
//! and quotes in it have no special meaning.

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
    time::{Duration, Instant},
};

use minijinja::Value;
use netsplit_chain_api::{ArtifactFile, ArtifactsError, FilePatch};
use netsplit_spec::{Declaration, split_command};

use super::{
    Expression, Outcome,
    evaluation::Dialect,
    render::{Patch, Render, RenderError, UsesNode, restore},
    worker::{Job, Worker},
};
use crate::variables::Scope;

/// The limits on the total size and time of all templates that are rendered for one testnet.
const MAX_BYTES: usize = 64 << 20;
const MAX_TIME: Duration = Duration::from_secs(20);
/// The memory that a word of a command takes in addition to its text. It counts against [`MAX_BYTES`].
const WORD_BYTES: usize = size_of::<String>();

/// Renders the templates of one testnet, and limits their total size and time.
pub(crate) struct Templates<'a> {
    chain: &'a Declaration,
    began: Instant,
    bytes_left: Cell<usize>,
    /// The start of an error's location, while the templates of a group are being rendered.
    group: RefCell<Option<String>>,
    /// The Chain whose templates are being rendered in place of those of `chain`.
    other_chain: RefCell<Option<Arc<Declaration>>>,
    is_validating: bool,
    worker: RefCell<Worker>,
}

impl<'a> Templates<'a> {
    pub fn new(chain: &'a Declaration) -> Self {
        Self {
            chain,
            began: Instant::now(),
            bytes_left: Cell::new(MAX_BYTES),
            group: RefCell::default(),
            other_chain: RefCell::default(),
            is_validating: false,
            worker: RefCell::default(),
        }
    }

    /// Creates a renderer that also refuses missing fields and unknown names. It refuses an unknown name even
    /// in a branch that is not taken.
    pub fn validating(chain: &'a Declaration) -> Self {
        Self { is_validating: true, ..Self::new(chain) }
    }

    /// Creates a renderer with a lower limit for the total size.
    pub fn limited_to(chain: &'a Declaration, bytes: usize) -> Self {
        Self { bytes_left: Cell::new(bytes), ..Self::new(chain) }
    }

    /// Returns whether the limit for the total size has been reached.
    pub fn is_exhausted(&self) -> bool {
        self.bytes_left.get() == 0
    }

    /// Calls `render`, and attributes its errors to this group of a testnet instead of to the Chain.
    pub fn of_group<T>(&self, testnet: &str, group: &str, render: impl FnOnce() -> T) -> T {
        self.group.replace(Some(format!("Testnet/{testnet}: group `{group}`")));
        let rendered = render();
        self.group.take();
        rendered
    }

    /// Calls `render`, and attributes its errors to this Chain.
    pub fn of_chain<T>(&self, chain: &Arc<Declaration>, render: impl FnOnce() -> T) -> T {
        self.other_chain.replace(Some(Arc::clone(chain)));
        let rendered = render();
        self.other_chain.take();
        rendered
    }

    /// Returns whether a template gives the same result for every node.
    pub fn is_common(&self, field: &str, template: &str, scope: &Scope) -> Result<bool, ArtifactsError> {
        Ok(!template.contains("node") || !self.run(field, &UsesNode(template.to_owned()), scope)?)
    }

    /// Evaluates an expression that is needed before any node runs, as tolerantly as a template.
    pub fn value(&self, expression: &Expression, scope: &Scope) -> Result<Value, ArtifactsError> {
        self.check_time(expression.field)?;
        let dialect = if self.is_validating { Dialect::Strict } else { Dialect::Tolerant };
        match expression.evaluate_with(&mut self.worker.borrow_mut(), dialect, scope, None) {
            Outcome::Value(value, bytes) if !value.0.is_undefined() => {
                self.spend(expression.field, bytes).map(|()| value.0)
            }
            Outcome::Value(..) | Outcome::Wants(_) => Err(expression.error("has no value".to_owned())),
            Outcome::Failed(problem) => Err(expression.error(problem)),
        }
    }

    /// Renders a template. `field` is the template's path below `spec`.
    pub fn text(&self, field: &str, template: &str, scope: &Scope) -> Result<String, ArtifactsError> {
        self.render(field, template, scope, false)
    }

    /// Evaluates an `if`, which holds if it is omitted.
    pub fn holds(&self, field: &str, condition: Option<&str>, scope: &Scope) -> Result<bool, ArtifactsError> {
        let Some(condition) = condition else { return Ok(true) };
        if condition.trim_start().starts_with("{{") {
            return Err(self.error_at(field, "is an expression, not a template: write it without `{{ }}`"));
        }
        Ok(!self.text(field, &format!("{{% if ({condition}) %}}true{{% endif %}}"), scope)?.is_empty())
    }

    /// Renders a command, and splits it into a program and its arguments.
    pub fn command(&self, field: &str, template: &str, scope: &Scope) -> Result<Vec<String>, ArtifactsError> {
        let line = self.render(field, template, scope, true)?;
        self.spend(field, line.split_whitespace().count() * WORD_BYTES)?;
        let words = split_command(&line).map_err(|error| self.error_at(field, error.to_string()))?;
        let words: Vec<String> = words.into_iter().map(|word| restore(&word)).collect();
        if words.first().is_none_or(String::is_empty) {
            return Err(self.error_at(field, "names no program"));
        }
        Ok(words)
    }

    /// Patches one of a node's files. The result counts like a rendered template.
    pub fn patch(
        &self,
        patch: &FilePatch,
        files: &mut [ArtifactFile],
        scope: &Scope,
    ) -> Result<(), ArtifactsError> {
        const FIELD: &str = "patches";
        let file = patch.find(files)?;
        let job = Patch {
            format: patch.format,
            file: file.bytes.to_vec(),
            edits: patch.edits.clone(),
            max_bytes: self.bytes_left.get(),
        };
        let text = self.run(FIELD, &job, scope)?.map_err(|error| match error {
            RenderError::TooLong => self.too_long(FIELD),
            RenderError::Mistake { problem, .. } => patch.error(problem),
        })?;
        self.spend(FIELD, text.len())?;
        file.bytes = text.into();
        Ok(())
    }

    pub fn error_at(&self, field: &str, problem: impl Into<String>) -> ArtifactsError {
        let of_group = self.group.borrow().as_ref().map(|group| format!("{group}: {field}"));
        let place = of_group
            .unwrap_or_else(|| self.other_chain.borrow().as_deref().unwrap_or(self.chain).place_of(field));
        ArtifactsError::Declared { place, problem: problem.into() }
    }

    fn render(
        &self,
        field: &str,
        template: &str,
        scope: &Scope,
        is_command: bool,
    ) -> Result<String, ArtifactsError> {
        let max_bytes = self.bytes_left.get();
        let job =
            Render { template: template.to_owned(), is_command, is_strict: self.is_validating, max_bytes };
        match self.run(field, &job, scope)? {
            Ok(text) => self.spend(field, text.len()).map(|()| text),
            Err(RenderError::TooLong) => Err(self.too_long(field)),
            Err(RenderError::Mistake { problem, line }) => {
                Err(self.error_in_line(field, template, &problem, line))
            }
        }
    }

    fn run<J: Job>(&self, field: &str, job: &J, scope: &Scope) -> Result<J::Output, ArtifactsError> {
        self.check_time(field)?;
        self.worker
            .borrow_mut()
            .run(job, scope, MAX_TIME)
            .map_err(|error| self.error_at(field, error.to_string()))
    }

    fn check_time(&self, field: &str) -> Result<(), ArtifactsError> {
        // Validation renders each template twice, once with guards. It gets more time, so that it does not
        // refuse a testnet that would start in time.
        let max_time = if self.is_validating { 3 * MAX_TIME } else { MAX_TIME };
        if self.began.elapsed() > max_time + self.worker.borrow().waited {
            return Err(
                self.error_at(field, format!("the templates of all nodes take more than {max_time:?}"))
            );
        }
        Ok(())
    }

    fn spend(&self, field: &str, bytes: usize) -> Result<(), ArtifactsError> {
        self.bytes_left.set(self.bytes_left.get().checked_sub(bytes).ok_or_else(|| self.too_long(field))?);
        Ok(())
    }

    fn too_long(&self, field: &str) -> ArtifactsError {
        self.bytes_left.set(0);
        self.error_at(field, format!("the templates of all nodes produce more than {} MiB", MAX_BYTES >> 20))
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
