//! How long a fault on this machine lasts when the testnet's supervisor does not renew it.

use std::time::Duration;

use netsplit_engine::lease::read;
use netsplit_host::Usage;

const VARIABLE: &str = "NETSPLIT_FAULT_LEASE";
const DEFAULT: Duration = Duration::from_secs(15);

/// Returns the lease from `$NETSPLIT_FAULT_LEASE`, or 15 s by default. A supervisor inherits the variable
/// from the command that starts it.
pub fn here() -> Result<Duration, Usage> {
    match std::env::var_os(VARIABLE).filter(|value| !value.is_empty()) {
        Some(value) => read(&value.to_string_lossy()).map_err(|why| Usage(format!("{VARIABLE}: {why}"))),
        None => Ok(DEFAULT),
    }
}
