//! Evaluates an expression up to its value or its next call, [inline] or in a
//! [worker](super::worker).

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use borsh::{BorshDeserialize, BorshSerialize};
use minijinja::{Environment, Error, ErrorKind, Value, machinery};
use parking_lot::Mutex;

use super::{
    Call, EXPRESSIONS, Expression, MAX_CREATED, TEMPLATES,
    calls::Answers,
    comparisons::{self, GUARDED},
    explain, inline, rewrite, size, too_large,
    worker::{Data, Job, JobKind, Worker, WorkerError},
};
use crate::variables::Scope;

/// The processor time of one evaluation in a worker.
pub(super) const MAX_TIME: Duration = Duration::from_secs(5);
/// The time for which an expression that has exceeded a limit fails without being evaluated again. Nodes are
/// polled many times a second, and each attempt would use the whole limit.
const PAUSE_AFTER_EXCESS: Duration = Duration::from_secs(30);

static INLINE_EXPRESSIONS: LazyLock<Environment<'static>> =
    LazyLock::new(|| inline::environment(&EXPRESSIONS));
static INLINE_QUERIES: LazyLock<Environment<'static>> = LazyLock::new(|| inline::environment(&GUARDED));

/// How strictly an expression is evaluated.
#[derive(Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) enum Dialect {
    /// A missing field is tolerated as in a template.
    Tolerant,
    Strict,
    /// Comparisons and arithmetic are strict as well.
    Query,
}

/// How far an evaluation has come.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub(crate) enum Outcome {
    /// The value, and the memory that it may take in addition to the answers.
    Value(Data, usize),
    /// The evaluation must be repeated with the answer to this request.
    Wants(Call),
    /// A message for the user.
    Failed(String),
}

/// What an evaluation has received from its node so far.
#[derive(Clone, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Received {
    pub answers: Vec<Data>,
    /// The memory that the answers and `it` take. A result may be larger than [`MAX_CREATED`] by this much.
    pub bytes: usize,
}

/// Calls `evaluate` with the answers in its scope. Without `received`, calls are errors.
fn replay(
    mut scope: Scope,
    received: Option<&Received>,
    is_counted: bool,
    evaluate: impl FnOnce(Value) -> Result<Value, Error>,
) -> Result<Outcome, Error> {
    let answers = received.map(|it| Answers::new(it.answers.iter().map(|answer| answer.0.clone()).collect()));
    scope.own.extend(answers.iter().map(Answers::variable).map(|(name, value)| (name.into(), value)));
    let value = evaluate(Value::from_object(scope));
    if let Some(request) = answers.and_then(|answers| answers.wanted()) {
        return Ok(Outcome::Wants(request));
    }
    let value = value?;
    let limit = MAX_CREATED + received.map_or(0, |received| received.bytes);
    let bytes = if is_counted { Some(0) } else { size::expanded(&value, limit) };
    Ok(bytes
        .map_or_else(|| Outcome::Failed(too_large("its value")), |bytes| Outcome::Value(Data(value), bytes)))
}

/// The form of an expression that can run in this process.
pub(super) struct Inline {
    source: String,
    compiled: minijinja::Expression<'static, 'static>,
    is_part_of_answer: bool,
}

impl Inline {
    pub fn of(text: &str) -> Option<Self> {
        if text.len() > inline::MAX_TEXT {
            return None;
        }
        let expr = machinery::parse_expr(text).ok()?;
        let source = rewrite::inline(&expr)?;
        let compiled = INLINE_EXPRESSIONS.compile_expression_owned(source.clone()).ok()?;
        Some(Self { source, compiled, is_part_of_answer: inline::is_part_of_answer(&expr) })
    }

    /// Returns `None` if the evaluation needs a worker after all.
    fn evaluate(&self, dialect: Dialect, scope: &Scope, received: Option<&Received>) -> Option<Outcome> {
        let outcome = replay(scope.clone(), received, self.is_part_of_answer, |scope| match dialect {
            Dialect::Query => comparisons::evaluate(&INLINE_QUERIES, &self.source, scope),
            Dialect::Strict | Dialect::Tolerant => self.compiled.eval(scope),
        });
        match outcome {
            Ok(outcome) => Some(outcome),
            // The inline form is strict, so a tolerant evaluation may still succeed.
            Err(error) if dialect == Dialect::Tolerant || is_out_of_fuel(&error) => None,
            Err(error) => Some(Outcome::Failed(explain(&error))),
        }
    }
}

fn is_out_of_fuel(error: &Error) -> bool {
    let cause = std::error::Error::source(error).and_then(|cause| cause.downcast_ref::<Error>());
    error.kind() == ErrorKind::OutOfFuel || cause.is_some_and(is_out_of_fuel)
}

#[derive(BorshSerialize, BorshDeserialize)]
pub(super) struct Evaluate {
    text: String,
    dialect: Dialect,
    received: Option<Received>,
}

impl Job for Evaluate {
    const KIND: JobKind = JobKind::Evaluate;
    type Output = Outcome;

    fn run(&self, scope: Scope) -> Outcome {
        let strict = || rewrite::expression(&self.text).map(|strict| strict.source);
        let outcome = replay(scope, self.received.as_ref(), false, |scope| match self.dialect {
            Dialect::Tolerant => TEMPLATES.compile_expression(&self.text)?.eval(scope),
            Dialect::Strict => EXPRESSIONS.compile_expression_owned(strict()?)?.eval(scope),
            Dialect::Query => comparisons::evaluate(&GUARDED, &strict()?, scope),
        });
        outcome.unwrap_or_else(|error| Outcome::Failed(explain(&error)))
    }
}

impl Expression {
    fn evaluate_inline(
        &self,
        dialect: Dialect,
        scope: &Scope,
        received: Option<&Received>,
    ) -> Option<Outcome> {
        self.inline.as_ref()?.evaluate(dialect, scope, received)
    }

    /// Evaluates the expression, and blocks if that needs the worker.
    pub(super) fn evaluate_with(
        &self,
        worker: &mut Worker,
        dialect: Dialect,
        scope: &Scope,
        received: Option<Received>,
    ) -> Outcome {
        self.evaluate_inline(dialect, scope, received.as_ref()).unwrap_or_else(|| {
            let job = Evaluate { text: self.text.clone(), dialect, received };
            worker.run(&job, scope, MAX_TIME).unwrap_or_else(|error| Outcome::Failed(error.to_string()))
        })
    }

    /// Evaluates the expression up to its first call.
    pub fn begin(&self, scope: &Scope) -> Outcome {
        self.evaluate_with(&mut Worker::default(), self.dialect(), scope, Some(Received::default()))
    }
}

/// Evaluates the expressions of one running testnet, which share one worker.
#[derive(Default)]
pub(crate) struct Evaluator {
    worker: Arc<tokio::sync::Mutex<Worker>>,
    /// The time and message of each recent excess of a limit, by the text of its expression.
    excesses: Arc<Mutex<HashMap<String, (Instant, String)>>>,
}

impl Evaluator {
    pub async fn evaluate(&self, expression: &Expression, scope: &Scope, received: &Received) -> Outcome {
        let dialect = expression.dialect();
        let inline = || expression.evaluate_inline(dialect, scope, Some(received));
        if let Some(outcome) = self.recent_excess(expression).or_else(inline) {
            return outcome;
        }
        let mut worker = Arc::clone(&self.worker).lock_owned().await;
        if let Some(outcome) = self.recent_excess(expression) {
            return outcome;
        }
        let job = Evaluate { text: expression.text.clone(), dialect, received: Some(received.clone()) };
        let scope = scope.clone();
        let excesses = Arc::clone(&self.excesses);
        // This also records an excess if the caller has timed out in the meantime.
        let evaluated = tokio::task::spawn_blocking(move || {
            worker.run(&job, &scope, MAX_TIME).unwrap_or_else(|error| {
                if !matches!(error, WorkerError::Io(_)) {
                    excesses.lock().insert(job.text, (Instant::now(), error.to_string()));
                }
                Outcome::Failed(error.to_string())
            })
        });
        evaluated.await.unwrap_or_else(|error| Outcome::Failed(error.to_string()))
    }

    fn recent_excess(&self, expression: &Expression) -> Option<Outcome> {
        let mut excesses = self.excesses.lock();
        excesses.retain(|_, (time, _)| time.elapsed() < PAUSE_AFTER_EXCESS);
        excesses.get(&expression.text).map(|(_, message)| Outcome::Failed(message.clone()))
    }
}

#[cfg(test)]
mod tests;
