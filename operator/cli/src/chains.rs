//! The one place that knows which kinds of chains there are.

use std::sync::Arc;

use netsplit_backend::local::{Check, CheckStatus, LocalConfig};
use netsplit_builtin::{Netsplit, cometbft::Cometbft};
use netsplit_chains::{ArtifactsError, Chain};
use netsplit_plan::TestnetPlan;
use netsplit_supervisor::programs::{find, try_start};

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

/// One check a chain: only the default one's program must be there.
pub fn checks(config: &LocalConfig) -> Vec<Check> {
    let check = |chain: netsplit_spec::Chain| {
        let program = of_kind(chain).program();
        let found = find(program, config).and_then(|file| try_start(&file).map(|()| file));
        let (status, detail, fix) = match found {
            Ok(file) => (CheckStatus::Ok, file.display().to_string(), String::new()),
            Err(error) if chain == netsplit_spec::Chain::default() => {
                (CheckStatus::Fail, "absent".to_owned(), format!("{error:#}"))
            }
            Err(error) => {
                let detail =
                    format!("absent; needed only for `chain: {{{}: {{}}}}`: {error:#}", chain.as_str());
                (CheckStatus::Ok, detail, String::new())
            }
        };
        Check { name: program.name.to_owned(), status, detail, fix }
    };
    netsplit_spec::Chain::ALL.into_iter().map(check).collect()
}
