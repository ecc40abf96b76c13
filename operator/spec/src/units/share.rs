//! Parses and formats percentages, such as the share of packets that a link loses.

use super::{Refusal, number, read};

/// A share between 0% and 100%. It is stored in millionths, and written as a percentage such as `2%` or
/// `0.05%`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Share(u32);

impl Share {
    pub const ALL: Self = Self(1_000_000);

    pub fn millionths(share: u32) -> Self {
        Self(share.min(Self::ALL.0))
    }

    /// Returns this share of a number, rounded down.
    pub fn of(self, whole: usize) -> usize {
        whole.saturating_mul(self.0 as usize) / Self::ALL.0 as usize
    }

    pub fn as_millionths(self) -> u32 {
        self.0
    }
}

impl std::fmt::Display for Share {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (whole, parts) = (self.0 / 10_000, self.0 % 10_000);
        let parts = format!("{parts:04}");
        let parts = parts.trim_end_matches('0');
        if parts.is_empty() { write!(f, "{whole}%") } else { write!(f, "{whole}.{parts}%") }
    }
}

/// Reads `2%`, `0.05 %`, `0,5%`; zero needs no `%`. The error says what to write instead.
pub fn parse_share(text: &str) -> Result<Share, String> {
    read(text, "is not a share: write `2%` or `0.05%`, at most `100%`", share)
}

fn share(text: &str) -> Result<Share, Refusal> {
    let (number, sign) = number::split(text);
    let scaled_by = |unit: u64| {
        let millionths = u32::try_from(number::times(number, unit)?).ok()?;
        (millionths <= Share::ALL.0).then_some(Share(millionths))
    };
    match sign.to_lowercase().as_str() {
        "%" | "percent" | "pct" => scaled_by(10_000).ok_or(Refusal::Malformed),
        "" if number::times(number, 1) == Some(0) => Ok(Share::default()),
        "" => {
            // `0.02` can mean 2% or 0.02%, but `10` only 10%.
            let part = scaled_by(1_000_000).filter(|part| *part < Share::ALL).map(|part| part.to_string());
            let instead = part.into_iter().chain([format!("{number}%")]).collect();
            Err(Refusal::Ambiguous("is not a share", instead))
        }
        _ => Err(Refusal::Malformed),
    }
}

impl serde::Serialize for Share {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for Share {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        parse_share(&text).map_err(serde::de::Error::custom)
    }
}
