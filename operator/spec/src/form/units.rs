//! The forms of values with units. A schema's pattern is wider than the reader: it knows no ranges.

use std::time::Duration;

use serde_json::{Value as Json, json};

use super::{Form, HasForm};
use crate::read::unit;
use crate::units::{self, MAX_TEXT, Offset, Share, Size};

/// Rules for a value with a unit. API servers before 1.34 refuse `type(self) != int`: they know no size of a
/// type, and so estimate no bound for the cost of comparing two.
pub(crate) const TEXT: &str = "!(type(self) in [int])";
pub(crate) const TEXT_OR_ZERO: &str = "!(type(self) in [int]) || self == 0";

/// Spaces, the no-break ones included.
const SPACE: &str = r"[\s\p{Z}]*";
/// With a decimal dot or comma. The reader decides which one it is, and refuses ambiguous numbers.
const NUMBER: &str = "[0-9.,]*[0-9]";

/// `pattern` is matched in any case, and with spaces around it.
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
    /// A number is taken in, so that the API server can say what it lacks.
    fn without_unit(self, rule: &'static str, message: &'static str) -> Self {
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

/// Numbers with their units.
fn time() -> String {
    let units = r"d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?|[u\x{b5}\x{3bc}]s|usecs?|microseconds?";
    format!("({NUMBER}{SPACE}({units}){SPACE})+")
}

/// `500ms`, `1m30s`; a bare zero needs no unit.
impl HasForm for Duration {
    fn form() -> Form<Self> {
        with_unit("a duration such as `20s`", units::parse_duration, || format!("0|{}", time()))
            .without_unit(TEXT_OR_ZERO, "a duration needs a unit: write for example 500ms, 20s or 1m30s")
    }
}

/// `2s`, `-500ms`.
impl HasForm for Offset {
    fn form() -> Form<Self> {
        let pattern = || format!(r"[+\x{{2212}}-]?{SPACE}{}", time());
        with_unit("an offset such as `2s` or `-500ms`", units::parse_offset, pattern).with("type", "string")
    }
}

/// `100MB`, `1GiB`.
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

/// `2%`, `0.05%`; a bare zero needs no unit.
pub(crate) fn share(expected: &'static str) -> Form<Share> {
    with_unit(expected, units::parse_share, || format!("0|{NUMBER}{SPACE}(%|percent|pct)"))
        .without_unit(TEXT_OR_ZERO, "a share needs its sign: write for example 2%")
}

/// `10mbit`, `10 Mbit/s`.
pub(crate) fn bits(expected: &'static str) -> Form<u64> {
    let pattern = || {
        let a_second = format!("(ps|{SPACE}(/s|/sec|/second|per second))");
        format!("{NUMBER}{SPACE}([kmg]?bits?{a_second}?|[kmg]b{a_second})")
    };
    with_unit(expected, units::parse_bits, pattern)
        .without_unit(TEXT, "a rate needs a unit: write for example 10mbit")
}

/// `500/s`, `500`, `30/m`.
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
