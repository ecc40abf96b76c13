//! Durations, and offsets of clocks.

use std::fmt::Write as _;
use std::time::Duration;

use super::{Refusal, number, read};

/// The longest valid duration. It is one year, so that the sum of a few durations cannot overflow.
pub const MAX_DURATION: Duration = Duration::from_hours(365 * 24);

/// The names of each unit and its length in microseconds, in the order in which a value must list them. The
/// first name of each unit is used for output.
const UNITS: [(&[&str], u64); 6] = [
    (&["d", "day", "days"], 86_400_000_000),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600_000_000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000_000),
    (&["s", "sec", "secs", "second", "seconds"], 1_000_000),
    (&["ms", "msec", "msecs", "millisecond", "milliseconds"], 1_000),
    // The micro sign and the Greek letter look the same.
    (&["us", "\u{b5}s", "\u{3bc}s", "usec", "usecs", "microsecond", "microseconds"], 1),
];

/// Reads `500ms`, `20 s`, `1m30s`, `1,5s`; zero needs no unit. The error says what to write instead.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let form = "is not a duration: write a number and a unit, as in `500ms`, `20s` or `1m30s`";
    read(text, form, duration)
}

fn duration(text: &str) -> Result<Duration, Refusal> {
    if number::times(text, 1) == Some(0) {
        return Ok(Duration::ZERO);
    }
    let mut micros = 0;
    let mut rest = text;
    let mut next_unit = 0;
    while next_unit == 0 || !rest.is_empty() {
        let (number, tail) = number::split(rest);
        let (name, tail) = tail.split_at(tail.find(|c: char| !c.is_alphabetic()).unwrap_or(tail.len()));
        if name.is_empty() && tail.is_empty() && !number.is_empty() {
            return Err(Refusal::Ambiguous("has no unit", vec![format!("{text}ms"), format!("{text}s")]));
        }
        if name == "M" {
            let instead = ["m", "ms"].map(|unit| text.replacen(name, unit, 1));
            return Err(Refusal::Ambiguous("can mean minutes or milliseconds", instead.into()));
        }
        let name = name.to_lowercase();
        let place = UNITS.iter().position(|(names, _)| names.contains(&name.as_str()));
        let place = place.filter(|place| *place >= next_unit).ok_or(Refusal::Malformed)?;
        micros += number::times(number, UNITS[place].1).ok_or(Refusal::Malformed)?;
        next_unit = place + 1;
        rest = tail.trim_start();
    }
    let duration = Duration::from_micros(micros);
    if duration > MAX_DURATION {
        return Err(Refusal::OutOfRange("is too long: the maximum is `365d`"));
    }
    Ok(duration)
}

/// Reads a number of milliseconds without a unit, such as `73.5`, or a duration. Rounded to whole
/// microseconds.
pub fn parse_milliseconds(text: &str) -> Result<Duration, String> {
    let form = "is not a number of milliseconds, such as `73.5`";
    read(text, form, |text| match number::times(text, 1_000).map(Duration::from_micros) {
        Some(time) if time <= MAX_DURATION => Ok(time),
        Some(_) => Err(Refusal::Malformed),
        None => duration(text).map_err(|_| Refusal::Malformed),
    })
}

/// Returns the shortest text that [`parse_duration`] reads back as the same value, in whole microseconds.
pub fn format_duration(duration: Duration) -> String {
    let mut micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
    if micros == 0 {
        return "0s".to_owned();
    }
    let mut text = String::new();
    for (names, unit) in &UNITS[..5] {
        let name = names[0];
        let mut count = (micros / unit).to_string();
        micros %= unit;
        if name == "ms" && micros > 0 {
            let fraction = format!("{micros:03}");
            count.push('.');
            count.push_str(fraction.trim_end_matches('0'));
            micros = 0;
        }
        if count != "0" {
            write!(text, "{count}{name}").expect("writing to a String succeeds");
        }
    }
    text
}

/// The amount by which a clock is shifted, in whole milliseconds. It is negative if the clock is behind, and
/// is written like `2s` or `-500ms`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Offset(i64);

impl Offset {
    pub fn millis(offset: i64) -> Self {
        Self(offset)
    }

    pub fn as_millis(self) -> i64 {
        self.0
    }

    /// Returns the size of the offset, without its sign.
    pub fn abs(self) -> Duration {
        Duration::from_millis(self.0.unsigned_abs())
    }
}

impl std::fmt::Display for Offset {
    /// Writes a text such as `+2s` or `-500ms`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let sign = if self.0 < 0 { '-' } else { '+' };
        write!(f, "{sign}{}", format_duration(self.abs()))
    }
}

/// Reads `2s`, `+2s`, `-500ms`. The error says what to write instead.
pub fn parse_offset(text: &str) -> Result<Offset, String> {
    read(text, "is not an offset: write whole milliseconds, as in `2s` or `-500ms`", offset)
}

fn offset(text: &str) -> Result<Offset, Refusal> {
    // U+2212 is the typographic minus sign.
    let (is_behind, length) = match text.strip_prefix(['-', '\u{2212}']) {
        Some(length) => (true, length),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let length = duration(length.trim_start()).map_err(|_| Refusal::Malformed)?;
    if length.subsec_nanos() % 1_000_000 != 0 {
        return Err(Refusal::Malformed);
    }
    // A year in milliseconds is far from overflow.
    let millis = length.as_millis() as i64;
    Ok(Offset(if is_behind { -millis } else { millis }))
}

impl serde::Serialize for Offset {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for Offset {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        parse_offset(&text).map_err(serde::de::Error::custom)
    }
}

/// Serializes a [`Duration`] as human-readable text.
pub mod serde_duration {
    use serde::{Deserialize, Deserializer, Serializer};
    use std::time::Duration;

    pub fn serialize<S: Serializer>(value: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&super::format_duration(*value))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        let text = String::deserialize(deserializer)?;
        super::parse_duration(&text).map_err(serde::de::Error::custom)
    }
}

/// Serializes an optional [`Duration`] as human-readable text.
pub mod serde_duration_option {
    use serde::{Deserialize, Deserializer, Serializer};
    use std::time::Duration;

    #[allow(clippy::ref_option)] // serde requires this signature
    pub fn serialize<S: Serializer>(value: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        match value {
            Some(value) => serializer.serialize_str(&super::format_duration(*value)),
            None => serializer.serialize_none(),
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        text.map(|text| super::parse_duration(&text).map_err(serde::de::Error::custom)).transpose()
    }
}
