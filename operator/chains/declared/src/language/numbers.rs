//! Exact arithmetic for integers of up to 2^127 in magnitude.
//!
//! MiniJinja calculates with such integers exactly, but rounds them as soon as a float is involved. Two
//! different balances could look equal after rounding, so these functions refuse to round.

use minijinja::{Error, ErrorKind, Value};

const MAX_MAGNITUDE: u128 = 1 << 127;
/// The magnitude from which a float cannot represent every integer.
const FLOAT_LIMIT: f64 = (1_u64 << 53) as f64;

/// Reads `26`, `-26` or `0x1a`. Returns `None` for any other text, and for a number that is out of range.
pub(super) fn parse(text: &str) -> Option<Value> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (digits, radix) = unsigned.strip_prefix("0x").map_or((unsigned, 10), |digits| (digits, 16));
    let magnitude = u128::from_str_radix(digits, radix).ok().filter(|number| *number <= MAX_MAGNITUDE)?;
    Some(if text.starts_with('-') {
        let number = 0_i128.checked_sub_unsigned(magnitude)?;
        i64::try_from(number).map_or_else(|_| number.into(), Value::from)
    } else {
        u64::try_from(magnitude).map_or_else(|_| magnitude.into(), Value::from)
    })
}

/// Implements the `number` filter, which reads an integer as APIs write it, such as `26`, `26.0`, `"26"` or
/// `"0x1a"`.
pub(crate) fn number(value: &Value) -> Result<Value, Error> {
    let number = match value.as_str() {
        Some(text) => parse(text.trim()),
        None if value.is_integer() => parse(&value.to_string()),
        None => from_float(value),
    };
    number.ok_or_else(|| not_whole(value))
}

/// Returns the integer that a float was written as. For example, `1e24` gives 10^24, although no float has
/// exactly that value.
///
/// Returns `None` for a large float with more significant digits than a float preserves, because it has
/// probably been rounded.
fn from_float(value: &Value) -> Option<Value> {
    let float = as_float(value).filter(|_| is_float(value))?;
    let text = float.to_string();
    let is_exact = float.abs() < FLOAT_LIMIT || text.trim_matches(['-', '0']).len() <= f64::DIGITS as usize;
    parse(&text).filter(|_| is_exact)
}

fn as_float(value: &Value) -> Option<f64> {
    f64::try_from(value.clone()).ok()
}

fn is_float(value: &Value) -> bool {
    value.is_number() && !value.is_integer()
}

fn is_large(value: &Value) -> bool {
    as_float(value).is_some_and(|number| number.abs() >= FLOAT_LIMIT)
}

fn is_large_integer(value: &Value) -> bool {
    value.is_integer() && is_large(value)
}

/// Returns whether the value is a float that is too large to have kept all digits of an integer.
pub(super) fn may_be_rounded(value: &Value) -> bool {
    is_float(value) && is_large(value)
}

/// Replaces a float such as `1e18` with the integer, if the other operand is an integer and either of them is
/// large.
pub(super) fn align(left: Value, right: Value) -> (Value, Value) {
    if left.is_integer() == right.is_integer() || !(is_large(&left) || is_large(&right)) {
        return (left, right);
    }
    (from_float(&left).unwrap_or(left), from_float(&right).unwrap_or(right))
}

/// Refuses to compare a large integer with the float that it would be rounded to, because they may or may not
/// be equal.
pub(super) fn can_compare(left: &Value, right: &Value) -> Result<(), Error> {
    for (whole, float) in [(left, right), (right, left)] {
        if is_large_integer(whole)
            && is_float(float)
            && as_float(whole) == as_float(float)
            && from_float(float).as_ref() != Some(whole)
        {
            return Err(would_round(whole));
        }
    }
    Ok(())
}

/// Refuses an operation that would round an integer. It also refuses a number that is out of range, because
/// that is a string of digits, which `+` would concatenate and `*` would repeat.
pub(super) fn can_calculate(left: &Value, right: &Value) -> Result<(), Error> {
    let is_out_of_range = |text: &str| {
        let digits = text.strip_prefix('-').unwrap_or(text);
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) && parse(text).is_none()
    };
    for (one, other) in [(left, right), (right, left)] {
        if one.as_str().is_some_and(is_out_of_range) {
            return Err(not_whole(one));
        }
        if is_large_integer(one) && is_float(other) {
            return Err(would_round(one));
        }
    }
    Ok(())
}

/// Checks a multiplication like [`can_calculate`], but allows a small product such as `wei * 1e-18`, which is
/// an ordinary fraction.
pub(super) fn can_multiply(left: &Value, right: &Value) -> Result<(), Error> {
    match as_float(left).zip(as_float(right)) {
        Some((left, right)) if (left * right).abs() < FLOAT_LIMIT => Ok(()),
        _ => can_calculate(left, right),
    }
}

/// Replaces the operator `/`, which always rounds to a float. A small quotient is allowed, because it is an
/// ordinary fraction.
pub(super) fn divide(left: Value, right: Value) -> Result<Value, Error> {
    let (left, right) = align(left, right);
    let Some((dividend, divisor)) = as_float(&left).zip(as_float(&right)).filter(|pair| pair.1 != 0.0) else {
        let [left, right] = [&left, &right].map(shown);
        return Err(Error::new(ErrorKind::InvalidOperation, format!("{left} cannot be divided by {right}")));
    };
    let quotient = dividend / divisor;
    if !is_large_integer(&left) {
        return Ok(quotient.into());
    }
    if right.is_integer()
        && let (Ok(left), Ok(right)) = (i128::try_from(left.clone()), i128::try_from(right))
        && left.checked_rem(right) == Some(0)
    {
        return Ok((left / right).into());
    }
    if quotient.abs() < FLOAT_LIMIT { Ok(quotient.into()) } else { Err(would_round(&left)) }
}

/// Checks the result of the filter `sum`, which is a float if any item is one.
pub(super) fn exact_sum(items: &[Value], sum: Value) -> Result<Value, Error> {
    match items.iter().find(|item| is_large_integer(item)) {
        Some(large) if is_float(&sum) => Err(would_round(large)),
        _ => Ok(sum),
    }
}

/// Checks the result of the `int` filter, which converts through a float whatever it cannot parse as an
/// integer.
pub(super) fn exact_int(input: &Value, base: u32, result: Value) -> Result<Value, Error> {
    if may_be_rounded(input) {
        return number(input);
    }
    let was_rounded = |text: &str| {
        let is_integer = (2..=36).contains(&base) && i128::from_str_radix(text, base).is_ok();
        !is_integer && text.parse::<f64>().is_ok_and(|number| number.abs() >= FLOAT_LIMIT)
    };
    if input.as_str().is_some_and(was_rounded) { Err(not_whole(input)) } else { Ok(result) }
}

fn shown(value: &Value) -> String {
    format!("{value:?}").chars().take(60).collect()
}

fn not_whole(value: &Value) -> Error {
    let text = format!("{} is not an exact whole number between -2^127 and 2^127", shown(value));
    Error::new(ErrorKind::InvalidOperation, text)
}

fn would_round(value: &Value) -> Error {
    let hint = "calculate with whole numbers and `//`, or add `| float` to accept 15 significant digits";
    Error::new(ErrorKind::InvalidOperation, format!("the calculation would round {value}: {hint}"))
}

#[cfg(test)]
mod tests {
    use crate::language::{Expression, QUERY, json};

    fn evaluate(text: &str) -> Result<bool, String> {
        let answer = format!(
            r#"{{"it": {{"wei": 100000000000000000000, "more": 100000000000000000001, "hex": "0x56bc75e2d63100001",
                "text": "100000000000000000001", "dotted": 9007199254740993.0, "rounded": 1.2345678901234567e20,
                "top": {}, "beyond": {}, "hexBeyond": "0x{}", "debt": "-5", "seven": 7}}}}"#,
            1_u128 << 127,
            (1_u128 << 127) + 1,
            "f".repeat(64),
        );
        let scope = json::parse(answer.as_bytes()).unwrap();
        Expression::compile(QUERY, text, &["it"]).unwrap().evaluate(&scope).map(|value| value.is_true())
    }

    #[test]
    fn large_whole_numbers_are_exact() {
        for text in [
            "it.hex | number == it.more and it.text | number == it.more and it.more | number == it.more",
            "it.more > it.wei and it.more - it.wei == 1 and it.more % 10 == 1 and it.more * 3 // 3 == it.more",
            "it.more | hex == it.hex and it.text | int == it.more and it.hex | int(base=16) == it.more",
            "it.top | number == 2 ** 127 and it.top - 1 < it.top and (-it.top) | number < 0",
            "it.debt | number == -5 and it.dotted | number == 9007199254740993 and 26.0 | number == 26",
            "it.more - 1e20 == 1 and it.wei * 10000 == 1e24 and it.seven * 1e23 == 7 * 10 ** 23",
            "1e24 | number == 10 ** 24 and 1e24 | int == 10 ** 24 and (it.wei * 10000) is eq 1e24",
            "it.more / 1 == it.more and it.more / 1e18 > 99.5 and it.more * 1e-18 > 99.5 and it.seven / 2 == 3.5",
            "[it.more, it.wei] | sum == 2 * it.wei + 1 and [it.wei, it.more] | max == it.more",
            "it.more | float * 0.9 > 1e19 and it.beyond == (2 ** 127 + 1) | string",
        ] {
            assert_eq!(evaluate(text), Ok(true), "{text}");
        }
    }

    #[test]
    fn what_would_be_rounded_is_an_error() {
        for text in [
            "it.beyond | number",
            "it.hexBeyond | number",
            "it.rounded | number",
            "it.beyond | int",
            "it.rounded | int",
            "(it.text ~ '.5') | int",
            "it.beyond > 5",
            "it.beyond + it.beyond",
            "it.beyond * 2",
            "it.top * 4",
            "it.more + 0.5",
            "it.more + 123456789 == (it.more + 123456790) | float",
            "it.more + 123456789 >= (it.more + 123456790) | float",
            "it.more in [1e20]",
            "it.more * 0.9",
            "it.more / 2",
            "it.seven / 0",
            "[it.more, 0.5] | sum",
            "it.debt | number | hex",
            "0.5 | number",
        ] {
            assert!(evaluate(text).is_err(), "{text}");
        }
    }
}
