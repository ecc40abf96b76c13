//! Numbers as people and spreadsheets write them: with a decimal dot or comma.

/// Rewrites each number in `text` in the form `1234.5`. `mark` is the decimal mark, either a dot or a comma,
/// and the other of the two may separate thousands. Returns `None` if a number is not valid with this mark.
pub(crate) fn with_dots(text: &str, mark: char) -> Option<String> {
    let in_number = |c: char| c.is_ascii_digit() || c == '.' || c == ',';
    let mut written = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find(in_number) {
        let (words, tail) = rest.split_at(start);
        let (number, tail) = tail.split_at(tail.find(|c: char| !in_number(c)).unwrap_or(tail.len()));
        written.push_str(words);
        written.push_str(&with_dot(number, mark)?);
        rest = tail;
    }
    written.push_str(rest);
    Some(written)
}

fn with_dot(number: &str, mark: char) -> Option<String> {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, fraction) = number.split_once(mark).unwrap_or((number, "0"));
    let groups: Vec<&str> = whole.split(['.', ',']).collect();
    let (first, others) = groups.split_first()?;
    let is_grouped = others.is_empty()
        || (first.len() <= 3 && !first.starts_with('0') && others.iter().all(|group| group.len() == 3));
    // `.5` means `0.5`.
    let is_whole = whole.is_empty() || groups.iter().all(|group| is_digits(group));
    if !is_grouped || !is_whole || !is_digits(fraction) {
        return None;
    }
    let whole = if whole.is_empty() { "0".to_owned() } else { groups.concat() };
    let fraction = fraction.trim_end_matches('0');
    Some(if fraction.is_empty() { whole } else { format!("{whole}.{fraction}") })
}

/// Returns the possible meanings of `text`, written with decimal dots. `1,5s` has one meaning. `1,500ms` has
/// two, because a comma before three digits is either a decimal mark or a thousands separator. In a text
/// without a comma, a dot is always a decimal mark.
pub(super) fn meanings(text: &str) -> Vec<String> {
    if !text.contains(',') {
        return vec![text.to_owned()];
    }
    ['.', ','].into_iter().filter_map(|mark| with_dots(text, mark)).collect()
}

/// Returns the number at the start of `text`, and the text after it.
pub(super) fn split(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, rest) = text.split_at(end);
    (number, rest.trim_start())
}

/// Multiplies `number`, such as `1234.5` or `1.2E+3`, by `unit`, and rounds the result. Returns `None` if it
/// is not a number, is too large, or would be rounded to zero.
pub(super) fn times(number: &str, unit: u64) -> Option<u64> {
    // The largest range in which a float represents every whole number.
    const MAX: f64 = (1u64 << 53) as f64;
    if !number.starts_with(|c: char| c.is_ascii_digit() || c == '.') || number.ends_with('.') {
        return None;
    }
    let number: f64 = number.parse().ok()?;
    let total = (number * unit as f64).round();
    (total <= MAX && (total > 0.0 || number == 0.0)).then_some(total as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_is_a_decimal_mark_or_separates_thousands() {
        let rows: [(&str, &[&str]); 15] = [
            ("1.500", &["1.500"]),
            ("1,5", &["1.5"]),
            (",5", &["0.5"]),
            ("0,500", &["0.5"]),
            ("1500,250", &["1500.25"]),
            ("1,500", &["1500", "1.5"]),
            ("1,500.25", &["1500.25"]),
            ("1.500,25", &["1500.25"]),
            ("1,234,567", &["1234567"]),
            ("1,5 m 30,25 s", &["1.5 m 30.25 s"]),
            ("1,5m30.5s", &[]),
            ("1,50,5", &[]),
            ("1,", &[]),
            (",", &[]),
            ("1,5.", &[]),
        ];
        for (text, expected) in rows {
            assert_eq!(meanings(text), expected, "{text}");
        }
    }

    #[test]
    fn a_number_is_rounded_to_the_nearest_whole() {
        let rows = [
            ("68.4", Some(68_400)),
            ("68.43333333333334", Some(68_433)),
            (".5", Some(500)),
            ("6.84E+01", Some(68_400)),
            ("0", Some(0)),
            ("0.0", Some(0)),
            ("0.0001", None),
            ("1.", None),
            ("", None),
            (".", None),
            ("1.2.3", None),
            ("-1", None),
            ("inf", None),
            ("1e999", None),
            ("99999999999999999999", None),
        ];
        for (text, expected) in rows {
            assert_eq!(times(text, 1_000), expected, "{text}");
        }
    }
}
