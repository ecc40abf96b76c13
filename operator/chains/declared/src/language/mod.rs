//! Configures MiniJinja for Chains, with strict handling of undefined values and with limited fuel.

mod calls;
mod comparisons;
mod fields;
mod filters;
pub(crate) mod json;
mod numbers;
mod rewrite;
mod signatures;
mod templates;

pub(crate) use self::numbers::number;
use std::sync::LazyLock;

use minijinja::{AutoEscape, Environment, Error, UndefinedBehavior, Value, syntax::SyntaxConfig};
use netsplit_chain_api::ArtifactsError;
use netsplit_spec::Declaration;

pub(crate) use self::{
    calls::{Answers, Request},
    templates::Templates,
};
use crate::variables::{GLOBALS, Variables};

/// The maximum number of instructions in one evaluation, which take about 20 ms. This allows a template 1,000
/// instructions for each of 1,000 nodes.
const FUEL: u64 = 1_000_000;

/// The fields whose values a verdict compares, and the field that provides `it` to them.
const COMPARED: [&str; 3] = ["block.get", "block.id", "block.state"];

/// The [`Expression::field`] of an experiment's `query`.
const QUERY: &str = "the query";

/// The environment that renders what a node needs to start. It tolerates a missing field wherever MiniJinja
/// does, so that a stored testnet starts even if validation refuses its Chain.
static TEMPLATES: LazyLock<Environment<'static>> = LazyLock::new(environment);
/// The environment that evaluates the source that [`rewrite`] produces.
static EXPRESSIONS: LazyLock<Environment<'static>> = LazyLock::new(strict_environment);

fn strict_environment() -> Environment<'static> {
    let mut environment = environment();
    // The guards use fuel too, in proportion to the size of the values that pass through them.
    environment.set_fuel(Some(2 * FUEL));
    fields::add_to(&mut environment);
    environment
}

fn environment() -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_fuel(Some(FUEL));
    // In debug mode, errors name the undefined value.
    environment.set_debug(true);
    environment.set_syntax(
        SyntaxConfig::builder().keep_trailing_newline(true).build().expect("the default delimiters"),
    );
    filters::add_to(&mut environment);
    calls::add_to(&mut environment);
    environment
}

/// Formats an error without MiniJinja's name for its location, which would mean nothing to a user.
fn explain(error: &Error) -> String {
    match error.detail() {
        Some(detail) => format!("{}: {detail}", error.kind()),
        None => error.kind().to_string(),
    }
}

/// Returns ``, did you mean `length`?`` if a candidate is similar to `word`.
fn did_you_mean<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<String> {
    netsplit_spec::nearest(word, candidates).map(|near| format!(", did you mean `{near}`?"))
}

/// One field of a Chain that is an expression.
pub(crate) struct Expression {
    /// The field's path below `spec`, such as `block.id`.
    pub field: &'static str,
    pub text: String,
    /// The location with which an error message about the expression begins.
    place: String,
    strict: rewrite::Rewritten,
    /// The compiled form of `strict`.
    compiled: minijinja::Expression<'static, 'static>,
}

impl Expression {
    /// Compiles a field of a Chain. `own` lists the variables that it may use in addition to `node` and the
    /// testnet's variables.
    fn new(
        chain: &Declaration,
        field: &'static str,
        text: &str,
        own: &[&str],
    ) -> Result<Self, ArtifactsError> {
        let place = chain.place_of(field);
        let compiled = Self::compile(field, text, own);
        let compiled =
            compiled.map_err(|problem| ArtifactsError::Declared { place: place.clone(), problem })?;
        Ok(Self { place, ..compiled })
    }

    /// Compiles an experiment's `query`. The error is a message for the user.
    pub fn of_query(text: &str) -> Result<Self, String> {
        let expression = Self::compile(QUERY, text, &[])?;
        let names = rewrite::variables_of_expression(text).map_err(|error| explain(&error))?;
        if !calls::CALLS.iter().any(|call| names.contains(*call)) {
            return Err(format!("does not query a node: use one of the calls {}", calls::CALLS.join(", ")));
        }
        Ok(expression)
    }

    fn compile(field: &'static str, text: &str, own: &[&str]) -> Result<Self, String> {
        if text.trim_start().starts_with("{{") {
            return Err("is an expression, not a template: write it without `{{ }}`".to_owned());
        }
        let strict = rewrite::expression(text).map_err(|error| explain(&error))?;
        let compiled =
            EXPRESSIONS.compile_expression_owned(strict.source.clone()).map_err(|error| explain(&error))?;
        let known: Vec<&str> = own.iter().copied().chain(["node"]).chain(GLOBALS).collect();
        let is_known = |name: &String| {
            known.contains(&name.as_str()) || EXPRESSIONS.globals().any(|(one, _)| one == name)
        };
        if let Some(unknown) =
            compiled.undeclared_variables(false).into_iter().filter(|name| !is_known(name)).min()
        {
            let hint = did_you_mean(&unknown, known.iter().copied().chain(calls::CALLS));
            let hint = hint.unwrap_or_else(|| {
                format!(
                    ": the variables are {}, and the calls are {}",
                    known.join(", "),
                    calls::CALLS.join(", ")
                )
            });
            return Err(format!("`{unknown}` is not known here{hint}"));
        }
        let asks = |name: &String| name == "it" || calls::CALLS.contains(&name.as_str());
        let names = rewrite::variables_of_expression(text).map_err(|error| explain(&error))?;
        if COMPARED.contains(&field) && !names.iter().any(asks) {
            return Err("uses neither `it` nor a call, so all nodes would seem to agree".to_owned());
        }
        Ok(Self { field, text: text.trim().to_owned(), place: String::new(), strict, compiled })
    }

    /// Checks for an unknown filter, test, function or argument. The error is a message for the user.
    pub fn validate(&self) -> Result<(), String> {
        self.strict.wrong_call.as_ref().map_or(Ok(()), |(problem, _)| Err(problem.clone()))
    }

    /// Evaluates the expression with these variables. The error is a message for the user.
    pub fn evaluate(&self, scope: Value) -> Result<Value, String> {
        let value = if self.field == QUERY {
            comparisons::evaluate(&self.strict.source, scope)
        } else {
            self.compiled.eval(scope)
        };
        value.map_err(|error| explain(&error))
    }

    /// Evaluates an expression that is needed before any node runs, as tolerantly as a template.
    pub fn without_calls(&self, variables: &Variables, node: usize) -> Result<Value, ArtifactsError> {
        let compiled = TEMPLATES.compile_expression(&self.text);
        match compiled.and_then(|compiled| compiled.eval(variables.scope(Some(node), &[]))) {
            Ok(value) if value.is_undefined() => Err(self.error("has no value".to_owned())),
            Ok(value) => Ok(value),
            Err(error) => Err(self.error(explain(&error))),
        }
    }

    fn error(&self, problem: String) -> ArtifactsError {
        ArtifactsError::Declared { place: self.place.clone(), problem }
    }

    /// Returns the location of the expression, such as `chain.yaml:12: Chain/mine: spec.height`.
    pub fn place(&self) -> &str {
        &self.place
    }
}

/// All expressions of a Chain.
pub(crate) struct Expressions {
    pub height: Expression,
    pub final_height: Option<Expression>,
    pub get: Option<Expression>,
    pub id: Expression,
    pub parent: Option<Expression>,
    pub transactions: Option<Expression>,
    pub count: Option<Expression>,
    pub state: Option<Expression>,
    pub after_start: Option<Expression>,
    pub prepare: Option<Expression>,
    pub connect: Option<Expression>,
    pub produce: Option<Expression>,
    pub identity: Option<Expression>,
    pub expected_identity: Option<Expression>,
    pub peers: Option<Expression>,
    pub version: Option<Expression>,
    pub mempool: Option<Expression>,
    pub send: Option<Expression>,
    pub senders: Option<Expression>,
}

impl Expressions {
    pub fn of(chain: &Declaration) -> Result<Self, ArtifactsError> {
        let optional = |field, text: &Option<String>, own: &[&str]| {
            text.as_ref().map(|text| Expression::new(chain, field, text, own)).transpose()
        };
        let block = &chain.block;
        let of_block: &[&str] = if block.get.is_some() { &["it", "height"] } else { &["height"] };
        let reported = match &chain.finality {
            netsplit_spec::declaration::FinalityRule::Told(text) => Some(text.clone()),
            _ => None,
        };
        Ok(Self {
            height: Expression::new(chain, "height", &chain.height, &[])?,
            final_height: optional("finality", &reported, &[])?,
            get: optional("block.get", &block.get, &["height"])?,
            id: Expression::new(chain, "block.id", &block.id, of_block)?,
            parent: optional("block.parent", &block.parent, of_block)?,
            transactions: optional("block.transactions", &block.transactions, of_block)?,
            count: optional("block.count", &block.count, of_block)?,
            state: optional("block.state", &block.state, of_block)?,
            after_start: optional("afterStart", &chain.after_start, &[])?,
            prepare: optional("prepare", &chain.prepare, &[])?,
            connect: optional("connect", &chain.connect, &["peer"])?,
            produce: optional("produce", &chain.produce, &["unique"])?,
            identity: optional("identity", &chain.identity, &[])?,
            expected_identity: optional("expectedIdentity", &chain.expected_identity, &[])?,
            peers: optional("peers", &chain.peers, &[])?,
            version: optional("version", &chain.version, &[])?,
            mempool: optional("mempool", &chain.mempool, &[])?,
            send: optional("send", &chain.send, &["unique", "account"])?,
            senders: optional("senders", &chain.senders, &[])?,
        })
    }

    /// Checks the names that each expression calls. Also evaluates the expressions that cannot call a node,
    /// once for each of the `nodes` nodes.
    pub fn validate(&self, variables: &Variables, nodes: usize) -> Result<(), ArtifactsError> {
        // Destructure `self`, so that a new field cannot be forgotten.
        let Self {
            height,
            final_height,
            get,
            id,
            parent,
            transactions,
            count,
            state,
            after_start,
            prepare,
            connect,
            produce,
            identity,
            expected_identity,
            peers,
            version,
            mempool,
            send,
            senders,
        } = self;
        let optional = [
            final_height,
            get,
            parent,
            transactions,
            count,
            state,
            after_start,
            prepare,
            connect,
            produce,
            identity,
            expected_identity,
            peers,
            version,
            mempool,
            send,
            senders,
        ];
        for expression in [height, id].into_iter().chain(optional.into_iter().flatten()) {
            expression.validate().map_err(|problem| expression.error(problem))?;
        }
        for expression in expected_identity.iter().chain(senders.iter().filter(|_| send.is_some())) {
            for node in 0..nodes {
                expression
                    .evaluate(variables.scope(Some(node), &[]))
                    .map_err(|problem| expression.error(problem))?;
                expression.without_calls(variables, node)?;
            }
        }
        Ok(())
    }
}
