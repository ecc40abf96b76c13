//! Rejects a `--set` that changes nothing, because the verdict would not be about what the user asked for.

use netsplit_spec::{Origin, Override, Overrides, Testnet};

use crate::problem::Usage;

/// Returns the origins of a testnet and of its Chains.
pub fn origins(testnet: &Testnet) -> Vec<&Origin> {
    [&testnet.origin].into_iter().chain(testnet.chain_copies().map(|chain| &chain.origin)).collect()
}

/// Rejects each override that applies to none of the documents that a command uses.
pub fn ensure_used(overrides: &Overrides, origins: &[&Origin]) -> Result<(), Usage> {
    let refusal = |one: &Override| {
        format!("{} {one} changes nothing: the files in use contain no {}", one.option(), one.needs())
    };
    refuse(overrides.missed(origins).into_iter().map(refusal).collect())
}

/// Rejects each override that would have to change a running testnet that is used as it is.
pub fn ensure_none_for(overrides: &Overrides, running: &str) -> Result<(), Usage> {
    let refusal = |one: &Override| {
        format!(
            "--set {one} would not change testnet `{running}`, which runs already: name its file with -f, or take \
             it down first"
        )
    };
    refuse(overrides.missed(&[]).into_iter().filter(|one| !one.is_for_experiments()).map(refusal).collect())
}

fn refuse(problems: Vec<String>) -> Result<(), Usage> {
    problems.into_iter().reduce(|all, next| format!("{all}\n{next}")).map_or(Ok(()), |all| Err(Usage(all)))
}
