//! The forms of values with units. A schema's pattern accepts more than the reader, because it cannot check
//! ranges.

use std::time::Duration;

use serde_json::{Value as Json, json};

use super::{Form, HasForm};
use crate::read::unit;
use crate::units::{self, MAX_TEXT, Offset, Share, Size};

/// The CEL rules that require a unit. API servers before 1.34 refuse `type(self) != int`, because they do not
/// know the size of a type, and so cannot estimate the cost of comparing two types.
pub(crate) const TEXT: &str = "!(type(self) in [int])";
pub(crate) const TEXT_OR_ZERO: &str = "!(type(self) in [int]) || self == 0";

/// A pattern for optional spaces, including no-break spaces.
const SPACE: &str = r"[\s\p{Z}]*";
/// A pattern for a number with a decimal dot or comma. The reader decides which is the decimal mark, and
/// refuses ambiguous numbers.
const NUMBER: &str = "[0-9.,]*[0-9]";

/// Returns the form of a value with a unit. `pattern` is matched case-insensitively, and may have spaces
/// around it.
fn with_unit<T: 'static>(
    expected: &'static str,
    parse: fn(&str) -> Result<T, String>,
    pattern: fn() -> String,
) -> Form<T> {
    let schema =
        move || json!({ "maxLength": MAX_TEXT, "pattern": format!("(?i)^{SPACE}({}){SPACE}$", pattern()) });
    Form::new(move |report, node, path| unit(report, node, path, expected, parse), schema)
}

impl<T: 'static> Form<T> {
    /// Makes the schema's type allow a bare number, so that `rule` can refuse it with a message about the
    /// missing unit.
    fn refuse_bare_number(self, rule: &'static str, message: &'static str) -> Self {
        let Self { read, schema } = self;
        let schema = move || {
            let mut schema = schema();
            schema["x-kubernetes-int-or-string"] = Json::Bool(true);
            schema["x-kubernetes-validations"] = json!([{ "rule": rule, "message": message }]);
            schema
        };
        Self { read, schema: Box::new(schema) }
    }
}

/// Returns the pattern of a duration, which is a sequence of numbers with units.
fn time() -> String {
    let units = r"d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?|[u\x{b5}\x{3bc}]s|usecs?|microseconds?";
    format!("({NUMBER}{SPACE}({units}){SPACE})+")
}

/// Returns the form of a duration that cannot be 0. It is always a string, so it needs no CEL rule, for which
/// API servers have a limited budget.
pub(crate) fn positive_duration() -> Form<Duration> {
    with_unit("a duration such as `20ms`", units::parse_duration, time).with("type", "string")
}

/// A duration is written like `500ms` or `1m30s`. Zero needs no unit.
impl HasForm for Duration {
    fn form() -> Form<Self> {
        with_unit("a duration such as `20s`", units::parse_duration, || format!("0|{}", time()))
            .refuse_bare_number(
                TEXT_OR_ZERO,
                "a duration needs a unit: write for example 500ms, 20s or 1m30s",
            )
    }
}

/// An offset is written like `2s` or `-500ms`.
impl HasForm for Offset {
    fn form() -> Form<Self> {
        let pattern = || format!(r"[+\x{{2212}}-]?{SPACE}{}", time());
        with_unit("an offset such as `2s` or `-500ms`", units::parse_offset, pattern).with("type", "string")
    }
}

/// A size is written like `100MB` or `1GiB`.
impl HasForm for Size {
    fn form() -> Form<Self> {
        let pattern = || format!("{NUMBER}{SPACE}([kmg]?b|[kmg]ib?)");
        with_unit("a size such as `100MB`", units::parse_size, pattern).with("type", "string")
    }
}

impl HasForm for Share {
    fn form() -> Form<Self> {
        share("a share such as `2%`")
    }
}

/// Returns the form of a share, such as `2%` or `0.05%`. Zero needs no unit.
pub(crate) fn share(expected: &'static str) -> Form<Share> {
    with_unit(expected, units::parse_share, || format!("0|{NUMBER}{SPACE}(%|percent|pct)"))
        .refuse_bare_number(TEXT_OR_ZERO, "a share needs a % sign: write for example 2%")
}

/// Returns the form of a bit rate, such as `10mbit` or `10 Mbit/s`.
pub(crate) fn bits(expected: &'static str) -> Form<u64> {
    let pattern = || {
        let a_second = format!("(ps|{SPACE}(/s|/sec|/second|per second))");
        format!("{NUMBER}{SPACE}([kmg]?bits?{a_second}?|[kmg]b{a_second})")
    };
    with_unit(expected, units::parse_bits, pattern)
        .refuse_bare_number(TEXT, "a rate needs a unit: write for example 10mbit")
}

/// Returns the form of a rate, such as `500/s`, `500` or `120/m`.
pub(crate) fn rate() -> Form<u32> {
    let parse = |text: &str| {
        let rate = units::parse_rate(text)?;
        u32::try_from(rate).map_err(|_| format!("`{rate}` is too large"))
    };
    let pattern = || format!("{NUMBER}{SPACE}(tps|(/|per ){SPACE}(s|sec|second|m|min|minute))?");
    with_unit("a rate such as `500/s`", parse, pattern)
        .with("x-kubernetes-int-or-string", true)
        .with("minimum", 1)
}
