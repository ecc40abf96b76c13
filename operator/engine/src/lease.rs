//! How long a fault lasts after its last renewal.

use std::time::Duration;

use netsplit_spec::{format_duration, parse_duration};

/// The shortest and the longest allowed lease. A busy machine may delay a renewal by a second or more, which
/// must not end a fault.
const BOUNDS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_mins(10));

/// Parses a lease such as `15s`. If it is out of range, the error states the bounds.
pub fn read(text: &str) -> Result<Duration, String> {
    let (least, most) = BOUNDS;
    let lease = parse_duration(text)?;
    if (least..=most).contains(&lease) {
        return Ok(lease);
    }
    Err(format!("`{text}` must be between {} and {}", format_duration(least), format_duration(most)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_a_duration_within_bounds() {
        assert_eq!((read("5s"), read("10m")), (Ok(BOUNDS.0), Ok(BOUNDS.1)));
        assert!(read("4s999ms").unwrap_err().contains("must be between 5s and 10m"));
        assert!(read("11m").is_err() && read("soon").is_err() && read("15").is_err());
    }
}
