//! Selects the implementation of a testnet's chain. No other module knows which kinds of chains exist.

use std::sync::Arc;

use anyhow::Result;
use netsplit_backend_local::{Check, CheckStatus, LocalConfig};
use netsplit_builtin::Netsplit;
use netsplit_chain_api::{ArtifactsError, Chain, Program};
use netsplit_declared::Declared;
use netsplit_plan::{TestnetPlan, plan_testnet};
use netsplit_spec::{Declaration, Document, Testnet, bundled};
use netsplit_supervisor::programs::find_and_try;

use crate::problem::Usage;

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

/// Returns a testnet of four validators, for checking a Chain whose file defines no testnet.
pub fn trial(chain: &Arc<Declaration>) -> Result<Testnet> {
    let text = serde_json::json!({
        "apiVersion": netsplit_spec::API_VERSION,
        "kind": "Testnet",
        "metadata": { "name": "chain-check" },
        "spec": {
            "chain": { "name": chain.name, "parameters": chain.example_parameters() },
            "consensus": { "bft": { "blockTime": "500ms" } },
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
pub fn checks(config: &LocalConfig) -> Result<Vec<Check>> {
    let own = netsplit_builtin::program();
    let mut checks = vec![match find_and_try(&own, config) {
        Ok(file) => fine(&own, file.display().to_string()),
        Err(error) => {
            Check { status: CheckStatus::Fail, fix: format!("{error:#}"), ..fine(&own, "absent".to_owned()) }
        }
    }];
    // The programs of a chain with required parameters are not known without a testnet.
    for chain in bundled::ALL.iter().filter(|chain| chain.declaration().example_parameters().is_empty()) {
        for program in programs(&trial(&chain.declaration())?)? {
            if checks.iter().any(|check| check.name == program.name) {
                continue;
            }
            let detail = match find_and_try(&program, config) {
                Ok(file) => file.display().to_string(),
                Err(error) => format!("absent; needed only for `chain: {{name: {}}}`: {error:#}", chain.name),
            };
            checks.push(fine(&program, detail));
        }
    }
    Ok(checks)
}

fn fine(program: &Program, detail: String) -> Check {
    Check { name: program.name.clone(), status: CheckStatus::Ok, detail, fix: String::new() }
}
