//! Testnets and runs for the unit tests.

use std::time::Duration;

use netsplit_outcome::migration;
use netsplit_plan::experiment::{ExpectationResult, Outcome, Verdict};
use netsplit_spec::{Document, Experiment, Files, Testnet};

use crate::{Generator, Heads, Kind, Measured, MeasuredFault, Refusal, Settings, UpgradePath};

pub const FOUR: &str = "{name: n, count: 4}";

/// Returns a testnet of a declared chain with one block per second, and an experiment with these faults.
pub fn documents(chain: &str, groups: &str, faults: &str) -> (Testnet, Experiment) {
    let head = "---\napiVersion: netsplit.dev/v1alpha1\nmetadata: {name: c}\nkind:";
    let text = format!(
        "{head} Chain\nspec: {{command: node, height: get('/'), block: {{id: get('/')}}, {chain}}}\n\
         {head} Testnet\nspec: {{chain: {{name: c}}, blockTime: 1s, nodes: [{groups}]}}\n\
         {head} Experiment\nspec: {{testnet: c, faults: [{faults}], expect: [agreement]}}"
    );
    let all = netsplit_spec::parse(&text, "c.yaml").unwrap();
    let [.., Document::Testnet(testnet), Document::Experiment(experiment)] = &all[..] else {
        panic!("{all:?}")
    };
    (testnet.clone(), experiment.clone())
}

/// Returns a testnet of a bundled chain, with these further fields.
pub fn bundled(chain: &str, fields: &str) -> Testnet {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\n\
         spec: {{blockTime: 1s, chain: {{{chain}}}, {fields}}}"
    );
    let mut all = netsplit_spec::parse_with(&text, "t.yaml", &Files::default(), &[]).unwrap();
    let Some(Document::Testnet(testnet)) = all.pop() else { panic!() };
    testnet
}

pub fn generator(chain: &str, groups: &str, kinds: &[Kind]) -> Result<Generator, Refusal> {
    let (testnet, _) = documents(chain, groups, "");
    let upgrades = UpgradePath::all(&testnet, &[]);
    Generator::new(&testnet, Settings { kinds: kinds.to_vec(), upgrades, ..Settings::default() })
}

/// Returns the result of the expectation with this text, without a reason or a detail.
pub fn result(text: &str, outcome: Outcome) -> ExpectationResult {
    ExpectationResult {
        text: text.to_owned(),
        outcome,
        reason: None,
        detail: String::new(),
        measured_ms: None,
        expected: migration::expected(text),
        facts: Box::default(),
    }
}

pub fn measured(verdict: &Verdict, lasted: Duration, faults: Vec<MeasuredFault>) -> Measured<'_> {
    Measured {
        verdict,
        lasted,
        first_start: None,
        pace: None,
        faults,
        heads: Heads::default(),
        calls: Vec::new(),
    }
}
