//! The functions with which an expression calls its node.
//!
//! MiniJinja cannot await. A call whose answer is not known yet therefore aborts the evaluation. The caller
//! then fetches the answer and evaluates the expression again. This needs no extra thread, and can be
//! cancelled at any time.

use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};
use hyper::Method;
use minijinja::{
    Environment, Error, ErrorKind, State, Value,
    value::{Kwargs, Object, Rest, ValueKind, ValueOrKwargs},
};
use parking_lot::Mutex;
use serde_json::{Map, Value as Json};

/// The name of the variable that contains the [`Answers`]. No user variable can have this name.
const ANSWERS: &str = "the answers";

/// The functions that send a request to the node.
pub(super) const CALLS: [&str; 7] = ["rpc", "rpcAt", "get", "exists", "post", "put", "metric"];

pub(super) const MIXED_PARAMETERS: &str = "JSON-RPC takes parameters by position or by name, not both";

/// A request, and the port to which it goes.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Call {
    /// A name from `ports.named`, or `None` for the API or metrics port.
    pub port: Option<String>,
    pub request: Request,
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(port) = &self.port {
            write!(f, "{port}: ")?;
        }
        write!(f, "{}", self.request)
    }
}

/// A request from an expression to its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Rpc { method: String, params: Json },
    Get { path: String },
    Exists { path: String },
    Write { method: Method, path: String, body: Json },
    Metric { name: String },
}

impl std::fmt::Display for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Rpc { method, params } => write!(f, "rpc {method} {params}"),
            Self::Get { path } | Self::Exists { path } => write!(f, "GET {path}"),
            Self::Write { method, path, body } => write!(f, "{method} {path} {body}"),
            Self::Metric { name } => write!(f, "metric {name}"),
        }
    }
}

impl Request {
    /// Estimates the memory that the request takes.
    pub fn size(&self) -> usize {
        match self {
            Self::Rpc { method: text, params: json } | Self::Write { path: text, body: json, .. } => {
                text.len() + super::size::of_json(json)
            }
            Self::Get { path: text } | Self::Exists { path: text } | Self::Metric { name: text } => {
                text.len()
            }
        }
    }
}

/// The answers that one expression has received so far, in the order of its calls. One evaluation consumes
/// them.
#[derive(Debug)]
pub(super) struct Answers(Mutex<Replay>);

#[derive(Debug)]
struct Replay {
    known: std::vec::IntoIter<Value>,
    wanted: Option<Call>,
}

impl Object for Answers {}

impl Answers {
    pub fn new(known: Vec<Value>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Replay { known: known.into_iter(), wanted: None })))
    }

    /// Returns the variable that must be added to the scope of the evaluation.
    pub fn variable(self: &Arc<Self>) -> (&'static str, Value) {
        (ANSWERS, Value::from_dyn_object(Arc::clone(self)))
    }

    /// Returns the request at which the evaluation was aborted, if it was.
    pub fn wanted(&self) -> Option<Call> {
        self.0.lock().wanted.take()
    }
}

fn refused(why: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidOperation, why.into())
}

fn call(
    state: &State<'_, '_>,
    port: Option<String>,
    request: impl FnOnce() -> Result<Request, Error>,
) -> Result<Value, Error> {
    let answers = state.lookup(ANSWERS).and_then(|answers| answers.downcast_object::<Answers>());
    let answers = answers.ok_or_else(|| refused("cannot call a node here, because no node runs yet"))?;
    let mut replay = answers.0.lock();
    if let Some(known) = replay.known.next() {
        return Ok(known);
    }
    let request = request()?;
    if request.size() > super::MAX_CREATED {
        return Err(refused(super::too_large("the request")));
    }
    replay.wanted = Some(Call { port, request });
    Err(refused("it waits for an answer"))
}

/// Converts a value to JSON. Refuses undefined values, which would be sent as `null`.
fn json(value: &Value) -> Result<Json, Error> {
    if super::size::expanded(value, super::MAX_CREATED).is_none() {
        return Err(refused(super::too_large("an argument of the call")));
    }
    convert(value)
}

fn convert(value: &Value) -> Result<Json, Error> {
    match value.kind() {
        ValueKind::Undefined => {
            Err(Error::new(ErrorKind::UndefinedError, "an argument of the call has no value"))
        }
        ValueKind::Seq | ValueKind::Iterable => value.try_iter()?.map(|item| convert(&item)).collect(),
        ValueKind::Map => {
            let field = |key: Value| Ok((key.to_string(), convert(&value.get_item(&key)?)?));
            value.try_iter()?.map(field).collect::<Result<Map<_, _>, Error>>().map(Json::Object)
        }
        _ => serde_json::to_value(value).map_err(|error| refused(error.to_string())),
    }
}

fn path(path: &str) -> Result<String, Error> {
    if path.starts_with('/') {
        return Ok(path.to_owned());
    }
    Err(refused(format!("`{path}` is not a path: a call can reach only the node itself, so begin with `/`")))
}

/// Converts the arguments of `rpc` to JSON-RPC parameters, which are either all positional or all named.
fn params(arguments: Vec<Value>) -> Result<Json, Error> {
    match arguments.as_slice() {
        [named] if named.is_kwargs() => {
            let named = Kwargs::try_from(named.clone())?;
            let field = |name: &str| Ok((name.to_owned(), json(&named.peek::<Value>(name)?)?));
            named.args().map(field).collect::<Result<Map<_, _>, Error>>().map(Json::Object)
        }
        all if all.iter().any(Value::is_kwargs) => Err(refused(MIXED_PARAMETERS)),
        _ => json(&arguments.into()),
    }
}

fn port(keywords: &Kwargs) -> Result<Option<String>, Error> {
    let port = keywords.get("port")?;
    keywords.assert_all_used()?;
    Ok(port)
}

fn rpc(
    state: &State<'_, '_>,
    port: Option<String>,
    method: String,
    rest: Rest<ValueOrKwargs>,
) -> Result<Value, Error> {
    call(state, port, || Ok(Request::Rpc { method, params: params(rest.into_values())? }))
}

pub(super) fn add_to(environment: &mut Environment<'static>) {
    environment.add_function("rpc", |state: &State<'_, '_>, method: String, rest: Rest<ValueOrKwargs>| {
        rpc(state, None, method, rest)
    });
    // `rpc` cannot take `port=`, because its keywords are the parameters of the method.
    environment.add_function(
        "rpcAt",
        |state: &State<'_, '_>, port: String, method: String, rest: Rest<ValueOrKwargs>| {
            rpc(state, Some(port), method, rest)
        },
    );
    environment.add_function("get", |state: &State<'_, '_>, to: &str, keywords: Kwargs| {
        call(state, port(&keywords)?, || Ok(Request::Get { path: path(to)? }))
    });
    environment.add_function("exists", |state: &State<'_, '_>, to: &str, keywords: Kwargs| {
        call(state, port(&keywords)?, || Ok(Request::Exists { path: path(to)? }))
    });
    for (name, method) in [("post", Method::POST), ("put", Method::PUT)] {
        environment.add_function(
            name,
            move |state: &State<'_, '_>, to: &str, body: Option<Value>, keywords: Kwargs| {
                let body = || body.as_ref().map_or_else(|| Ok(Json::Object(Map::new())), json);
                call(state, port(&keywords)?, || {
                    Ok(Request::Write { method: method.clone(), path: path(to)?, body: body()? })
                })
            },
        );
    }
    environment.add_function("metric", |state: &State<'_, '_>, name: String, keywords: Kwargs| {
        call(state, port(&keywords)?, || Ok(Request::Metric { name }))
    });
}

#[cfg(test)]
mod tests {
    use crate::{
        language::{Expression, Outcome},
        variables::Scope,
    };

    #[test]
    fn each_call_can_choose_a_port() {
        for (text, wanted) in [
            ("get('/a', port='b')", "b: GET /a"),
            ("exists('/a', port='b')", "b: GET /a"),
            ("post('/a', port='b')", "b: POST /a {}"),
            ("put('/a', {'port': 1}, port='b')", r#"b: PUT /a {"port":1}"#),
            ("post('/a', dict(port='b'))", r#"POST /a {"port":"b"}"#),
            ("metric('a', port='b')", "b: metric a"),
            ("rpcAt('b', 'a', 1)", "b: rpc a [1]"),
            ("rpcAt('b', 'a', port=1)", r#"b: rpc a {"port":1}"#),
            ("rpc('a', port=1)", r#"rpc a {"port":1}"#),
        ] {
            let expression = Expression::of_query(text).unwrap();
            expression.validate().unwrap();
            let outcome = expression.begin(&Scope::default());
            assert!(
                matches!(&outcome, Outcome::Wants(call) if call.to_string() == wanted),
                "{text}: {outcome:?}"
            );
        }
    }
}
