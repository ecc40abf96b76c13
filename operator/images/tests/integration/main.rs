//! Tests of the public interface. They only reach servers and programs that they have set up themselves.

#![expect(clippy::unwrap_used, reason = "a helper of a test fails by panicking")]

mod archives;
mod build;
mod cache;
mod engines;
mod extended;
mod lab;
mod layers;
mod registries;
mod server;
mod users;

/// Asserts that a call has failed, and why.
#[macro_export]
macro_rules! assert_fails {
    ($result:expr, $reason:pat $(if $guard:expr)?) => {{
        let error = $result.unwrap_err();
        assert!(matches!(error.reason(), $reason $(if $guard)?), "{error:?}");
    }};
}
