//! The scenarios that `make test-all` adds: those that need a browser, Python packages, Go or IPv6, those
//! that measure links to the millisecond, and long examples of features that a shorter scenario covers too.

mod browser;
mod built_in;
mod chain_check;
mod cometbft;
mod crash_points;
mod dashboards;
mod examples;
mod genesis;
mod interposed;
mod ipv6;
mod listeners;
mod ping;
mod precision;
mod python;
mod results;
mod shutdowns;
