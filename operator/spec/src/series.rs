//! Parses series in the text format of Prometheus, both as a user names them and as they appear in a scrape.

use std::{collections::BTreeMap, fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// A metric name with optional labels. It matches every series of that name that has those labels, in any
/// order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    name: String,
    /// The labels, whose values are not unescaped.
    labels: BTreeMap<String, String>,
}

/// One line of a scrape.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SeriesValue {
    /// The name of the series, with all its labels.
    pub series: String,
    /// The value, which is also NaN if the line has no valid number.
    pub value: f64,
}

impl Series {
    /// Returns all matching series in a scrape, with their values.
    pub fn values(&self, scrape: &str) -> Vec<SeriesValue> {
        let value = |line: &str| {
            let mut rest = line;
            let found = Self::take(&mut rest);
            // An unparsable line with this name counts as a match, because its labels might match.
            let is_meant = match &found {
                Some(found) => {
                    found.name == self.name
                        && self.labels.iter().all(|(name, value)| found.label(name) == value)
                }
                None => line[self.name.len()..].trim_start().starts_with('{'),
            };
            // A timestamp may follow.
            let number = found.as_ref().and_then(|_| rest.split_whitespace().next()?.parse().ok());
            let series = found.as_ref().unwrap_or(self).to_string();
            is_meant.then(|| SeriesValue { series, value: number.unwrap_or(f64::NAN) })
        };
        scrape
            .lines()
            .map(str::trim_start)
            .filter(|line| line.starts_with(&self.name))
            .filter_map(value)
            .collect()
    }

    /// Returns the value of a label. Prometheus treats a missing label as an empty one.
    fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    /// Parses a series at the start of `text`, and advances `text` past it.
    fn take(text: &mut &str) -> Option<Self> {
        let name = take_name(text)?;
        let mut labels = BTreeMap::new();
        if take_mark(text, '{') {
            while !take_mark(text, '}') {
                let label = take_name(text)?;
                (take_mark(text, '=') && take_mark(text, '"')).then_some(())?;
                let mut is_escaped = false;
                let end = text.find(|one| {
                    let was_escaped = std::mem::take(&mut is_escaped);
                    is_escaped = one == '\\' && !was_escaped;
                    one == '"' && !was_escaped
                })?;
                labels.insert(label, text[..end].to_owned());
                *text = &text[end + 1..];
                take_mark(text, ',');
            }
        }
        Some(Self { name, labels })
    }
}

fn take_name(text: &mut &str) -> Option<String> {
    let all = text.trim_start();
    *text = all.trim_start_matches(|one: char| one.is_ascii_alphanumeric() || matches!(one, '_' | ':'));
    let name = &all[..all.len() - text.len()];
    name.starts_with(|first: char| !first.is_ascii_digit()).then(|| name.to_owned())
}

fn take_mark(text: &mut &str, mark: char) -> bool {
    text.trim_start().strip_prefix(mark).inspect(|rest| *text = rest).is_some()
}

impl FromStr for Series {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut rest = text;
        Self::take(&mut rest).filter(|_| rest.trim().is_empty()).ok_or_else(|| {
            format!(
                "`{}` is not a series: write a name, or one with labels, as in `peers{{direction=\"out\"}}`",
                crate::units::clip(text)
            )
        })
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let labels: Vec<String> =
            self.labels.iter().map(|(name, value)| format!("{name}=\"{value}\"")).collect();
        if labels.is_empty() {
            f.write_str(&self.name)
        } else {
            write!(f, "{}{{{}}}", self.name, labels.join(","))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(series: &str, scrape: &str) -> Vec<String> {
        let found = series.parse::<Series>().unwrap().values(scrape);
        found.iter().map(|one| one.value.to_string()).collect()
    }

    #[test]
    fn labels_are_found_in_any_order_and_names_only_whole() {
        let scrape = "# HELP up Runs.\nup_total 9\nup{b=\"x} \\\" y\",a=\"1\"} 0 1700000000\nup{a=\"2\",} +Inf\nup 1e3\n";
        assert_eq!(values("up", scrape), ["0", "inf", "1000"]);
        assert_eq!(values(r#"up{a="1", b="x} \" y"}"#, scrape), ["0"]);
        assert_eq!(values(r#"up{a=""}"#, scrape), ["1000"]);
        assert_eq!(values(r#"up{a="3"}"#, scrape), [""; 0]);
        assert_eq!(values("u", scrape), [""; 0]);
    }

    #[test]
    fn a_line_that_cannot_be_read_is_not_passed_over() {
        assert_eq!(values("up", "up{a=1} 5\nup{a=\"2\"} many\nup{a=\"3\"} 1"), ["NaN", "NaN", "1"]);
    }

    #[test]
    fn a_query_of_prometheus_is_no_series() {
        for text in ["", "rate(up[1m])", "up{a=~\"1\"}", "up{a=1}", "up{a=\"1\"", "up > 0", "1up"] {
            assert!(text.parse::<Series>().is_err(), "{text}");
        }
    }
}
