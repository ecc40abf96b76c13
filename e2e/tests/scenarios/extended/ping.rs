//! Measures round trips as `ping` does.

use netsplit_e2e::Lab;

/// The path of the program that pings an address.
pub const ECHO: &str = env!("CARGO_BIN_EXE_netsplit-echo");

/// Returns the shortest of five round trips in milliseconds, as a program in the node's network namespace
/// measures it.
pub fn ping(lab: &Lab, testnet: &str, from: &str, to: &str) -> f64 {
    let address = lab.status(testnet).node(to).address.clone();
    let printed = lab.ok(&["exec", from, "--", ECHO, &address]);
    printed.trim().parse().unwrap_or_else(|_| panic!("milliseconds: {printed}"))
}
