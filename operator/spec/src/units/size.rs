//! Sizes in bytes.

use serde::{Deserialize, Serialize};

use super::{Refusal, number, read};

/// The units of sizes, with the largest first.
const UNITS: [(&str, u64); 7] = [
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("kB", 1_000),
    ("B", 1),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Size(pub u64);

/// Reads `100MB`, `1.5 GiB` or `512Mi`.
pub fn parse_size(text: &str) -> Result<Size, String> {
    read(text, "is not a size: write `100MB` or `1GiB`", |text| {
        let (number, unit) = number::split(text);
        let unit = if unit.ends_with(['i', 'I']) { format!("{unit}B") } else { unit.to_owned() };
        let known = UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&unit));
        known
            .and_then(|(_, bytes)| number::times(number, *bytes))
            .filter(|bytes| *bytes < 1 << 60)
            .map(Size)
            .ok_or(Refusal::Malformed)
    })
}

impl TryFrom<String> for Size {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        parse_size(&text)
    }
}

impl From<Size> for String {
    fn from(Size(bytes): Size) -> Self {
        let (name, unit) =
            UNITS.into_iter().find(|(_, unit)| bytes.is_multiple_of(*unit)).unwrap_or(("B", 1));
        format!("{}{name}", bytes / unit)
    }
}
