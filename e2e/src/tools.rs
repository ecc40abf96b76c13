//! The programs that look at a testnet from outside: promtool, and the scripts of `e2e/tools`.

use std::{
    io::{Seek as _, Write as _},
    net::SocketAddr,
    path::Path,
    process::Command,
};

/// Runs a script of `e2e/tools` that must succeed.
pub fn observe_script(script: &str, arguments: &[&str]) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tools");
    let status = Command::new(folder.join("python.sh")).arg(folder.join(script)).args(arguments).status();
    assert!(status.expect("python.sh can be started").success(), "{script} failed");
}

/// Asserts that `promtool check metrics` finds no problem in a scrape.
pub fn assert_well_formed(scrape: &str) {
    assert!(scrape.contains("\nprocess_cpu_seconds_total"), "this is no scrape: {scrape}");
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(scrape.as_bytes()).and_then(|()| file.rewind()).expect("a temporary file is writable");
    let status = Command::new("promtool").args(["check", "metrics"]).stdin(file).status();
    assert!(status.expect("promtool is on the PATH: `make setup-observe` installs it").success());
}

/// Extracts the address from `http://ADDRESS/...`.
pub fn address_in(url: &str) -> SocketAddr {
    url.split('/')
        .nth(2)
        .and_then(|address| address.parse().ok())
        .unwrap_or_else(|| panic!("{url} has no address"))
}
