//! Decodes the text of a file.

use std::borrow::Cow;

use crate::tree::MAX_BYTES;

/// The reason why bytes cannot be decoded as text. Each message is meant to follow `cannot read FILE: `.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("it is larger than {} KiB, which is the limit for one file", MAX_BYTES >> 10)]
    TooLarge,
    #[error("line {line} is not text in UTF-8: save the file as UTF-8, or a spreadsheet as `CSV UTF-8`")]
    NotText { line: usize },
}

/// Decodes UTF-8, or the encoding that a byte-order mark names.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    // The caller may have stopped reading just past the limit, even within a character.
    if bytes.len() > MAX_BYTES {
        return Err(DecodeError::TooLarge);
    }
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // Some parsers stop at a zero byte, and would drop the rest without an error.
    match text.find(|one| one == '\0' || (is_malformed && one == char::REPLACEMENT_CHARACTER)) {
        Some(at) => Err(DecodeError::NotText { line: text[..at].matches('\n').count() + 1 }),
        None => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Größe \u{fffd}\r\nfrom;to\n";

    fn utf16(mark: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        [mark, TEXT].concat().encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_byte_order_mark_names_the_encoding() {
        let marked = ["\u{feff}", TEXT].concat().into_bytes();
        let [little, big] = [u16::to_le_bytes, u16::to_be_bytes].map(|order| utf16("\u{feff}", order));
        for bytes in [TEXT.into(), marked, little, big] {
            assert_eq!(decode(&bytes).as_deref(), Ok(TEXT), "{bytes:?}");
        }
    }

    #[test]
    fn other_bytes_are_refused_with_their_line() {
        let unmarked = utf16("", u16::to_le_bytes);
        let refused: [(&[u8], usize); 5] = [
            (b"from;to\r\n# Gr\xf6\xdfe\r\n", 2),
            (&unmarked, 1),
            (b"PK\x03\x04\x14\0", 1),
            (b"\xff\xfea\0\n\0b", 2),
            (b"from\nto\0\n", 2),
        ];
        for (bytes, line) in refused {
            assert_eq!(decode(bytes), Err(DecodeError::NotText { line }), "{bytes:?}");
        }
        assert_eq!(decode(&vec![b'x'; MAX_BYTES + 1]), Err(DecodeError::TooLarge));
    }
}
