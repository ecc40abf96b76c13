//! Implements an experiment's `metric`, `query` and `check`, which scrape metrics and evaluate expressions.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::join_all;
use minijinja::{Value, value::ValueKind};
use netsplit_chain_api::{ClientError, Inspector};
use netsplit_plan::experiment::Answer;
use serde_json::Value as Json;
use tokio::time::timeout;

use super::{Failure, Node, READ_LIMIT, With, values};
use crate::language::{Call, Expression, Outcome, Request};

const WANTED: &str = "a value: an empty or missing result does not count as agreement";

/// Answers `rpc(...)` for nodes that do not speak JSON-RPC.
#[async_trait]
pub trait Rpc: Send + Sync {
    /// Checks that a node would understand this call. The error is a message for the user.
    fn check(&self, method: &str, params: &Json) -> Result<(), String>;

    /// Calls a method on the node with the index `node`.
    async fn call(&self, node: usize, method: &str, params: &Json) -> Result<Json, ClientError>;
}

/// All nodes of a testnet, by index.
pub(crate) struct Nodes(pub Vec<Node>);

impl Node {
    /// Makes a call through `rpc`, and returns the answer in the form that a JSON-RPC server would use.
    pub(super) async fn call_through(
        &self,
        rpc: &Arc<dyn Rpc>,
        method: &str,
        params: &Json,
    ) -> Result<super::Answer, Failure> {
        match rpc.call(self.index, method, params).await {
            Ok(result) => {
                let body = serde_json::json!({ "result": result }).to_string().into();
                Ok(super::Answer { status: hyper::StatusCode::OK, body })
            }
            Err(ClientError::Unreachable { source, .. }) => Err(Failure::Unreachable(source)),
            Err(ClientError::Refused { message, .. }) => Err(Failure::Refused(message)),
            Err(other) => Err(Failure::Unusable(other.with_causes())),
        }
    }

    async fn answer(&self, expression: &Expression, with: With<'_>) -> Answer {
        let unless_empty = |value: &Value| match has_content(value) {
            Some(false) => Ok(None),
            _ => answer(value).map(Some),
        };
        match self.read(expression, with, unless_empty).await {
            Ok((Some(answer), _)) => answer,
            Ok((None, evaluated)) => {
                let why = format!("it gives {}, not {WANTED}", values::shown(&evaluated.value));
                Answer::Empty(self.error(expression, Failure::Unusable(why), &evaluated, None).with_causes())
            }
            Err(error @ ClientError::Unreachable { .. }) => Answer::Unanswered(error.with_causes()),
            Err(error) => Answer::Unusable(error.with_causes()),
        }
    }
}

#[async_trait]
impl Inspector for Nodes {
    fn check(&self, expression: &str) -> Result<(), String> {
        let expression = Expression::of_query(expression)?;
        expression.validate()?;
        // In a testnet with several Chains, a query may be meant for the nodes of only one.
        let has_ports = |node: &&Node| expression.check_ports(&node.chain.declaration).is_ok();
        let Some(node) = self.0.iter().find(has_ports).or(self.0.first()) else { return Ok(()) };
        expression.check_ports(&node.chain.declaration)?;
        match (expression.begin(&node.chain.variables.scope(Some(node.index), &[])), &node.rpc) {
            (Outcome::Wants(Call { request: Request::Rpc { method, params }, .. }), Some(rpc)) => {
                rpc.check(&method, &params)
            }
            (Outcome::Failed(why), _) => Err(why),
            _ => Ok(()),
        }
    }

    async fn evaluate(&self, expression: &str, nodes: &[usize]) -> Vec<Answer> {
        match Expression::of_query(expression) {
            Ok(expression) => {
                join_all(nodes.iter().map(|node| self.0[*node].answer(&expression, With::default()))).await
            }
            Err(why) => vec![Answer::Unusable(why); nodes.len()],
        }
    }

    async fn evaluate_check(&self, name: &str, node: usize, peer: usize, height: u64) -> Answer {
        let node = &self.0[node];
        let Some(expression) = node.chain.expressions.checks.get(name) else {
            return Answer::Unusable(format!("the Chain of {} has no check `{name}`", node.name()));
        };
        let own = [("height", height.into()), ("peer", node.chain.variables.node(peer))];
        node.answer(expression, With { own: &own, ..With::default() }).await
    }

    async fn scrape(&self, node: usize, port: Option<&str>) -> Result<String, ClientError> {
        const CALL: &str = "its metrics";
        let node = &self.0[node];
        let call = Call { port: port.map(str::to_owned), request: Request::Metric { name: String::new() } };
        let refused = |message: String| ClientError::Refused {
            node: node.name().to_owned(),
            call: CALL,
            message: message.into(),
        };
        match timeout(READ_LIMIT, node.send_request(&call)).await {
            Ok(Ok(answer)) if answer.status.is_success() => {
                Ok(String::from_utf8_lossy(&answer.body).into_owned())
            }
            Ok(Ok(answer)) => Err(refused(format!("status {}", answer.status))),
            Ok(Err(Failure::Refused(why))) => Err(refused(why.to_string())),
            Ok(Err(Failure::Unusable(why))) => Err(refused(why)),
            Ok(Err(Failure::Unreachable(cause))) => Err(ClientError::unreachable(node.name(), CALL, cause)),
            Err(elapsed) => Err(ClientError::unreachable(node.name(), CALL, elapsed)),
        }
    }
}

fn answer(value: &Value) -> Result<Answer, &'static str> {
    if value.kind() == ValueKind::Bool {
        return Ok(Answer::Truth(value.is_true()));
    }
    if has_content(value) != Some(true) {
        return Err(WANTED);
    }
    let text = serde_json::to_string(&canonical(value)).map_err(|_| WANTED)?;
    Ok(Answer::Value { shown: super::shorten(&text), digest: blake3::hash(text.as_bytes()).to_string() })
}

/// Sorts the keys of each map, and writes `1.0` as `1`, so that equal values have the same text.
fn canonical(value: &Value) -> Value {
    let items = || value.try_iter().into_iter().flatten();
    match value.kind() {
        ValueKind::Seq | ValueKind::Iterable => {
            Value::from(items().map(|item| canonical(&item)).collect::<Vec<_>>())
        }
        ValueKind::Map => {
            let field =
                |key: Value| (key.to_string().into(), canonical(&value.get_item(&key).unwrap_or_default()));
            crate::language::json::object(items().map(field).collect())
        }
        ValueKind::Number => crate::language::number(value).unwrap_or_else(|_| value.clone()),
        _ => value.clone(),
    }
}

/// Returns whether any part of a value is not empty. Returns `None` if a part is undefined, as a misspelled
/// field is.
fn has_content(value: &Value) -> Option<bool> {
    let of_parts =
        |parts: Vec<Value>| parts.iter().try_fold(false, |any, part| Some(has_content(part)? || any));
    match value.kind() {
        ValueKind::Undefined => None,
        ValueKind::Bool => Some(true),
        ValueKind::Number => Some(!f64::try_from(value.clone()).is_ok_and(f64::is_nan)),
        ValueKind::Seq | ValueKind::Iterable => of_parts(value.try_iter().ok()?.collect()),
        ValueKind::Map => {
            of_parts(value.try_iter().ok()?.map(|key| value.get_item(&key).unwrap_or_default()).collect())
        }
        _ => Some(values::text(value).is_ok()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(json: &str) -> Result<Answer, &'static str> {
        answer(&crate::language::json::parse(json.as_bytes()).unwrap())
    }

    #[test]
    fn nothing_is_no_value_but_zero_and_false_are() {
        for nothing in ["null", "\"\"", "\"0x\"", "[]", "{}", "[null, \"\"]", "{\"a\": {\"b\": null}}"] {
            assert!(of(nothing).is_err(), "{nothing}");
        }
        assert!(answer(&Value::from(vec![Value::from(1), Value::UNDEFINED])).is_err());
        assert!(answer(&Value::from(f64::NAN)).is_err());
        assert!(of("0").is_ok() && of("{\"a\": 0, \"b\": null}").is_ok());
        assert_eq!(of("false"), Ok(Answer::Truth(false)));
    }

    #[test]
    fn values_are_compared_whole() {
        let long = |last| of(&format!("\"{}{last}\"", "a".repeat(1_000)));
        assert_ne!(long('b'), long('c'));
        for zeros in [21, 60] {
            let balance = |last| of(&format!("{{\"a\": [-1, 0.5, \"x\", 1{}{last}]}}", "0".repeat(zeros)));
            assert_ne!(balance(1).unwrap(), balance(2).unwrap());
        }
        assert_eq!(of("[1.0, 1e18]"), of("[1, 1000000000000000000]"));
        assert_ne!(of("1.5"), of("1"));
        assert_eq!(of("{\"a\": 1, \"b\": 2}"), of("{\"b\": 2, \"a\": 1}"));
    }
}
