//! Evaluates expressions for one running node, and makes their calls.

mod batch;
mod blocks;
mod client;
mod cosmos;
mod endpoints;
mod ethereum;
mod follower;
mod history;
mod http;
mod info;
mod inspect;
#[cfg(test)]
mod load_tests;
mod misbehaviour;
#[cfg(test)]
mod pruning_tests;
mod results;
mod sequenced;
pub(crate) mod values;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use bytes::Bytes;
use minijinja::Value;
use netsplit_chain_api::{ClientError, Complaint, ErrorAnswer, Id, Network, Sender};
use parking_lot::Mutex;
use tokio::time::timeout;

pub use self::inspect::Rpc;
pub(crate) use self::{
    client::Client, inspect::Nodes, misbehaviour::Misbehaviour, results::LoadResults, values::abbreviate,
};
use self::{endpoints::Endpoints, http::Answer};
use crate::{
    Shared,
    language::{Call, Expression, Outcome, Received, Request, size, worker::Data},
    memory::{Exhausted, Reservation},
    variables::Variables,
};

/// The maximum number of calls in one expression.
const MAX_CALLS: usize = 32;
/// The number of copies of a request that exist while it is sent.
const REQUEST_COPIES: usize = 3;
/// The time limit for an expression that only reads. A slower node counts as unobserved, because its final
/// blocks would be seen too late.
const READ_LIMIT: Duration = Duration::from_secs(2);
/// The time limit for finding out whether a node answers at all, which is longer than any run watches a silence.
const PATIENT_LIMIT: Duration = Duration::from_hours(2);
const SEND_LIMIT: Duration = Duration::from_secs(5);
/// The interval at which a load checks whether it can begin.
const START_POLL: Duration = Duration::from_millis(100);
/// Larger answers are parsed on a thread that may block.
const SMALL_ANSWER: usize = 128 << 10;
/// The maximum number of characters that are shown of a request, an answer or a value.
const SHOWN: usize = 300;

/// A callback that is called for each evaluation.
pub type Trace = Arc<dyn Fn(Step) + Send + Sync>;

/// A readable record of one evaluation of an expression.
#[derive(Clone, Debug)]
pub struct Step {
    pub node: String,
    /// The field's path below `spec`, such as `block.id`.
    pub field: &'static str,
    pub exchanges: Vec<Exchange>,
    /// The value, or the reason why there is none.
    pub outcome: Result<String, String>,
}

/// A request and its answer, both shortened.
#[derive(Clone, Debug)]
pub struct Exchange {
    pub request: String,
    pub answer: String,
}

fn shorten(text: &str) -> String {
    let mut shown: String =
        text.trim().chars().take(SHOWN).map(|one| if one.is_control() { ' ' } else { one }).collect();
    if text.trim().chars().nth(SHOWN).is_some() {
        shown.push_str("...");
    }
    shown
}

/// The value of an expression, and the calls that produced it.
pub(crate) struct Evaluated {
    pub value: Value,
    /// Each request, and the start of its answer.
    calls: Vec<(Call, Bytes)>,
    memory: Reservation,
}

impl Evaluated {
    fn exchanges(&self) -> Vec<Exchange> {
        let exchange = |(request, answer): &(Call, Bytes)| Exchange {
            request: shorten(&request.to_string()),
            answer: shorten(&String::from_utf8_lossy(answer)),
        };
        self.calls.iter().map(exchange).collect()
    }
}

/// Why an expression has no value.
enum Failure {
    Unreachable(http::Cause),
    /// The node answered with an error.
    Refused(ErrorAnswer),
    /// The expression cannot use the answers.
    Unusable(String),
}

impl From<Exhausted> for Failure {
    fn from(error: Exhausted) -> Self {
        Self::Unusable(error.to_string())
    }
}

/// The inputs of an evaluation, in addition to the testnet's variables.
#[derive(Clone, Copy)]
pub(crate) struct With<'a> {
    pub own: &'a [(&'static str, Value)],
    /// Variables that replace the testnet's default ones, which have no addresses.
    pub variables: Option<&'a Variables>,
    /// The evaluation that produced `it`, which error messages quote.
    pub source: Option<&'a Evaluated>,
    pub limit: Duration,
}

impl Default for With<'_> {
    fn default() -> Self {
        Self { own: &[], variables: None, source: None, limit: READ_LIMIT }
    }
}

pub(crate) struct Node {
    pub chain: Arc<Shared>,
    pub index: usize,
    endpoints: Endpoints,
    /// A handler that replaces JSON-RPC on the `api` port.
    rpc: Option<Arc<dyn Rpc>>,
    last_sent: Mutex<Option<Id>>,
    reads_results: bool,
    /// Whether `block.batch` has given the same block as `block.get`.
    is_batch_checked: AtomicBool,
}

impl Node {
    pub fn new(chain: Arc<Shared>, index: usize, network: &Network) -> Self {
        let endpoints = Endpoints::new(&chain, index, network);
        Self {
            chain,
            index,
            endpoints,
            rpc: None,
            last_sent: Mutex::default(),
            reads_results: false,
            is_batch_checked: AtomicBool::new(false),
        }
    }

    pub fn with_rpc(self, rpc: Option<Arc<dyn Rpc>>) -> Self {
        Self { rpc, ..self }
    }

    /// Makes streams read `block.results`. Only the load needs them at once, and a node may prune them before
    /// its blocks.
    pub fn with_results(self) -> Self {
        Self { reads_results: true, ..self }
    }

    pub fn name(&self) -> &str {
        &self.chain.plan.nodes[self.index].name
    }

    /// Counts a call of `send` or `produce`, and returns how many the testnet has had before it.
    pub fn next_sequence(&self) -> Value {
        self.chain.sequence.fetch_add(1, Ordering::Relaxed).into()
    }

    /// Evaluates an expression whose value does not matter.
    pub async fn run(&self, expression: &Expression, with: With<'_>) -> Result<Evaluated, ClientError> {
        self.read(expression, with, |_| Ok(())).await.map(|((), evaluated)| evaluated)
    }

    /// See [`ChainClient::answers`](netsplit_chain_api::ChainClient::answers).
    pub(super) async fn answers(&self) -> bool {
        let with = With { limit: PATIENT_LIMIT, ..With::default() };
        let read = self.read(&self.chain.expressions.height, with, |_| Ok(())).await;
        !matches!(read, Err(ClientError::Unreachable { .. }))
    }

    /// Evaluates an expression and converts its value. If the value is unusable, the error of `convert` says
    /// what was expected.
    pub async fn read<T>(
        &self,
        expression: &Expression,
        with: With<'_>,
        convert: fn(&Value) -> Result<T, &'static str>,
    ) -> Result<(T, Evaluated), ClientError> {
        let mut evaluated =
            Evaluated { value: Value::UNDEFINED, calls: Vec::new(), memory: self.chain.memory.reserve() };
        let ended = timeout(with.limit, self.evaluate(expression, with, &mut evaluated)).await;
        let late = |_| Err(Failure::Unreachable(format!("no answer within {:?}", with.limit).into()));
        let converted = ended.unwrap_or_else(late).and_then(|()| {
            let value = &evaluated.value;
            convert(value).map_err(|wanted| {
                Failure::Unusable(format!("it gives {}, not {wanted}", values::shown(value)))
            })
        });
        let converted = converted.map_err(|failure| self.error(expression, failure, &evaluated, with.source));
        if let Err(error @ ClientError::Unusable { call: "send" | "block.transactions", .. }) = &converted {
            *self.chain.load_complaint.lock() = Some(Complaint::of(error));
        }
        if let Some(trace) = &self.chain.trace {
            trace(Step {
                node: self.name().to_owned(),
                field: expression.field,
                exchanges: evaluated.exchanges(),
                outcome: converted
                    .as_ref()
                    .map(|_| values::shown(&evaluated.value))
                    .map_err(ClientError::with_causes),
            });
        }
        Ok((converted?, evaluated))
    }

    fn error(
        &self,
        expression: &Expression,
        failure: Failure,
        own: &Evaluated,
        source: Option<&Evaluated>,
    ) -> ClientError {
        let node = self.name().to_owned();
        let call = expression.field;
        // Some REST APIs refuse a transaction with status 200, so that `send` merely finds no id.
        if let (Failure::Unusable(_), "send") = (&failure, call)
            && let Some(message) = own.calls.last().and_then(|(request, body)| refusal_in(request, body))
        {
            return ClientError::Refused { node, call, message };
        }
        match failure {
            Failure::Unreachable(source) => ClientError::Unreachable { node, call, source },
            Failure::Refused(message) => ClientError::Refused { node, call, message },
            Failure::Unusable(why) => {
                let last = own.exchanges().pop().or_else(|| source?.exchanges().pop());
                let answer =
                    last.map(|last| format!("; `{}` was answered with `{}`", last.request, last.answer));
                let what = format!("`{}`: {why}{}", shorten(&expression.text), answer.unwrap_or_default());
                ClientError::Unusable { node, call, what }
            }
        }
    }

    async fn evaluate(
        &self,
        expression: &Expression,
        with: With<'_>,
        evaluated: &mut Evaluated,
    ) -> Result<(), Failure> {
        let scope = with.variables.unwrap_or(&self.chain.variables).scope(Some(self.index), with.own);
        let mut received = Received::default();
        for _ in 0..=MAX_CALLS {
            received.bytes = evaluated.memory.bytes() + with.source.map_or(0, |source| source.memory.bytes());
            let call = match self.chain.evaluator.evaluate(expression, &scope, &received).await {
                Outcome::Wants(call) => call,
                Outcome::Failed(why) => return Err(Failure::Unusable(why)),
                Outcome::Value(value, bytes) => {
                    evaluated.value = value.0;
                    return Ok(evaluated.memory.grow(bytes)?);
                }
            };
            evaluated.memory.grow(REQUEST_COPIES * call.request.size())?;
            let answer = self.send_request(&call).await?;
            let start = Bytes::copy_from_slice(&answer.body[..answer.body.len().min(4 * SHOWN + 4)]);
            evaluated.calls.push((call.clone(), start));
            let mut memory = self.chain.memory.reserve();
            if is_json(&answer.body) {
                memory.grow(size::when_parsed(&answer.body))?;
            } else if !matches!(call.request, Request::Metric { .. }) {
                memory.grow(answer.body.len())?;
            }
            let is_small = answer.body.len() <= SMALL_ANSWER;
            // The parser keeps the reservation, because a timeout does not stop its thread.
            let parse = move || (interpret(&call, &answer), memory);
            let (value, memory) = if is_small {
                parse()
            } else {
                tokio::task::spawn_blocking(parse)
                    .await
                    .map_err(|error| Failure::Unreachable(error.into()))?
            };
            evaluated.memory.merge(memory);
            received.answers.push(Data(value?));
        }
        Err(Failure::Unusable(format!("it makes more than {MAX_CALLS} calls")))
    }
}

/// Describes the field `error` of an answer, unless it is missing or empty.
fn refusal_in(call: &Call, body: &[u8]) -> Option<ErrorAnswer> {
    let error = crate::language::json::parse(body).ok()?.get_attr("error").ok().filter(Value::is_true)?;
    let answer = format!("the error {}", shorten(&error.to_string()));
    Some(ErrorAnswer { request: Some(shorten(&call.to_string())), answer })
}

fn is_json(body: &[u8]) -> bool {
    matches!(body.trim_ascii_start().first(), Some(b'[' | b'{'))
}

/// Converts an answer to the value that the expression receives. JSON is parsed, and anything else becomes a
/// string.
fn interpret(call: &Call, Answer { status, body }: &Answer) -> Result<Value, Failure> {
    let text = || String::from_utf8_lossy(body);
    let refused = |why: &str| {
        Failure::Refused(ErrorAnswer { request: Some(shorten(&call.to_string())), answer: shorten(why) })
    };
    let request = &call.request;
    let json = crate::language::json::parse(body).ok();
    let field = |name| json.as_ref()?.get_attr(name).ok().filter(|value| !value.is_undefined());
    // Some servers send a JSON-RPC error with status 200, and others with status 500.
    if let (Request::Rpc { .. }, Some(error)) = (request, field("error").filter(|error| !error.is_none())) {
        return Err(refused(&format!("the error {error}")));
    }
    let is_absent = matches!(request, Request::Exists { .. }) && *status == hyper::StatusCode::NOT_FOUND;
    if !status.is_success() && !is_absent {
        return Err(refused(&format!("status {status} {}", text())));
    }
    match request {
        // A Go server that drops a request while it shuts down sends status 200, as btcd does.
        Request::Rpc { .. } if body.is_empty() => {
            Err(Failure::Unreachable("the answer is empty, where JSON-RPC was expected".into()))
        }
        Request::Rpc { .. } => {
            field("result").ok_or_else(|| Failure::Unusable("the answer is not JSON-RPC".to_owned()))
        }
        Request::Metric { name } => {
            let series: netsplit_spec::Series = name.parse().map_err(Failure::Unusable)?;
            let value = match series.values(&text()).as_slice() {
                [] => None,
                [one] => Some(one.value).filter(|value| !value.is_nan()),
                [one, ..] => {
                    let why =
                        format!("the node has several series `{name}`: name one, such as `{}`", one.series);
                    return Err(Failure::Unusable(why));
                }
            };
            value
                .map(Value::from)
                .ok_or_else(|| Failure::Unusable(format!("the node has no series `{name}`")))
        }
        Request::Exists { .. } => Ok((!is_absent).into()),
        Request::Get { .. } | Request::Write { .. } => Ok(json.unwrap_or_else(|| text().trim().into())),
    }
}

/// Returns a number that no earlier call has returned, not even in another process. It is the current time in
/// microseconds, or the next unused number.
pub(crate) fn unique() -> Value {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
    LAST.fetch_max(now, Ordering::Relaxed);
    (LAST.fetch_add(1, Ordering::Relaxed) + 1).into()
}

#[async_trait]
impl Sender for Node {
    fn node_name(&self) -> &str {
        self.name()
    }

    async fn until_prepared(&self) {
        loop {
            let prepared = *self.chain.prepared_height.lock();
            match prepared {
                Some(0) => return,
                // A node that does not answer is not awaited, so that the load reports its errors.
                Some(height) if !self.heights().await.is_ok_and(|heights| heights.newest < height) => return,
                _ => tokio::time::sleep(START_POLL).await,
            }
        }
    }

    fn is_answer_final(&self) -> bool {
        self.chain.declaration.send_is_final
    }

    async fn send(&self, account: usize) -> Result<Id, ClientError> {
        let expression = self.chain.expressions.send.as_ref().expect("a chain without `send` has no senders");
        let own = [("unique", unique()), ("sequence", self.next_sequence()), ("account", account.into())];
        let (id, _) = self
            .read(expression, With { own: &own, limit: SEND_LIMIT, ..With::default() }, values::id)
            .await?;
        if self.last_sent.lock().replace(id) == Some(id) {
            let error = self
                .inconsistent("send", "two transactions have the same id, but ids must be unique".to_owned());
            *self.chain.unusable.lock() = Some(Complaint::of(&error));
            return Err(error);
        }
        Ok(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_answer_to_an_rpc_counts_as_no_answer() {
        let request = Request::Rpc { method: "mine".to_owned(), params: serde_json::json!([]) };
        let call = Call { port: None, request };
        let status = hyper::StatusCode::OK;
        let of = |body: &'static str| interpret(&call, &Answer { status, body: body.into() });
        assert!(matches!(of(""), Err(Failure::Unreachable(_))));
        assert!(matches!(of("{}"), Err(Failure::Unusable(_))));
    }

    #[test]
    fn only_status_404_says_that_a_path_does_not_exist() {
        let call = Call { port: None, request: Request::Exists { path: "/a".to_owned() } };
        let of = |status: u16| {
            let answer = Answer { status: status.try_into().unwrap(), body: "{}".into() };
            interpret(&call, &answer).ok().map(|value| value.is_true())
        };
        assert_eq!([200, 404, 400, 503].map(of), [Some(true), Some(false), None, None]);
    }

    #[test]
    fn only_an_error_that_is_not_empty_is_a_refusal() {
        let call = Call { port: None, request: Request::Get { path: "/send".to_owned() } };
        let of = |body: &str| refusal_in(&call, body.as_bytes());
        assert_eq!(
            of(r#"{"error": "full"}"#).unwrap().to_string(),
            "`GET /send` was answered with the error full"
        );
        for body in [r#"{"error": null}"#, r#"{"error": ""}"#, r#"{"error": 0}"#, "{}", "error"] {
            assert_eq!(of(body), None, "{body}");
        }
    }
}
