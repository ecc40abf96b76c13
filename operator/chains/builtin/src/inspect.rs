//! Implements the checks `metric`, `query` and `voting` for the built-in chain. Expressions use the language of
//! declared chains, but `rpc(...)` makes a gRPC call whose messages are written as JSON.

use std::sync::{Arc, LazyLock, OnceLock};

use async_trait::async_trait;
use netsplit_chain_api::{ArtifactsError, ClientError, Connector, Inspector, Network};
use netsplit_config::{API_PORT, HTTP_PORT};
use netsplit_declared::{Declared, Rpc};
use netsplit_plan::{TestnetPlan, experiment::Answer};
use netsplit_spec::{API_VERSION, Document};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions};
use serde_json::{Value, json};
use tonic::{
    Status,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::Channel,
};

use crate::{
    client::{NetsplitClient, channel, timed_call},
    keys::validator_key,
    voting,
};

const CALL: &str = "the query";
const SERVICES: [&str; 2] = ["netsplit.node.v1.Node", "netsplit.ledger.v1.Ledger"];
/// The methods that change a node's state. A query may not call them, because it is repeated and must not
/// affect what the run measures.
const WRITING: [&str; 2] = ["SubmitTransactions", "TakeSightings"];

static METHODS: LazyLock<Vec<MethodDescriptor>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(netsplit_proto::FILE_DESCRIPTOR_SET).expect("the build has written it");
    let services = pool.services().filter(|service| SERVICES.contains(&service.full_name()));
    let methods = services.flat_map(|service| service.methods().collect::<Vec<_>>());
    methods.filter(|method| !method.is_server_streaming() && !WRITING.contains(&method.name())).collect()
});

pub(crate) fn inspector(plan: &TestnetPlan, network: &Network) -> Result<Arc<dyn Inspector>, ArtifactsError> {
    // Describe the built-in chain as a user would declare it. Only the ports matter here, because `get` and
    // `metric` call the HTTP port.
    let chain = json!({
        "apiVersion": API_VERSION,
        "kind": "Chain",
        "metadata": { "name": "built-in" },
        "spec": {
            "command": "netsplit-node",
            "ports": { "api": HTTP_PORT },
            "metricsPath": "/metrics",
            "height": "rpc('GetStatus').finalHeight",
            "block": { "id": "rpc('GetBlock', height=height)" },
        },
    });
    let Ok(Some(Document::Chain(declaration))) =
        netsplit_spec::parse(&chain.to_string(), "").map(|mut all| all.pop())
    else {
        unreachable!("the text is one valid Chain");
    };
    let node = |name: &str| Node {
        name: name.to_owned(),
        connector: network(name, API_PORT),
        channel: OnceLock::new(),
    };
    let nodes = Arc::new(Nodes(plan.nodes.iter().map(|planned| node(&planned.name)).collect()));
    let rpc: Arc<dyn Rpc> = nodes.clone();
    let declared = Declared::new(&TestnetPlan { declaration: Some(declaration), ..plan.clone() }, None)?;
    let expressions = declared.inspector_with(network, Some(&rpc));
    Ok(Arc::new(BuiltIn { expressions, nodes, plan: plan.clone() }))
}

struct BuiltIn {
    expressions: Arc<dyn Inspector>,
    nodes: Arc<Nodes>,
    plan: TestnetPlan,
}

#[async_trait]
impl Inspector for BuiltIn {
    fn check(&self, expression: &str) -> Result<(), String> {
        self.expressions.check(expression)
    }

    async fn evaluate(&self, expression: &str, nodes: &[usize]) -> Vec<Answer> {
        self.expressions.evaluate(expression, nodes).await
    }

    /// The chain's only check is `voting`.
    async fn evaluate_check(&self, _: &str, node: usize, peer: usize, height: u64) -> Answer {
        let node = &self.nodes.0[node];
        let address = validator_key(&self.plan, &self.plan.nodes[peer].name).public().to_string();
        match NetsplitClient::on_channel(&node.name, node.channel()).validators().await {
            Ok(validators) => voting::answer(&node.name, &validators, &address, height),
            Err(error) => Answer::Unanswered(error.with_causes()),
        }
    }

    async fn scrape(&self, node: usize, port: Option<&str>) -> Result<String, ClientError> {
        self.expressions.scrape(node, port).await
    }
}

struct Nodes(Vec<Node>);

struct Node {
    name: String,
    connector: Connector,
    /// The channel is created on first use, because that requires a runtime.
    channel: OnceLock<Channel>,
}

impl Node {
    fn channel(&self) -> Channel {
        self.channel.get_or_init(|| channel(Arc::clone(&self.connector))).clone()
    }
}

struct Call {
    method: &'static MethodDescriptor,
    request: DynamicMessage,
}

impl Call {
    fn of(name: &str, params: &Value) -> Result<Self, String> {
        let method = METHODS.iter().find(|method| method.name() == name).ok_or_else(|| {
            let known: Vec<&str> = METHODS.iter().map(MethodDescriptor::name).collect();
            format!("the built-in node has no read-only call `{name}`; use one of {}", known.join(", "))
        })?;
        let input = method.input();
        let request = match params {
            Value::Array(none) if none.is_empty() => Ok(DynamicMessage::new(input.clone())),
            Value::Array(_) => Err("it takes parameters by name".to_owned()),
            named => DynamicMessage::deserialize(input.clone(), named).map_err(|error| error.to_string()),
        };
        let request = request.map_err(|why| {
            let fields: Vec<String> = input.fields().map(|field| field.json_name().to_owned()).collect();
            let fields = if fields.is_empty() { "none".to_owned() } else { fields.join(", ") };
            format!("invalid call of `{name}`: {why}; its parameters: {fields}")
        })?;
        Ok(Self { method, request })
    }
}

#[async_trait]
impl Rpc for Nodes {
    fn check(&self, method: &str, params: &Value) -> Result<(), String> {
        Call::of(method, params).map(drop)
    }

    async fn call(&self, node: usize, method: &str, params: &Value) -> Result<Value, ClientError> {
        let node = &self.0[node];
        let refused = |message: String| ClientError::Refused {
            node: node.name.clone(),
            call: CALL,
            message: message.into(),
        };
        let Call { method, request } = Call::of(method, params).map_err(refused)?;
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let path = path.parse().map_err(|error| refused(format!("{path} is not a valid path: {error}")))?;
        let mut grpc = Grpc::new(node.channel());
        let answer = timed_call(&node.name, CALL, async {
            grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            grpc.unary(tonic::Request::new(request), path, Dynamic(method.output())).await
        });
        // Keep 64-bit integers as numbers, and include the fields that are 0.
        let options = SerializeOptions::new().stringify_64_bit_integers(false).skip_default_fields(false);
        let json = answer.await?.serialize_with_options(serde_json::value::Serializer, &options);
        json.map_err(|error| ClientError::Malformed {
            node: node.name.clone(),
            call: CALL,
            what: error.to_string(),
        })
    }
}

/// A codec that encodes any message, and decodes messages of this type.
#[derive(Clone)]
struct Dynamic(MessageDescriptor);

impl Codec for Dynamic {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(to).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        DynamicMessage::decode(self.0.clone(), from)
            .map(Some)
            .map_err(|error| Status::internal(error.to_string()))
    }
}
