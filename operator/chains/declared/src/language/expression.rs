//! Parses one expression, and checks the names that it uses.

use std::collections::BTreeSet;

use borsh::{BorshDeserialize, BorshSerialize};
use minijinja::machinery;
use netsplit_chain_api::ArtifactsError;
use netsplit_spec::{ChainCheck, Declaration};

use super::{
    EXPRESSIONS, QUERY,
    calls::CALLS,
    did_you_mean,
    evaluation::{Dialect, Inline, MAX_TIME, Outcome},
    explain, inline, rewrite,
    worker::{Job, JobKind, Worker},
};
use crate::variables::{GLOBALS, Scope};

/// The fields whose values a verdict compares, and the fields that provide `it` to them.
const COMPARED: [&str; 4] = ["block.get", "block.batch.get", "block.id", "block.state"];

/// One field of a Chain that is an expression.
pub(crate) struct Expression {
    /// The field's path below `spec`, such as `block.id`.
    pub field: &'static str,
    pub text: String,
    /// The location with which an error message about the expression begins.
    place: String,
    analysis: Analysis,
    pub(super) inline: Option<Inline>,
}

/// The job that parses the text of an expression.
#[derive(BorshSerialize, BorshDeserialize)]
pub(super) struct Analyse(String);

#[derive(BorshSerialize, BorshDeserialize)]
pub(super) struct Analysis {
    /// See [`rewrite::Rewritten`].
    names: BTreeSet<String>,
    sliced_names: BTreeSet<String>,
    ports: BTreeSet<String>,
    /// A mistake that validation reports, but that does not stop a stored testnet from starting.
    mistake: Option<String>,
}

impl Analysis {
    fn uses(&self, name: &str) -> bool {
        self.names.contains(name) || self.sliced_names.contains(name)
    }

    fn has_call(&self) -> bool {
        CALLS.iter().any(|call| self.uses(call))
    }
}

impl Job for Analyse {
    const KIND: JobKind = JobKind::Analyse;
    type Output = Result<Analysis, String>;

    /// This does not compile the expression, because the compiler would evaluate its constant parts.
    fn run(&self, _: Scope) -> Self::Output {
        let strict = rewrite::expression(&self.0).map_err(|error| explain(&error))?;
        machinery::parse_expr(&strict.source).map_err(|error| explain(&error))?;
        let mistake = strict.wrong_call.map(|(problem, _)| problem);
        Ok(Analysis { names: strict.names, sliced_names: strict.sliced_names, ports: strict.ports, mistake })
    }
}

impl Expression {
    /// Compiles a field of a Chain. `own` lists the variables that it may use in addition to `node` and the
    /// testnet's variables.
    pub fn new(
        chain: &Declaration,
        field: &'static str,
        text: &str,
        own: &[&str],
    ) -> Result<Self, ArtifactsError> {
        Self::at(chain, field, field, text, own)
    }

    /// Works like [`Self::new`] for an entry of the map `field`, whose own path is `path`.
    pub fn at(
        chain: &Declaration,
        field: &'static str,
        path: &str,
        text: &str,
        own: &[&str],
    ) -> Result<Self, ArtifactsError> {
        Self::placed(chain, field, chain.place_of(path), text, own)
    }

    /// Works like [`Self::new`] for an expression that may be in another document. Its errors begin with `place`.
    pub fn placed(
        chain: &Declaration,
        field: &'static str,
        place: String,
        text: &str,
        own: &[&str],
    ) -> Result<Self, ArtifactsError> {
        let own = [own, chain.start.as_ref().map(|_| crate::genesis::VARIABLE).as_slice()].concat();
        let compiled = Self::compile(field, text, &own).and_then(|it| it.check_ports(chain).map(|()| it));
        let compiled =
            compiled.map_err(|problem| ArtifactsError::Declared { place: place.clone(), problem })?;
        Ok(Self { place, ..compiled })
    }

    /// Compiles an experiment's `query`. The error is a message for the user.
    pub fn of_query(text: &str) -> Result<Self, String> {
        let expression = Self::compile(QUERY, text, &[])?;
        expression.require_call()?;
        Ok(expression)
    }

    /// Compiles one of a Chain's `checks`, which follows the rules of a `query`.
    pub fn of_check(chain: &Declaration, name: &str, check: &ChainCheck) -> Result<Self, ArtifactsError> {
        let own: &[&str] = if check.ask_peers { &["height", "peer"] } else { &["height"] };
        let expression = Self::at(chain, QUERY, &format!("checks.{name}.holds"), &check.holds, own)?;
        expression.require_call().map_err(|problem| expression.error(problem))?;
        Ok(expression)
    }

    fn require_call(&self) -> Result<(), String> {
        if self.has_call() {
            return Ok(());
        }
        Err(format!("does not query a node: use one of the calls {}", CALLS.join(", ")))
    }

    pub(super) fn compile(field: &'static str, text: &str, own: &[&str]) -> Result<Self, String> {
        let text = text.trim();
        if text.starts_with("{{") {
            return Err("is an expression, not a template: write it without `{{ }}`".to_owned());
        }
        let job = Analyse(text.to_owned());
        let mut analysis = if text.len() <= inline::MAX_TEXT {
            job.run(Scope::default())?
        } else {
            Worker::default().run(&job, &Scope::default(), MAX_TIME).map_err(|error| error.to_string())??
        };
        check_names(&analysis.names, own)?;
        analysis.mistake = analysis.mistake.or_else(|| check_names(&analysis.sliced_names, own).err());
        if COMPARED.contains(&field) && !analysis.uses("it") && !analysis.has_call() {
            return Err("uses neither `it` nor a call, so all nodes would seem to agree".to_owned());
        }
        Ok(Self { field, text: job.0, place: String::new(), analysis, inline: Inline::of(text) })
    }

    /// Checks for an unknown filter, test, function or argument. The error is a message for the user.
    pub fn validate(&self) -> Result<(), String> {
        self.analysis.mistake.clone().map_or(Ok(()), Err)
    }

    /// Checks that the Chain has each port that the expression calls. The error is a message for the user.
    pub fn check_ports(&self, chain: &Declaration) -> Result<(), String> {
        self.analysis.ports.iter().try_for_each(|name| chain.named_port(name).map(drop))
    }

    /// Checks that the expression can be evaluated up to its first call.
    pub fn validate_start(&self, scope: &Scope) -> Result<(), ArtifactsError> {
        if let Outcome::Failed(problem) = self.begin(scope) { Err(self.error(problem)) } else { Ok(()) }
    }

    pub fn has_call(&self) -> bool {
        self.analysis.has_call()
    }

    pub fn uses(&self, variable: &str) -> bool {
        self.analysis.uses(variable)
    }

    pub(super) fn dialect(&self) -> Dialect {
        if self.field == QUERY { Dialect::Query } else { Dialect::Strict }
    }

    pub fn error(&self, problem: String) -> ArtifactsError {
        ArtifactsError::Declared { place: self.place.clone(), problem }
    }

    /// Returns the location of the expression, such as `chain.yaml:12: Chain/mine: spec.height`.
    pub fn place(&self) -> &str {
        &self.place
    }
}

fn check_names(names: &BTreeSet<String>, own: &[&str]) -> Result<(), String> {
    let known: Vec<&str> = own.iter().copied().chain(["node"]).chain(GLOBALS).collect();
    let is_known = |name: &str| known.contains(&name) || EXPRESSIONS.globals().any(|(one, _)| one == name);
    let Some(unknown) = names.iter().find(|name| !is_known(name)) else { return Ok(()) };
    let hint = did_you_mean(unknown, known.iter().copied().chain(CALLS)).unwrap_or_else(|| {
        format!(": the variables are {}, and the calls are {}", known.join(", "), CALLS.join(", "))
    });
    Err(format!("`{unknown}` is not known here{hint}"))
}
