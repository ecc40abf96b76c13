//! Checks that the Chains of a testnet's groups do not contradict the Testnet's Chain.

use serde_json::{Value, json};

use crate::declaration::FinalityRule;
use crate::report::Report;
use crate::{Declaration, Testnet, genesis};

/// The fields that a group's Chain must omit or repeat. [`Testnet::completed`] fills them in.
const DECIDED: [&str; 7] = ["quorum", "staked", "finalityBlocks", "start", "setup", "prepare", "transfers"];
/// The fields that all Chains or none must have, because a verdict would otherwise depend on which node it reads.
const UNIFORM: [&str; 3] = ["votingPower", "block.results", "block.misbehaviour"];

pub(super) fn check(report: &mut Report, testnet: &Testnet) {
    let mut checked = Vec::from_iter(testnet.declared());
    for (n, group) in testnet.nodes.iter().enumerate() {
        let Some(named) = group.chain.as_ref().filter(|_| report.was_read("spec.chain")) else { continue };
        let path = format!("spec.nodes[{n}].chain");
        if named.is_declared() != testnet.chain.is_declared() {
            let message =
                "the built-in chain cannot run beside a Chain: name a Chain both here and in `spec.chain`";
            report.problem(&path, message);
            return;
        }
        let Some((first, own)) = testnet.declared().zip(testnet.declaration_of(group)) else { continue };
        let name = &own.name;
        if checked.iter().any(|earlier| earlier.name == *name) {
            continue;
        }
        let mut problems = contradictions(testnet, &first, &own);
        for other in &checked {
            for (key, kind) in &own.keys {
                if other.keys.get(key).is_some_and(|theirs| theirs != kind) {
                    problems
                        .push(format!("`keys.{key}` is of another kind in `{}`: rename one key", other.name));
                }
            }
        }
        if !problems.is_empty() {
            let problems = problems.join("; ");
            report.problem(
                &path,
                format!("`{name}` contradicts the Testnet's Chain `{}`: {problems}", first.name),
            );
        }
        checked.push(own);
    }
    let mut running = testnet.nodes.iter().filter(|group| group.count > 0).peekable();
    if running.peek().is_some() && running.all(|group| testnet.own_chain(group).is_some()) {
        report.problem("spec.chain", "no node runs this Chain: name the Chain of one of the groups");
    }
}

fn contradictions(testnet: &Testnet, first: &Declaration, own: &Declaration) -> Vec<String> {
    // A folder that is not UTF-8 cannot be written as JSON.
    let [theirs, ours] = [first, own].map(|chain| json!(Declaration { folder: None, ..chain.clone() }));
    let [their_values, mut differing] = [first, own]
        .map(|chain| testnet.leading_group(&chain.name).map_or_default(|group| testnet.parameters_of(group)));
    differing.retain(|name, value| their_values.get(name) != Some(&*value));
    let name = &own.name;
    let mut problems = Vec::new();
    // Each implementation reports its final height through its own API.
    let are_reported = [first, own].iter().all(|chain| matches!(chain.finality, FinalityRule::Told(_)));
    if first.finality != own.finality && !are_reported {
        problems.push(format!("`finality` differs: write `finality: {}` in `{name}`", theirs["finality"]));
    }
    for field in DECIDED.into_iter().filter(|field| !ours[field].is_null()) {
        if theirs[field].is_null() {
            problems.push(format!(
                "only `{name}` has `{field}`: remove it, or make `{name}` the Testnet's Chain"
            ));
        } else if theirs[field] != ours[field] {
            problems.push(format!("`{field}` differs: remove it from `{name}`"));
        } else if let Some(parameter) = differing.keys().find(|it| genesis::reads(&ours[field], it)) {
            problems.push(format!(
                "`{field}` uses the parameter `{parameter}`, which differs: give both one value"
            ));
        }
    }
    for field in UNIFORM {
        let has = |chain: &Value| !field.split('.').fold(chain, |value, key| &value[key]).is_null();
        if has(&theirs) != has(&ours) {
            problems.push(format!("only one of them has `{field}`: add it to the other"));
        }
    }
    if first.transfers.is_some() && own.send.is_some() {
        problems.push(format!("`transfers` makes the load for all nodes: remove `send` from `{name}`"));
    }
    problems
}
