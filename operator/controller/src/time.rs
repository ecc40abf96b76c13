//! Formats times in the way that the API server does.

use k8s_openapi::jiff::Timestamp;
use netsplit_engine::unix_ms;

/// Returns the current time in RFC 3339 format.
pub fn now() -> String {
    of_unix_ms(unix_ms())
}

/// Formats a Unix time as RFC 3339. Milliseconds are included unless they are zero.
pub fn of_unix_ms(ms: u64) -> String {
    let stamp = i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    stamp.unwrap_or(Timestamp::UNIX_EPOCH).to_string()
}
