//! Reads the evidence of misbehaviour in a block, and finds the nodes that it accuses.

use std::collections::{BTreeMap, HashMap};

use netsplit_chain_api::{ArtifactsError, ClientError};
use netsplit_plan::{TestnetPlan, experiment::Accusation};
use netsplit_spec::Declaration;

use super::{Node, With, shorten, values};
use crate::{
    language::{Expression, Templates},
    variables::Variables,
};

pub(super) const EVIDENCE: &str = "block.misbehaviour.evidence";
/// The number of items that are evaluated in one block. A single item already keeps a run from passing.
const MAX_ITEMS: usize = 256;
const MAX_VALIDATORS: usize = 100_000;

/// The compiled form of `block.misbehaviour`.
pub(crate) struct Misbehaviour {
    pub(super) evidence: Expression,
    accused: Expression,
    kind: Option<Expression>,
    /// The index of the node that runs each validator, by the validator's ID.
    nodes: HashMap<String, usize>,
}

impl Misbehaviour {
    pub fn of(
        chain: &Declaration,
        plan: &TestnetPlan,
        variables: &Variables,
    ) -> Result<Option<Self>, ArtifactsError> {
        let Some(fields) = &chain.block.misbehaviour else { return Ok(None) };
        // A healthy chain never evaluates `accused` and `kind`, so a wrong name in them must be found here.
        let compile = |field, text: &str, own: &[&str]| {
            let expression = Expression::new(chain, field, text, own)?;
            expression.validate().map_err(|problem| expression.error(problem))?;
            Ok::<_, ArtifactsError>(expression)
        };
        let of_block: &[&str] = if chain.block.get.is_some() { &["it", "height"] } else { &["height"] };
        let of_item = [of_block, &["item"]].concat();
        let ids = fields.validator_ids.as_deref().unwrap_or("node.name");
        let ids = compile("block.misbehaviour.validatorIds", ids, &[])?;
        let kind = fields.kind.as_deref().map(|kind| compile("block.misbehaviour.kind", kind, &of_item));
        Ok(Some(Self {
            evidence: compile(EVIDENCE, &fields.evidence, of_block)?,
            accused: compile("block.misbehaviour.accused", &fields.accused, &of_item)?,
            kind: kind.transpose()?,
            nodes: nodes_by_validator(&ids, &Templates::validating(chain), plan, variables)?,
        }))
    }

    /// Returns the first accusation of each node in the block that `with` describes.
    pub async fn read(
        &self,
        node: &Node,
        height: u64,
        with: With<'_>,
    ) -> Result<Vec<Accusation>, ClientError> {
        let (items, evidence) = node.read(&self.evidence, with, values::items).await?;
        let source = if evidence.calls.is_empty() { with.source } else { Some(&evidence) };
        let mut found = BTreeMap::new();
        for item in items.into_iter().take(MAX_ITEMS) {
            let mut own = with.own.to_vec();
            own.push(("item", item));
            let with = With { own: &own, source, ..With::default() };
            let (accused, _) = node.read(&self.accused, with, values::validators).await?;
            let kind = match &self.kind {
                Some(kind) => shorten(&node.read(kind, with, values::text).await?.0),
                None => "misbehaviour".to_owned(),
            };
            let unnamed = accused.is_empty().then_some(None);
            for validator in accused.iter().map(Some).chain(unnamed) {
                let index = validator.and_then(|id| self.nodes.get(id)).copied();
                found.entry(index).or_insert_with(|| Accusation {
                    height,
                    validator: validator.map(|id| shorten(id)),
                    node: index.map(|index| node.chain.plan.nodes[index].name.clone()),
                    kind: kind.clone(),
                });
            }
        }
        Ok(found.into_values().collect())
    }
}

fn nodes_by_validator(
    ids: &Expression,
    templates: &Templates<'_>,
    plan: &TestnetPlan,
    variables: &Variables,
) -> Result<HashMap<String, usize>, ArtifactsError> {
    let mut nodes = HashMap::new();
    for node in &plan.nodes {
        let name = &node.name;
        let value = templates.value(ids, &variables.scope(Some(node.index), &[]))?;
        let own = values::validators(&value).map_err(|wanted| {
            ids.error(format!("gives {} for {name}, not {wanted}", values::shown(&value)))
        })?;
        if nodes.len() + own.len() > MAX_VALIDATORS {
            let advice = "give the testnet fewer validators, less stake, or fewer keys for each";
            return Err(ids.error(format!("gives more than {MAX_VALIDATORS} IDs: {advice}")));
        }
        for id in own {
            if let Some(other) = nodes.insert(id.clone(), node.index).filter(|other| *other != node.index) {
                let other = &plan.nodes[other].name;
                return Err(
                    ids.error(format!("gives `{id}` for both {other} and {name}: derive it from `node`"))
                );
            }
        }
    }
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use netsplit_chain_api::BlocksQuery;
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::node::{
        blocks::BARE,
        load_tests::{SPEC, chain, node},
    };

    const FIELDS: &str = "  block:
    misbehaviour:
      evidence: rpc('block').slashings
      accused: item.who
      kind: item.type
      validatorIds: range(node.index * 8, node.index * 8 + 8) | list
";

    async fn accusations(node: &Node) -> Result<Vec<String>, ClientError> {
        let block = node.block(9, BlocksQuery { state_roots: true, ..BARE }).await?;
        Ok(block.seen.accusations.iter().map(ToString::to_string).collect())
    }

    async fn read(slashings: Json) -> Result<Vec<String>, ClientError> {
        let answer = json!({ "height": 9, "ids": [], "slashings": slashings });
        accusations(&node(&SPEC.replace("  block:\n", FIELDS), answer)).await
    }

    #[tokio::test]
    async fn each_accused_node_is_named_once() {
        let found = read(json!([{ "who": ["8", 15, 16], "type": "a" }, { "who": 7, "type": "b" }])).await;
        let expected = ["validator 16: a", "n-0 (validator 7): b", "n-1 (validator 8): a"];
        assert_eq!(found.unwrap(), expected.map(|end| format!("block 9 has evidence against {end}")));
    }

    #[tokio::test]
    async fn only_an_empty_list_means_no_evidence() {
        assert!(read(json!([])).await.unwrap().is_empty());
        assert!(read(json!([{ "who": [], "type": "a" }])).await.unwrap()[0].contains("unnamed"));
        for unusable in
            [json!(""), json!({}), json!([{ "type": "a" }]), json!([{ "who": [""], "type": "a" }])]
        {
            assert!(matches!(read(unusable).await, Err(ClientError::Unusable { .. })));
        }
    }

    #[test]
    fn a_mistake_is_found_without_any_evidence() {
        for (right, wrong, said) in [
            ("item.who", "item.who | uper", "accused: unknown filter `uper`"),
            ("+ 8", "+ 9", "gives `8` for both n-0 and n-1"),
            ("| list", "is none", "not an ID"),
        ] {
            let error = chain(&SPEC.replace("  block:\n", &FIELDS.replace(right, wrong))).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
    }

    /// The fields are those of `types/evidence.go` in CometBFT 0.38.
    #[tokio::test]
    async fn cosmos_reads_both_kinds_of_evidence() {
        let (_, testnet) = SPEC.split_once("---").unwrap();
        let testnet = testnet.replace("mine", "cosmos, parameters: {binary: wasmd, denom: stake}");
        let spec = format!("{}---{testnet}", netsplit_spec::bundled::find("cosmos").unwrap().text);
        let chain = chain(&spec).unwrap();
        let nodes = &chain.0.misbehaviour.as_ref().unwrap().nodes;
        let address = |node| nodes.keys().find(|id| nodes[*id] == node).unwrap();
        let vote = json!({ "vote_a": { "height": "7", "validator_address": address(0) } });
        let attack = json!({ "ByzantineValidators": [{ "address": address(1) }] });
        let header = json!({ "evidence_hash": "AB", "last_block_id": { "hash": "08" } });
        let answer = json!({
            "block_metas": [{ "block_id": { "hash": "09" }, "num_txs": "0", "header": header }],
            "app_hash": "zQ==",
            "block": { "evidence": { "evidence": [
                { "type": "tendermint/DuplicateVoteEvidence", "value": vote },
                { "type": "tendermint/LightClientAttackEvidence", "value": attack },
            ] } },
        });
        let found = accusations(&node(&spec, answer)).await.unwrap();
        assert!(found[0].contains("n-0") && found[0].ends_with("double vote at height 7"), "{found:?}");
        assert!(found[1].contains("n-1") && found[1].ends_with("light client attack"), "{found:?}");
    }
}
