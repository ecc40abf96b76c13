//! The one place that knows which kinds of chains there are.

use std::sync::Arc;

use netsplit_builtin::{Netsplit, cometbft::Cometbft};
use netsplit_chains::{ArtifactsError, Chain};
use netsplit_plan::TestnetPlan;

/// The [`netsplit_chains::Catalog`] of this program.
#[expect(clippy::unnecessary_wraps, reason = "the type of a catalog")]
pub fn of(plan: &TestnetPlan) -> Result<Arc<dyn Chain>, ArtifactsError> {
    Ok(of_kind(plan.chain))
}

pub fn of_kind(chain: netsplit_spec::Chain) -> Arc<dyn Chain> {
    match chain {
        netsplit_spec::Chain::Netsplit => Arc::new(Netsplit),
        netsplit_spec::Chain::Cometbft {} => Arc::new(Cometbft),
    }
}
