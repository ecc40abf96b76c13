//! The CEL validation rules, with which the API server checks more than the form of each field.

use serde_json::{Value, json};

use super::schema::Rule;
use crate::consensus::Consensus;
use crate::form::Kinds as _;

const SHORT_NAME: Rule =
    ("size(self.metadata.name) <= 40", "metadata.name: at most 40 characters are allowed");

pub(super) const CHAIN: &[Rule] = &[SHORT_NAME];

pub(super) const TESTNET: &[Rule] = &[
    SHORT_NAME,
    (
        "self.spec.nodes.all(g, size(self.metadata.name) + size(g.name) <= 51)",
        "spec.nodes: the names of the testnet and of a group may have at most 51 characters together",
    ),
];

pub(super) const EXPERIMENT: &[Rule] = &[
    SHORT_NAME,
    (
        "!has(oldSelf.status) || !has(oldSelf.status.startedAt) || (self.spec.testnet == oldSelf.spec.testnet \
         && has(self.spec.faults) == has(oldSelf.spec.faults) \
         && (!has(self.spec.faults) || self.spec.faults == oldSelf.spec.faults) \
         && has(self.spec.expect) == has(oldSelf.spec.expect) \
         && (!has(self.spec.expect) || self.spec.expect == oldSelf.spec.expect) \
         && has(self.spec.baseline) == has(oldSelf.spec.baseline) \
         && (!has(self.spec.baseline) || self.spec.baseline == oldSelf.spec.baseline) \
         && has(self.spec.settle) == has(oldSelf.spec.settle) \
         && (!has(self.spec.settle) || self.spec.settle == oldSelf.spec.settle) \
         && has(self.spec.abort) == has(oldSelf.spec.abort) \
         && (!has(self.spec.abort) || self.spec.abort == oldSelf.spec.abort) \
         && (has(self.spec.allowExits) && self.spec.allowExits) == (has(oldSelf.spec.allowExits) && oldSelf.spec.allowExits))",
        "an experiment that has started cannot be changed: make another one, or delete it with its verdict and apply it again",
    ),
];

/// Returns an expression that is true if `spec`, which is `self` or `oldSelf`, has this kind of consensus.
fn has_kind(spec: &str, kind: &str) -> String {
    format!("(has({spec}.consensus) && has({spec}.consensus.{kind}))")
}

/// Returns an expression that is true if `spec` sets `consensus.<kind>.<field>`.
fn has_option(spec: &str, kind: &str, field: &str) -> String {
    format!("({} && has({spec}.consensus.{kind}.{field}))", has_kind(spec, kind))
}

/// Returns an expression that is true if `self` sets the block time within `consensus`.
fn has_nested_block_time() -> String {
    let cases: Vec<_> =
        Consensus::KINDS.iter().map(|kind| has_option("self", kind.word, "blockTime")).collect();
    format!("({})", cases.join(" || "))
}

/// Returns an expression for the block time of `spec`, wherever it is set. Only `dpos` can reach the default.
fn block_time(spec: &str) -> String {
    let nested = Consensus::KINDS.iter().fold("'500ms'".to_owned(), |otherwise, kind| {
        let word = kind.word;
        format!("({} ? {spec}.consensus.{word}.blockTime : {otherwise})", has_option(spec, word, "blockTime"))
    });
    format!("(has({spec}.blockTime) ? {spec}.blockTime : {nested})")
}

/// Returns an expression that is true if the consensus is unchanged. It compares field by field, so that an
/// update may move the block time between `blockTime` and `consensus`.
fn same_consensus() -> String {
    let mut parts = vec![format!("[{}] == [{}]", block_time("self"), block_time("oldSelf"))];
    for kind in Consensus::KINDS {
        let word = kind.word;
        // A spec that has none of the other kinds has `bft`, whether or not it says so.
        if word != "bft" {
            parts.push(format!("{} == {}", has_kind("self", word), has_kind("oldSelf", word)));
        }
        for field in kind.known().into_iter().filter(|field| *field != "blockTime") {
            let (is_set, was_set) = (has_option("self", word, field), has_option("oldSelf", word, field));
            let path = format!("consensus.{word}.{field}");
            parts.push(format!("{is_set} == {was_set} && (!{is_set} || self.{path} == oldSelf.{path})"));
        }
    }
    parts.join(" && ")
}

/// Returns an expression that is true if `value` is unchanged for each group `g` of validators.
fn same_of_validators(value: &str) -> String {
    let values = |spec: &str| {
        let is_mined = has_kind(spec, "pow");
        format!("[{spec}.nodes.map(g, has(g.role) ? g.role == 'validator' : !{is_mined}, {value})]")
    };
    format!("{} == {}", values("self"), values("oldSelf"))
}

/// Returns the rules for a testnet's spec.
///
/// API servers before 1.34 cannot estimate the size of a list that `map` or `filter` has produced, and refuse
/// a rule whose cost depends on that size. The rules therefore filter and map in a single `map` call, and
/// wrap the results in one-item lists to compare them. The total numbers of nodes and validators are left to
/// the reader.
pub(crate) fn testnet() -> Value {
    json!({ "x-kubernetes-validations": [
        {
            "rule": "!has(self.links) || !has(self.faults) || self.faults",
            "message": "spec.links: `faults: off` leaves out the link agents, which shape links: remove one of the two",
        },
        {
            "rule": "self.nodes.exists(g, (!has(g.role) || g.role in ['validator', 'miner']) && (!has(g.count) || g.count > 0))",
            "message": "spec.nodes: no group with `role: validator` has a node: no node would make blocks",
        },
        {
            "rule": format!("has(self.blockTime) || {} || {}", has_nested_block_time(), has_kind("self", "dpos")),
            "message": "spec.blockTime: is missing: write for example `blockTime: 500ms`",
        },
        {
            "rule": format!("!has(self.blockTime) || !{}", has_nested_block_time()),
            "message": "spec.blockTime: conflicts with the `blockTime` in `consensus`: remove one of them",
        },
        {
            "rule": format!(
                "{} && has(self.seed) == has(oldSelf.seed) && (!has(self.seed) || self.seed == oldSelf.seed)",
                same_consensus()
            ),
            "message": "`blockTime`, `consensus` and `seed` cannot be changed, since the chain's genesis depends on them: make another testnet",
        },
        {
            "rule": format!("{} && {}", same_of_validators("g.name"), same_of_validators("has(g.count) ? g.count : 1")),
            "message": "validators cannot be changed, since the chain's genesis names them: make another testnet",
        },
        {
            "rule": same_of_validators("has(g.stake) ? g.stake : 0"),
            "message": "`stake` is fixed at genesis: use `netsplit stake` to change it on the chain",
        },
        {
            "rule": "has(self.ipFamily) == has(oldSelf.ipFamily) && (!has(self.ipFamily) || self.ipFamily == oldSelf.ipFamily)",
            "message": "spec.ipFamily: cannot be changed, since all nodes have addresses of one family: make another testnet",
        },
        {
            "rule": "has(self.storage) == has(oldSelf.storage) && (!has(self.storage) || self.storage == oldSelf.storage)",
            "message": "spec.storage: the volumes of nodes cannot be changed: make another testnet",
        },
        {
            "rule": "has(self.storageClassName) == has(oldSelf.storageClassName) \
                     && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)",
            "message": "storageClassName: the volumes of nodes cannot be changed: make another testnet",
        },
    ] })
}

pub(crate) fn group() -> Value {
    json!({ "x-kubernetes-validations": [{
        "rule": "has(self.storageClassName) == has(oldSelf.storageClassName) \
                 && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)",
        "message": "storageClassName: the volumes of nodes cannot be changed: make another testnet",
    }] })
}

pub(crate) fn experiment() -> Value {
    json!({ "x-kubernetes-validations": [{
        "rule": "(has(self.faults) && size(self.faults) > 0) || (has(self.expect) && size(self.expect) > 0)",
        "message": "spec has neither `faults` nor `expect`: there is nothing to do",
    }] })
}

pub(crate) fn fault() -> Value {
    json!({ "x-kubernetes-validations": [
        {
            "rule": "[has(self.partition), has(self.cut), has(self.link), has(self.kill), has(self.powerOff), has(self.pause), has(self.restart), has(self.leave), has(self.join), has(self.clock), has(self.disk), has(self.upgrade)].filter(given, given).size() == 1",
            "message": "a fault has one of `partition`, `cut`, `link`, `kill`, `powerOff`, `pause`, `restart`, `leave`, `join`, `clock`, `disk` and `upgrade`",
        },
        {
            "rule": "(has(self.at) || has(self.height) || has(self.log) || has(self.after) || has(self.halt) || has(self.before)) && (has(self.__for__) || has(self.upgrade))",
            "message": "a fault needs `at`, `height`, `log`, `after`, `halt` or `before`, and `for` unless it is an `upgrade`",
        },
        {
            "rule": "has(self.upgrade) == has(self.to) && (!has(self.inTurn) || has(self.upgrade))",
            "message": "an `upgrade` needs `to`, and no other fault has `to` or `inTurn`",
        },
        {
            "rule": "!has(self.before) || has(self.kill) || has(self.powerOff)",
            "message": "only a `kill` or a `powerOff` can begin before a disk call: remove `before`",
        },
        {
            "rule": "has(self.clock) == has(self.offset)",
            "message": "`clock` and `offset` go together: write both, or neither",
        },
        {
            "rule": "(has(self.delay) ? 1 : 0) + (has(self.full) ? 1 : 0) + (has(self.errors) ? 1 : 0) == (has(self.disk) ? 1 : 0)",
            "message": "a `disk` has one of `delay`, `full` and `errors`, and no other fault has them",
        },
        {
            "rule": "has(self.every) == has(self.repeat)",
            "message": "`every` and `repeat` go together: write both, or neither",
        },
        {
            "rule": "!has(self.rest) || has(self.partition)",
            "message": "only a `partition` has a `rest`: remove it",
        },
    ] })
}
