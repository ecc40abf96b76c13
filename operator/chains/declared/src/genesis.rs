//! Gives templates and expressions the genesis time, and reads how far ahead that time must be.

use std::{ops::RangeInclusive, time::Duration};

use netsplit_chain_api::ArtifactsError;
use netsplit_plan::TestnetPlan;
use netsplit_spec::{format_duration, parse_duration};

use crate::{Declared, Shared, language::Templates};

pub(crate) const VARIABLE: &str = "genesisTime";
/// The genesis time with which templates are checked before a testnet exists.
const SAMPLE_TIME: u64 = 1_700_000_000;
const WITHIN: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(1);

/// Returns the value of `genesisTime`, or `None` if the Testnet's Chain has no `start`.
pub(crate) fn time(plan: &TestnetPlan) -> Option<u64> {
    plan.declaration.as_ref()?.start.as_ref()?;
    Some(plan.genesis.as_ref().map_or(SAMPLE_TIME, |genesis| genesis.time))
}

pub(crate) fn start_within(chain: &Shared) -> Result<Option<Duration>, ArtifactsError> {
    const FIELD: &str = "start.within";
    let Some(start) = &chain.declaration.start else { return Ok(None) };
    let templates = Templates::validating(&chain.declaration);
    let text = templates.text(FIELD, &start.within, &chain.variables.scope(None, &[]))?;
    let within = parse_duration(text.trim()).map_err(|why| templates.error_at(FIELD, why))?;
    if !WITHIN.contains(&within) {
        return Err(templates.error_at(FIELD, format!("is {}: write 1s to 1h", format_duration(within))));
    }
    Ok(Some(within))
}

impl Declared {
    /// Returns the same chain with the genesis time that its running testnet reports.
    pub fn with_genesis_time(&self, time: u64) -> Result<Self, ArtifactsError> {
        Self::new(&self.0.plan.clone().with_genesis_time(time), self.0.trace.clone())
    }
}
