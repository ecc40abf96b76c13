//! A field and the values that a sweep may give it: `spec.links.latency=10ms..2s`.

use std::{str::FromStr, time::Duration};

use netsplit_spec::{Share, format_duration, parse_bits, parse_duration, parse_rate, parse_share};

/// If the upper bound is at least this many times the lower one, the range is divided on a logarithmic scale.
const WIDE: u64 = 10;

/// The smallest step of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    One,
    Millisecond,
    /// A hundredth of a percent.
    BasisPoint,
    PerSecond,
    Kilobit,
}

impl Unit {
    /// All units, in the order in which they are tried. The order matters, because `0` is valid in several.
    const ALL: [Self; 5] = [Self::One, Self::Millisecond, Self::BasisPoint, Self::PerSecond, Self::Kilobit];

    /// Parses a value as a number of steps. Returns `None` if it has another unit, or lies between two steps.
    fn read(self, text: &str) -> Option<u64> {
        let steps = |value: u64, step: u64| value.is_multiple_of(step).then_some(value / step);
        match self {
            _ if text == "0" => Some(0),
            Self::One => text.parse::<u32>().ok().map(u64::from),
            Self::Millisecond => steps(parse_duration(text).ok()?.as_nanos().try_into().ok()?, 1_000_000),
            Self::BasisPoint => steps(parse_share(text).ok()?.as_millionths().into(), 100),
            Self::PerSecond => parse_rate(text).ok(),
            Self::Kilobit => steps(parse_bits(text).ok()?, 1_000),
        }
    }
}

/// A field and the range of its values. The values are whole numbers of `unit`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// The path of the field, in the syntax of `--set`.
    pub path: String,
    pub low: u64,
    pub high: u64,
    unit: Unit,
}

impl FromStr for Range {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form = || "expected a field and a range, such as `spec.links.latency=10ms..2s`".to_owned();
        let (path, values) = text.rsplit_once('=').ok_or_else(form)?;
        let (low, high) = values.split_once("..").ok_or_else(form)?;
        let read = |unit: Unit| {
            Some(Self {
                path: path.to_owned(),
                low: unit.read(low.trim())?,
                high: unit.read(high.trim())?,
                unit,
            })
        };
        let range = Unit::ALL.into_iter().find_map(read).ok_or_else(|| {
            format!(
                "`{low}` and `{high}` must both be whole numbers, durations in steps of 1ms, shares in steps of \
                 0.01%, rates such as 100/s, or bit rates in steps of 1kbit"
            )
        })?;
        if range.low >= range.high {
            return Err(format!("`{low}` is not below `{high}`: write the lower value first"));
        }
        Ok(range)
    }
}

impl Range {
    /// Formats a value as a user would write it.
    pub fn text(&self, value: u64) -> String {
        match self.unit {
            Unit::One => value.to_string(),
            Unit::Millisecond => format_duration(Duration::from_millis(value)),
            Unit::BasisPoint => Share::millionths(value as u32 * 100).to_string(),
            Unit::PerSecond => format!("{value}/s"),
            Unit::Kilobit => format!("{value}kbit"),
        }
    }

    /// Returns the position of a value in the range, from 0 at the lower bound to 1 at the upper bound.
    pub fn position(&self, value: u64) -> f64 {
        let scaled = |value: u64| if self.is_wide() { (value as f64).ln() } else { value as f64 };
        (scaled(value) - scaled(self.low)) / (scaled(self.high) - scaled(self.low))
    }

    /// Returns the value at a [position](Self::position).
    pub fn at(&self, position: f64) -> u64 {
        let low = self.low as f64;
        let high = self.high as f64;
        let value =
            if self.is_wide() { low * (high / low).powf(position) } else { low + (high - low) * position };
        (value.round() as u64).clamp(self.low, self.high)
    }

    /// Returns the midpoint of two values. It differs from both, provided that there is a value between them.
    pub(super) fn between(&self, below: u64, above: u64) -> u64 {
        self.at(self.position(below).midpoint(self.position(above))).max(below + 1).min(above - 1)
    }

    fn is_wide(&self) -> bool {
        self.low > 0 && self.high / self.low >= WIDE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ends_and_the_middle_are_written_in_the_unit_that_was_given() {
        for (given, expected) in [
            ("10ms..1s", "10ms 100ms 1s"),
            ("0..2s", "0s 1s 2s"),
            ("1..9", "1 5 9"),
            ("0..25%", "0% 12.5% 25%"),
            ("100/s..300/s", "100/s 200/s 300/s"),
            ("1mbit..2mbit", "1000kbit 1500kbit 2000kbit"),
        ] {
            let range: Range = format!("spec.nodes[a].x={given}").parse().unwrap();
            assert_eq!([0.0, 0.5, 1.0].map(|position| range.text(range.at(position))).join(" "), expected);
            assert_eq!(range.path, "spec.nodes[a].x");
        }
        for wrong in ["spec.x", "spec.x=5", "spec.x=2s..1s", "spec.x=1s..1s", "spec.x=1s..5%", "spec.x=-1..3"]
        {
            assert!(wrong.parse::<Range>().is_err(), "{wrong}");
        }
    }
}
