//! Configures MiniJinja for Chains, with strict handling of undefined values and with limited fuel and memory.

mod calls;
mod comparisons;
mod evaluation;
mod expression;
mod fields;
mod filters;
mod inline;
pub(crate) mod json;
mod numbers;
mod render;
mod rewrite;
mod signatures;
pub(crate) mod size;
mod templates;
pub(crate) mod worker;

pub(crate) use self::numbers::number;
use std::{collections::BTreeMap, sync::LazyLock};

use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior, Value, escape_formatter,
    syntax::SyntaxConfig, value::ValueKind,
};
use netsplit_chain_api::ArtifactsError;
use netsplit_spec::Declaration;

pub(crate) use self::{
    calls::{Call, Request},
    evaluation::{Evaluator, Outcome, Received},
    expression::Expression,
    templates::Templates,
};
use crate::variables::Variables;

/// The maximum number of instructions in one evaluation, which take about 20 ms. This allows a template 1,000
/// instructions for each of 1,000 nodes.
const FUEL: u64 = 1_000_000;

/// The maximum size of a request, and the size by which a result may exceed the answers that it was made from.
const MAX_CREATED: usize = 32 << 20;
/// The maximum length of an error from MiniJinja, which can quote a value.
const MAX_ERROR_CHARS: usize = 1_000;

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
    environment.set_formatter(|out, state, value| {
        if value.is_none() {
            let why = "the value is `none`: add `or 'a default'`, or `| tojson` to write `null`";
            return Err(Error::new(ErrorKind::UndefinedError, why));
        }
        escape_formatter(out, state, &spelled(value))
    });
    environment
}

fn environment() -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_formatter(|out, state, value| escape_formatter(out, state, &spelled(value)));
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

/// Spells a boolean as configuration files do. MiniJinja would write `True`, which JSON and TOML refuse.
fn spelled(value: &Value) -> Value {
    if value.kind() == ValueKind::Bool { value.is_true().to_string().into() } else { value.clone() }
}

/// Formats an error without MiniJinja's name for its location, which would mean nothing to a user.
fn explain(error: &Error) -> String {
    match error.detail() {
        Some(detail) => format!("{}: {detail:.MAX_ERROR_CHARS$}", error.kind()),
        None => error.kind().to_string(),
    }
}

fn too_large(what: &str) -> String {
    format!("{what} needs more than {} MiB of memory, or is nested too deeply", MAX_CREATED >> 20)
}

/// Returns ``, did you mean `length`?`` if a candidate is similar to `word`.
fn did_you_mean<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<String> {
    netsplit_spec::nearest(word, candidates).map(|near| format!(", did you mean `{near}`?"))
}

/// The compiled `block.batch` of a Chain.
pub(crate) struct BatchExpressions {
    pub get: Expression,
    pub height: Expression,
    pub size: u64,
}

impl BatchExpressions {
    fn of(chain: &Declaration) -> Result<Option<Self>, ArtifactsError> {
        let Some(batch) = &chain.block.batch else { return Ok(None) };
        Ok(Some(Self {
            get: Expression::new(chain, "block.batch.get", &batch.get, &["first", "last"])?,
            height: Expression::new(chain, "block.batch.height", &batch.height, &["it"])?,
            size: batch.size.into(),
        }))
    }
}

/// All expressions of a Chain.
pub(crate) struct Expressions {
    pub height: Expression,
    pub final_height: Option<Expression>,
    pub lowest_height: Option<Expression>,
    pub has_block: Option<Expression>,
    pub get: Option<Expression>,
    pub batch: Option<BatchExpressions>,
    pub id: Expression,
    pub parent: Option<Expression>,
    pub transactions: Option<Expression>,
    pub results: Option<Expression>,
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
    /// The `version` of each of the Chain's sidecars, in their order.
    pub sidecar_versions: Vec<Option<Expression>>,
    pub mempool: Option<Expression>,
    pub voting_power: Option<Expression>,
    pub send: Option<Expression>,
    pub senders: Option<Expression>,
    pub join_values: BTreeMap<String, Expression>,
    pub background: BTreeMap<String, Expression>,
    pub checks: BTreeMap<String, Expression>,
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
        let join_value = |(name, text): (&String, &String)| {
            Ok((
                name.clone(),
                Expression::at(chain, "join.values", &format!("join.values.{name}"), text, &[])?,
            ))
        };
        let sidecar_version = |(n, sidecar): (usize, &netsplit_spec::Sidecar)| {
            let path = format!("sidecars[{n}].version");
            sidecar
                .version
                .as_ref()
                .map(|text| Expression::at(chain, "sidecars.version", &path, text, &[]))
                .transpose()
        };
        let background = |(name, call): (&String, &netsplit_spec::BackgroundCall)| {
            let path = format!("background.{name}.call");
            Ok((
                name.clone(),
                Expression::at(chain, "background", &path, &call.call, &crate::background::VARIABLES)?,
            ))
        };
        Ok(Self {
            height: Expression::new(chain, "height", &chain.height, &[])?,
            final_height: optional("finality", &reported, &[])?,
            lowest_height: optional("lowestHeight", &chain.lowest_height, &[])?,
            has_block: optional("hasBlock", &chain.has_block, &["height"])?,
            get: optional("block.get", &block.get, &["height"])?,
            batch: BatchExpressions::of(chain)?,
            id: Expression::new(chain, "block.id", &block.id, of_block)?,
            parent: optional("block.parent", &block.parent, of_block)?,
            transactions: optional("block.transactions", &block.transactions, of_block)?,
            results: optional("block.results", &block.results, of_block)?,
            count: optional("block.count", &block.count, of_block)?,
            state: optional("block.state", &block.state, of_block)?,
            after_start: optional("afterStart", &chain.after_start, &[])?,
            prepare: optional("prepare", &chain.prepare, &[])?,
            connect: optional("connect", &chain.connect, &["peer"])?,
            produce: optional("produce", &chain.produce, &["unique", "sequence"])?,
            identity: optional("identity", &chain.identity, &[])?,
            expected_identity: optional("expectedIdentity", &chain.expected_identity, &[])?,
            peers: optional("peers", &chain.peers, &[])?,
            version: optional("version", &chain.version, &[])?,
            sidecar_versions: chain
                .sidecars
                .iter()
                .enumerate()
                .map(sidecar_version)
                .collect::<Result<_, _>>()?,
            mempool: optional("mempool", &chain.mempool, &[])?,
            voting_power: optional("votingPower", &chain.voting_power, &["peer"])?,
            send: optional("send", &chain.send, &["unique", "sequence", "account"])?,
            senders: optional("senders", &chain.senders, &[])?,
            join_values: chain
                .join
                .iter()
                .flat_map(|join| &join.values)
                .map(join_value)
                .collect::<Result<_, ArtifactsError>>()?,
            background: chain.background.iter().map(background).collect::<Result<_, ArtifactsError>>()?,
            checks: chain
                .checks
                .iter()
                .map(|(name, check)| Ok((name.clone(), Expression::of_check(chain, name, check)?)))
                .collect::<Result<_, ArtifactsError>>()?,
        })
    }

    /// Checks the names that each expression calls. Also evaluates the expressions that cannot call a node,
    /// once for each of these nodes.
    pub fn validate(
        &self,
        chain: &Declaration,
        variables: &Variables,
        nodes: &[usize],
    ) -> Result<(), ArtifactsError> {
        // Destructure `self`, so that a new field cannot be forgotten.
        let Self {
            height,
            final_height,
            lowest_height,
            has_block,
            get,
            batch,
            id,
            parent,
            transactions,
            results,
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
            voting_power,
            send,
            senders,
            sidecar_versions,
            join_values,
            background,
            checks,
        } = self;
        let optional = [
            final_height,
            lowest_height,
            has_block,
            get,
            parent,
            transactions,
            results,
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
            voting_power,
            send,
            senders,
        ];
        let required =
            [height, id].into_iter().chain(batch.iter().flat_map(|batch| [&batch.get, &batch.height]));
        let named = join_values.values().chain(background.values()).chain(checks.values());
        for expression in required.chain(named).chain(optional.into_iter().chain(sidecar_versions).flatten())
        {
            expression.validate().map_err(|problem| expression.error(problem))?;
        }
        let templates = Templates::validating(chain);
        for expression in expected_identity
            .iter()
            .chain(senders.iter().filter(|_| send.is_some() || chain.transfers.is_some()))
        {
            for node in nodes {
                templates.value(expression, &variables.scope(Some(*node), &[]))?;
            }
        }
        Ok(())
    }
}
