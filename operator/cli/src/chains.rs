//! Selects the implementation of a testnet's chain. No other module knows which kinds of chains exist.

use std::sync::Arc;

use anyhow::Result;
use netsplit_backend::{Check, CheckStatus};
use netsplit_backend_local::LocalConfig;
use netsplit_builtin::Netsplit;
use netsplit_chain_api::{ArtifactsError, Chain, Program};
use netsplit_declared::Declared;
use netsplit_engine::changes::{self, Difference, Takes};
use netsplit_plan::{TestnetPlan, plan_testnet};
use netsplit_spec::{Declaration, Document, Testnet, bundled};
use netsplit_supervisor::programs::{find, find_and_try};

use crate::{problem::Usage, targets::DoctorEntry};

/// Returns the chain that a plan runs. This function is the program's [`netsplit_chain_api::Catalog`].
pub fn of(plan: &TestnetPlan) -> Result<Arc<dyn Chain>, ArtifactsError> {
    Ok(match plan.chain {
        netsplit_spec::Chain::Netsplit => Arc::new(Netsplit),
        _ => Arc::new(Declared::new(plan, None)?),
    })
}

/// Returns the programs that a testnet runs on one machine. Fails if a template or an expression has an
/// error.
pub fn programs(testnet: &Testnet) -> Result<Vec<Program>, ArtifactsError> {
    let plan = plan_testnet(testnet);
    of(&plan)?.programs(&plan)
}

/// Validates the chain of a new testnet with [`Chain::validate`].
pub fn validate(testnet: &Testnet) -> Result<(), ArtifactsError> {
    of(&plan_testnet(testnet))?.validate()
}

/// Works like [`changes::between`], but a restart is not enough for changes that reach the chain's ceremony,
/// because that never runs again.
pub fn differences(current: &Testnet, wanted: &Testnet) -> Result<Vec<Difference>> {
    let mut differences = changes::between(current, wanted);
    if differences.iter().map(|difference| difference.takes).max() == Some(Takes::Restart)
        && current.declared().is_some_and(|chain| chain.setup.is_some())
        && ceremony_fingerprint(current)? != ceremony_fingerprint(&wanted.clone().inheriting(current))?
    {
        for difference in differences.iter_mut().filter(|difference| difference.takes == Takes::Restart) {
            difference.takes = Takes::Genesis;
        }
    }
    Ok(differences)
}

fn ceremony_fingerprint(testnet: &Testnet) -> Result<Option<String>> {
    let job = Declared::new(&plan_testnet(testnet), None).and_then(|chain| chain.sample_ceremony());
    let Some(mut job) = job.map_err(|error| Usage(error.to_string()))? else { return Ok(None) };
    // One machine stores the result without these patches. On Kubernetes, the operator compares them.
    job.ceremony.patches.clear();
    Ok(Some(job.fingerprint()?))
}

/// Returns a testnet of four validators, for checking a Chain whose file defines no testnet. Its blocks are
/// quick, unless the Chain accepts only slower ones.
pub fn trial(chain: &Arc<Declaration>) -> Result<Testnet> {
    let quick = trial_with(chain, "500ms")?;
    if validate(&quick).is_ok() {
        return Ok(quick);
    }
    Ok(Some(trial_with(chain, "3s")?).filter(|slow| validate(slow).is_ok()).unwrap_or(quick))
}

fn trial_with(chain: &Arc<Declaration>, block_time: &str) -> Result<Testnet> {
    let text = serde_json::json!({
        "apiVersion": netsplit_spec::API_VERSION,
        "kind": "Testnet",
        "metadata": { "name": "chain-check" },
        "spec": {
            "chain": { "name": chain.name, "parameters": chain.example_parameters() },
            "consensus": { "bft": { "blockTime": block_time } },
            "nodes": [{ "name": "validator", "role": "validator", "count": 4 }],
        },
    });
    let read =
        netsplit_spec::parse_with(&text.to_string(), "", &netsplit_spec::Files::new(), &[Arc::clone(chain)]);
    match read.map_err(|problems| Usage(problems.to_string()))?.pop() {
        Some(Document::Testnet(testnet)) => Ok(testnet),
        _ => unreachable!("the text has one testnet"),
    }
}

/// Returns one `doctor` check for each program. Only the built-in chain's program is required.
pub fn checks(config: &LocalConfig) -> Result<Vec<DoctorEntry>> {
    let own = netsplit_builtin::program();
    let required = match find_and_try(&own, config) {
        Ok(file) => fine(&own, file.display().to_string()),
        Err(error) => {
            Check { status: CheckStatus::Fail, fix: format!("{error:#}"), ..fine(&own, "absent".to_owned()) }
        }
    };
    let mut checks = vec![DoctorEntry::from(required)];
    // The programs of a chain with required parameters are not known without a testnet.
    for chain in bundled::ALL.iter().filter(|chain| chain.declaration().example_parameters().is_empty()) {
        for program in programs(&trial(&chain.declaration())?)? {
            if checks.iter().any(|entry| entry.check.name == program.name) {
                continue;
            }
            // A program that the user has provided keeps its own row, which says why it does not work.
            let is_absent = !has_path_in_environment(&program) && config.program(&program.name).is_none();
            // Unlike a user's own program, those of the bundled chains are known to do no harm with `--version`.
            let program = Program { knows_version: true, ..program };
            let check = match find_and_try(&program, config) {
                Ok(file) => fine(&program, file.display().to_string()),
                Err(error) => {
                    let state = if find(&program, config).is_ok() { "broken" } else { "absent" };
                    let detail =
                        format!("{state}; needed only for `chain: {{name: {}}}`: {error:#}", chain.name);
                    let status = if is_absent { CheckStatus::Ok } else { CheckStatus::Warn };
                    Check { status, ..fine(&program, detail) }
                }
            };
            checks.push(DoctorEntry { check, absent_for: is_absent.then_some(chain.name) });
        }
    }
    Ok(checks)
}

/// Returns whether the user has set the environment variable that holds the program's path.
pub fn has_path_in_environment(program: &Program) -> bool {
    program.variable.as_ref().and_then(std::env::var_os).is_some_and(|path| !path.is_empty())
}

fn fine(program: &Program, detail: String) -> Check {
    Check { name: program.name.clone(), status: CheckStatus::Ok, detail, fix: String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn testnet(group: &str, topology: &str) -> Testnet {
        let text = format!(
            "{{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: t}}, spec: {{\
             chain: {{name: cometbft-testnet}}, blockTime: 1s, topology: {topology}, \
             nodes: [{{name: v, count: 4, {group}}}]}}}}"
        );
        let Document::Testnet(testnet) = netsplit_spec::parse(&text, "t.yaml").unwrap().remove(0) else {
            panic!("it is a testnet")
        };
        Testnet { declaration: Some(bundled::find("cometbft-testnet").unwrap().declaration()), ..testnet }
    }

    #[test]
    fn what_a_ceremony_has_read_takes_a_new_chain() {
        let peers = "files: {a: '{{ node.dials | length }}'}";
        let words = "files: {a: 'it dials its neighbours'}";
        let patch = "patches: [{file: a.json, set: {a: '{{ node.dials | length }}'}}]";
        for (before, after, topology, expected) in [
            ("", "files: {a: b}", "mesh", Takes::Genesis),
            ("", patch, "mesh", Takes::Genesis),
            ("", "args: [a], env: {A: b}, program: other", "mesh", Takes::Restart),
            (peers, peers, "ring", Takes::Genesis),
            (words, words, "ring", Takes::Restart),
            (patch, patch, "ring", Takes::Restart),
        ] {
            let found = differences(&testnet(before, "mesh"), &testnet(after, topology)).unwrap();
            assert_eq!(found[0].takes, expected, "{after}");
        }
    }
}
