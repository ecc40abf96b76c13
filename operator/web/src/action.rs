//! Converts a click on the page into an action, and into the equivalent command and experiment fault. This
//! module does no I/O.

use netsplit_engine::faults::Shape;
use netsplit_spec::{Links, Testnet, node_names};
use serde::{Deserialize, Serialize};

use crate::host::{Action, TestnetId};

#[derive(Debug, Deserialize)]
#[serde(tag = "action", rename_all = "camelCase", deny_unknown_fields)]
pub(crate) enum Click {
    Split { sides: Vec<Vec<String>> },
    Cut { from: Vec<String>, to: Vec<String> },
    Link { from: Vec<String>, to: Vec<String>, links: Links },
    Pause { nodes: Vec<String> },
    Kill { nodes: Vec<String> },
    PowerOff { nodes: Vec<String> },
    Restart { node: String },
    Heal,
}

impl Click {
    /// Validates the click against the testnet, and returns its action. The error is a message for the user.
    pub fn action(self, testnet: &Testnet) -> Result<Action, String> {
        let shape = match self {
            Self::Split { sides } => Shape::partition(testnet, &sides)?,
            Self::Cut { from, to } => Shape::cut(testnet, &from, &to, false)?,
            Self::Link { from, to, links } => Shape::cut(testnet, &from, &to, false)?.changed(links)?,
            Self::Pause { nodes } => Shape::pause(testnet, &nodes)?,
            Self::Kill { nodes } => Shape::kill(testnet, &nodes)?,
            Self::PowerOff { nodes } => Shape::power_off(testnet, &nodes, false)?,
            Self::Restart { node } if node_names(testnet).contains(&node) => {
                testnet.allows_fault(&netsplit_spec::FaultKind::Restart { restart: vec![node.clone()] })?;
                return Ok(Action::Restart(node));
            }
            Self::Restart { node } => return Err(format!("no node is called `{node}`")),
            Self::Heal => return Ok(Action::Heal),
        };
        shape.names_every_node(testnet)?;
        testnet.allows_fault(&shape.kind())?;
        Ok(Action::Fault(shape))
    }
}

/// The command and the YAML that repeat an action without the page.
#[derive(Debug, Serialize)]
pub(crate) struct Recipe {
    command: String,
    /// An entry for an experiment's `faults`, or `None` for a heal.
    yaml: Option<String>,
}

impl Recipe {
    pub fn of(testnet: &TestnetId, action: &Action) -> Self {
        let (words, fault) = match action {
            Action::Fault(shape) => {
                let (arguments, fault) = arguments_and_field(shape);
                (format!("{} {arguments}", shape.verb()), Some(("20s", fault)))
            }
            // Without `--kill` the command replaces the pod, which needs a volume for the node's data.
            Action::Restart(node) if testnet.namespace.is_some() => {
                (format!("restart {node} --kill"), Some(("1s", format!("kill: [{node}]"))))
            }
            Action::Restart(node) => (format!("restart {node}"), Some(("5s", format!("restart: [{node}]")))),
            Action::Heal => ("heal".to_owned(), None),
        };
        let place = testnet.namespace.as_ref().map(|name| format!(" --on kubernetes --namespace {name}"));
        Self {
            command: format!("netsplit {words} -t {}{}", testnet.name, place.unwrap_or_default()),
            yaml: fault.map(|(lasts, fault)| format!("- {{at: 10s, for: {lasts}, {fault}}}")),
        }
    }
}

/// Returns a fault's command-line arguments, and its field in an experiment. The page never creates one-way
/// faults.
fn arguments_and_field(shape: &Shape) -> (String, String) {
    let list = |nodes: &Vec<String>| format!("[{}]", nodes.join(", "));
    let sides: Vec<String> = shape.sides().0.iter().map(|side| side.join(",")).collect();
    let sides = sides.join(" ");
    match shape {
        Shape::Partition(all) => (sides, format!("partition: {}", list(&all.iter().map(list).collect()))),
        Shape::Cut { from, to, .. } => (sides, format!("cut: {{from: {}, to: {}}}", list(from), list(to))),
        Shape::Link { from, to, links, .. } => {
            let both = |(name, value)| (format!(" --{name} {value}"), format!(", {name}: {value}"));
            let (options, fields): (String, String) = links.fields().map(both).unzip();
            (sides + &options, format!("link: {{from: {}, to: {}{fields}}}", list(from), list(to)))
        }
        Shape::Pause(nodes) | Shape::Kill(nodes) => (sides, format!("{}: {}", shape.verb(), list(nodes))),
        Shape::PowerOff { nodes, torn: false } => (sides, format!("powerOff: {}", list(nodes))),
        Shape::PowerOff { nodes, torn: true } => {
            (sides + " --torn", format!("powerOff: {}, torn: true", list(nodes)))
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_spec::{Document, parse};
    use serde_json::{Value, json};

    use super::*;

    const TESTNET: &str = include_str!("../../../examples/quickstart.yaml");

    fn action(click: Value) -> Result<Action, String> {
        let Document::Testnet(testnet) = parse(TESTNET, "t").unwrap().remove(0) else { panic!("a testnet") };
        serde_json::from_value::<Click>(click).map_err(|error| error.to_string())?.action(&testnet)
    }

    #[test]
    fn the_yaml_of_a_click_is_the_same_fault_in_a_valid_experiment() {
        let (a, b) = (["full-0"], ["full-1"]);
        for (click, words) in [
            (json!({"action": "cut", "from": a, "to": b}), "cut full-0 full-1"),
            (
                json!({"action": "link", "from": a, "to": b, "links": {"latency": "80ms", "loss": "2%"}}),
                "link full-0 full-1 --latency 80ms --loss 2%",
            ),
            (
                json!({"action": "split", "sides": [["full"], ["validator"]]}),
                "split full-0,full-1 validator-0,validator-1,validator-2,validator-3",
            ),
            (json!({"action": "pause", "nodes": ["full"]}), "pause full-0,full-1"),
            (json!({"action": "kill", "nodes": a}), "kill full-0"),
            (json!({"action": "restart", "node": "full-0"}), "restart full-0"),
        ] {
            let action = action(click).unwrap();
            let recipe = Recipe::of(&TestnetId { namespace: None, name: "quickstart".to_owned() }, &action);
            assert_eq!(recipe.command, format!("netsplit {words} -t quickstart"));
            let text = format!(
                "{TESTNET}---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: e}}\nspec:\n  \
                 testnet: quickstart\n  faults:\n  {}\n",
                recipe.yaml.unwrap()
            );
            let Document::Experiment(read) = parse(&text, "e").unwrap().remove(1) else { panic!("{text}") };
            if let Action::Fault(shape) = action {
                assert_eq!(read.faults[0].kind, shape.kind());
            }
        }
    }

    #[test]
    fn a_wrong_click_is_refused_with_its_reason() {
        let link = |links| json!({"action": "link", "from": ["full-0"], "to": ["full-1"], "links": links});
        for (click, why) in [
            (link(json!({})), "nothing would change"),
            (link(json!({"latency": "soon"})), "soon"),
            (json!({"action": "split", "sides": [["full-0"], ["full-1"]]}), "must name every node"),
            (json!({"action": "kill", "nodes": []}), "at least one node"),
            (json!({"action": "powerOff", "nodes": ["full-0"]}), "spec.interpose.disk"),
            (json!({"action": "restart", "node": "full"}), "no node is called"),
        ] {
            let refused = action(click).unwrap_err();
            assert!(refused.contains(why), "{refused}");
        }
    }
}
