//! Units as people write them: `500ms`, `1.5 s`, `10 %`, `100 Mbit/s`. Ambiguous values are refused, and the
//! error says how to write each meaning.

mod duration;
pub(crate) mod number;
mod rate;
mod share;
mod size;

pub use duration::{
    MAX_DURATION, Offset, format_duration, parse_duration, parse_milliseconds, parse_offset, serde_duration,
    serde_duration_option,
};
pub use rate::{format_bits, format_measured_bits, parse_bits, parse_rate, serde_bits_option};
pub use share::{Share, parse_share};
pub use size::{Size, parse_size};

/// The maximum length of a value with a unit, in bytes. It is enough for five units with long names.
pub(crate) const MAX_TEXT: usize = 80;

/// The reason why a text is not a valid value.
enum Refusal {
    /// The text does not have the form of such a value.
    Malformed,
    /// The text has the right form, but its value is out of range.
    OutOfRange(&'static str),
    /// The text has no unit or has several meanings. The list contains the texts to suggest instead.
    Ambiguous(&'static str, Vec<String>),
}

/// Reads `text` with `parse`, which only has to handle decimal dots. `form` is the end of the message for a
/// malformed text. An error only suggests values that `parse` accepts.
fn read<T>(text: &str, form: &str, parse: impl Fn(&str) -> Result<T, Refusal>) -> Result<T, String> {
    let meanings = if text.len() <= MAX_TEXT { number::meanings(text.trim()) } else { Vec::new() };
    let refusal = match meanings.as_slice() {
        [] => Refusal::Malformed,
        [meaning] => match parse(meaning) {
            Ok(value) => return Ok(value),
            Err(refusal) => refusal,
        },
        _ => Refusal::Ambiguous("can mean two things", meanings),
    };
    let why = match refusal {
        Refusal::Malformed => form.to_owned(),
        Refusal::OutOfRange(why) => why.to_owned(),
        Refusal::Ambiguous(why, instead) => {
            let accepted = instead.iter().filter(|text| parse(text).is_ok());
            let quoted: Vec<String> = accepted.map(|text| format!("`{text}`")).collect();
            if quoted.is_empty() { form.to_owned() } else { format!("{why}: write {}", quoted.join(" or ")) }
        }
    };
    Err(format!("`{}` {why}", clip(text)))
}

/// Shortens a value for a message.
pub(crate) fn clip(text: &str) -> String {
    const SHOWN: usize = 60;
    if text.chars().nth(SHOWN).is_none() {
        return text.escape_debug().to_string();
    }
    let head: String = text.chars().take(SHOWN).collect();
    format!("{}...", head.escape_debug())
}
