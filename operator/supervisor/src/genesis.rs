//! Chooses the genesis time of a testnet on this machine, and keeps it in the testnet's directory.

use anyhow::{Context as _, Result, bail};
use netsplit_chain_api::{Chain, extras::until_genesis};
use netsplit_engine::{Session, unix_ms};
use netsplit_host::{disk, paths::TestnetDir};
use netsplit_plan::Genesis;

/// Returns the stored genesis if the nodes' data or the result of `setup` depends on it, and otherwise chooses
/// one. Returns `None` if the chain needs none.
pub fn resolve(dir: &TestnetDir, chain: &dyn Chain, has_data: bool) -> Result<Option<Genesis>> {
    let Some(within) = chain.start_within()? else { return Ok(None) };
    if has_data || dir.root.join(crate::ceremony::RESULT).exists() {
        let file = dir.genesis_file();
        let lost = || {
            format!(
                "cannot read the genesis time from {}: restore that file, or delete the testnet with \
                 `netsplit down {}`",
                file.display(),
                dir.name
            )
        };
        return serde_json::from_slice(&std::fs::read(&file).with_context(lost)?)
            .map(Some)
            .with_context(lost);
    }
    let genesis = Genesis::after(unix_ms(), within);
    store(dir, &genesis)?;
    Ok(Some(genesis))
}

/// Waits for the genesis time, if there is one. Fails if a node was not up by then.
pub async fn wait(dir: &TestnetDir, session: &Session) -> Result<()> {
    let begun = async {
        if let Some(judged) = session.judge_start().await {
            store(dir, &judged)?;
        }
        until_genesis(&session.plan).await;
        session.late_for_genesis().map_or(Ok(()), |why| Err(anyhow::Error::msg(why)))
    };
    tokio::select! {
        biased;
        begun = begun => begun,
        reason = session.watch_backend() => bail!(reason),
    }
}

fn store(dir: &TestnetDir, genesis: &Genesis) -> Result<()> {
    let file = dir.genesis_file();
    disk::replace(&file, &serde_json::to_vec(genesis)?)
        .with_context(|| format!("cannot write {}", file.display()))
}
