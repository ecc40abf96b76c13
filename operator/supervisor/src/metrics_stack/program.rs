//! Finds the Prometheus that `netsplit up --observe` starts.

use std::path::PathBuf;

use anyhow::Result;
use netsplit_backend_local::LocalConfig;
use netsplit_chain_api::Program;
use netsplit_control::options::Observe;
use netsplit_host::Usage;

use crate::programs;

const REMEDY: &str = "install it with `apt-get install prometheus`, or from https://prometheus.io/download. The live page \
                      and `netsplit top` need no `--observe`";

/// Checks that Prometheus is installed if these options need it.
pub fn check_prometheus(observe: Observe) -> Result<()> {
    if observe.prometheus {
        find_prometheus().map_err(|error| Usage(format!("--observe: {error:#}")))?;
    }
    Ok(())
}

pub(super) fn find_prometheus() -> Result<PathBuf> {
    let variable = Some("NETSPLIT_PROMETHEUS".to_owned());
    let program = Program {
        name: "prometheus".to_owned(),
        path: None,
        variable,
        remedy: REMEDY.to_owned(),
        knows_version: true,
    };
    programs::find(&program, &LocalConfig::new(PathBuf::new())?)
}
