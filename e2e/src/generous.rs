//! Limits that a correct chain meets even on a busy machine. They cost no time, because a wait or a run ends
//! as soon as its condition is met.

use std::time::Duration;

/// The deadline of one step of a scenario on this machine.
pub const PATIENCE: Duration = Duration::from_mins(1);
/// [`PATIENCE`] as a limit in YAML.
pub(crate) const GENEROUS: &str = "1m";

/// The expectations whose limit depends on the speed of the machine: the name, the field, and a generous
/// value. The limit of `stall` is not among them, because a slow machine makes no additional blocks.
const LIMITS: [(&str, &str, &str); 6] = [
    ("progress", "within", GENEROUS),
    ("recover", "within", GENEROUS),
    ("converge", "within", GENEROUS),
    ("honestPeer", "within", GENEROUS),
    ("latency", "p50", GENEROUS),
    ("throughput", "atLeast", "1/s"),
];

/// Returns an example with generous limits. Examples are written for a user's machine, not for one that runs
/// other scenarios beside them; `make soak SOAK_ONLY=examples` runs them with their own limits.
///
/// Each expectation must be on a line of its own, as in `- recover: {within: 5s}`.
pub fn with_generous_limits(example: &str) -> String {
    let relax = |line: &str| {
        let is_on_line = |name: &str| line.trim_start().starts_with(&format!("- {name}: {{"));
        let (_, field, generous) = LIMITS.iter().find(|(name, ..)| is_on_line(name))?;
        let (before, value) = line.split_once(&format!("{field}: "))?;
        let after = &value[value.find([',', '}'])?..];
        Some(format!("{before}{field}: {generous}{after}"))
    };
    example.split_inclusive('\n').map(|line| relax(line).unwrap_or_else(|| line.to_owned())).collect()
}

/// Returns a testnet without its `links`. netsplit measures shaped links, and a run is Invalid if a busy
/// machine delays them, so a scenario that is about something else shapes none.
pub fn without_links(testnet: &str) -> String {
    let (before, links) = testnet.split_once("\n  links:").expect("the testnet has links");
    let after = links.split_inclusive('\n').skip(1).skip_while(|line| line.starts_with("    "));
    format!("{before}\n{}", after.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_limits_of_speed_are_relaxed() {
        let example = "  - stall: {within: 2s}\n  - recover: {within: 5s, after: a} # soon\n  - throughput: {atLeast: 9/s}\n";
        let relaxed = "  - stall: {within: 2s}\n  - recover: {within: 1m, after: a} # soon\n  - throughput: {atLeast: 1/s}\n";
        assert_eq!(with_generous_limits(example), relaxed);
    }

    #[test]
    fn links_are_removed_with_their_fields() {
        let testnet = "spec:\n  links: # slow\n    latency: 2ms\n  load:\n    accounts: 3\n";
        assert_eq!(without_links(testnet), "spec:\n  load:\n    accounts: 3\n");
    }
}
