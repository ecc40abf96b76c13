//! A load of a few transfers, which shows whether a chain accepts and executes them.

use std::time::Duration;

use netsplit_chain_api::LoadSource;

use super::{LoadConfig, LoadError, LoadGenerator};

const TRANSFERS: u32 = 4;

/// Why a [`trial`] did not succeed.
#[derive(Debug, thiserror::Error)]
pub enum TrialError {
    #[error(transparent)]
    NotStarted(#[from] LoadError),
    #[error("a transfer was not accepted: {0}")]
    NotAccepted(String),
    #[error(
        "a transfer failed in its block: check that the genesis allows transfers, and check the gas, the accounts' \
         balances and `block.success`"
    )]
    Failed,
    #[error("a transaction that was meant to fail has succeeded: check `block.results` and `block.success`")]
    NotFailed,
    #[error(
        "no transfer was seen in a final block within {0} s: check `block.transactions` and `block.results`"
    )]
    NotFinal(u64),
}

/// Sends a few transfers, and waits at most `limit` for them to succeed in final blocks.
pub async fn trial(source: LoadSource, limit: Duration) -> Result<(), TrialError> {
    let config = LoadConfig { settle: limit, ..LoadConfig::new(TRANSFERS).lasting(Duration::from_secs(1)) };
    finish_trial(LoadGenerator::start(config, source)?, limit).await
}

/// Waits for the end of a load that settles within `limit`, and checks that its transfers succeeded.
pub async fn finish_trial(load: LoadGenerator, limit: Duration) -> Result<(), TrialError> {
    let report = load.finish().await;
    match report.most_frequent_error {
        Some(error) => Err(TrialError::NotAccepted(error)),
        None if report.failed > 0 => Err(TrialError::Failed),
        None if report.wrong_success.is_some() => Err(TrialError::NotFailed),
        None if report.committed + report.transactions.failed_as_intended == 0 => {
            Err(TrialError::NotFinal(limit.as_secs()))
        }
        None => Ok(()),
    }
}
