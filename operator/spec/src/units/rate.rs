//! Rates: transfers or bits per second.

use super::{Refusal, number, read};

/// Reads a whole number per second: `500/s`, `500`, `120/m` (a multiple of 60).
pub fn parse_rate(text: &str) -> Result<u64, String> {
    read(text, "is not a rate: write a whole number per second, as in `500/s`", rate)
}

fn rate(text: &str) -> Result<u64, Refusal> {
    let (number, unit) = number::split(text);
    let number: u64 = number.parse().map_err(|_| Refusal::Malformed)?;
    let unit = unit.to_lowercase();
    let per = unit.strip_prefix('/').or_else(|| unit.strip_prefix("per ")).map(str::trim_start);
    match per {
        None if unit.is_empty() || unit == "tps" => Ok(number),
        Some("s" | "sec" | "second") => Ok(number),
        Some("m" | "min" | "minute") if number.is_multiple_of(60) => Ok(number / 60),
        _ => Err(Refusal::Malformed),
    }
}

/// The units of bit rates. The largest comes first, because [`format_bits`] tries them in this order.
const BIT_UNITS: [(&str, u64); 4] =
    [("gbit", 1_000_000_000), ("mbit", 1_000_000), ("kbit", 1_000), ("bit", 1)];

/// Reads bits per second: `10mbit`, `1.5 Gbit/s`, `100 Mbps`.
pub fn parse_bits(text: &str) -> Result<u64, String> {
    read(text, "is not a rate of bits: write `10mbit`, `500kbit` or `1gbit` (per second)", bits)
}

fn bits(text: &str) -> Result<u64, Refusal> {
    let (number, written) = number::split(text);
    let lower = written.to_lowercase();
    let a_second =
        ["/s", "/sec", "/second", " per second", "ps"].iter().find_map(|per| lower.strip_suffix(per));
    let unit = a_second.unwrap_or(&lower).trim_end();
    let unit = unit.strip_suffix("bits").map_or_else(|| unit.to_owned(), |size| format!("{size}bit"));
    let times = |unit: &str| {
        let (_, bits) = BIT_UNITS.iter().find(|(name, _)| *name == unit)?;
        number::times(number, *bits)
    };
    // With this capitalization, `Mbps` and `Mb/s` mean bits.
    if unit.ends_with("bit")
        || (a_second.is_some() && ["Kb", "Mb", "Gb"].iter().any(|bits| written.starts_with(bits)))
    {
        let name = if unit.ends_with("bit") { unit } else { format!("{unit}it") };
        return times(&name).ok_or(Refusal::Malformed);
    }
    // `mbps` means bytes in `tc` and bits elsewhere, `10M` means either, and people write `MB/s` for both.
    let name = format!("{}bit", unit.strip_suffix('b').unwrap_or(&unit));
    let bits = times(&name).filter(|_| !unit.is_empty()).ok_or(Refusal::Malformed)?;
    let instead = [bits, bits.saturating_mul(8)].map(format_bits);
    Err(Refusal::Ambiguous("can mean bits or bytes", instead.into()))
}

/// Returns the text that [`parse_bits`] reads back as the same value.
pub fn format_bits(bits: u64) -> String {
    let fits = BIT_UNITS.iter().find(|(_, unit)| bits >= *unit && bits.is_multiple_of(*unit));
    let (name, unit) = fits.unwrap_or(&("bit", 1));
    format!("{}{name}", bits / unit)
}

/// Formats a measured rate with two decimals, as in `9.87mbit`.
pub fn format_measured_bits(bits: u64) -> String {
    let (name, unit) = BIT_UNITS.iter().find(|(_, unit)| bits >= *unit).unwrap_or(&("bit", 1));
    format!("{:.2}{name}", bits as f64 / *unit as f64)
}

/// Serializes an optional bit rate as human-readable text.
pub mod serde_bits_option {
    use serde::{Deserialize, Deserializer, Serializer};

    #[allow(clippy::ref_option, reason = "serde requires this signature")]
    pub fn serialize<S: Serializer>(value: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
        match value {
            Some(value) => serializer.serialize_str(&super::format_bits(*value)),
            None => serializer.serialize_none(),
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        text.map(|text| super::parse_bits(&text).map_err(serde::de::Error::custom)).transpose()
    }
}
