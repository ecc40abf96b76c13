//! Decodes the text of a file, in any encoding that editors and spreadsheets save.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::tree::MAX_BYTES;

/// The reason why bytes cannot be decoded as text. Each message is meant to follow `cannot read FILE: `.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("it is a spreadsheet workbook or another archive, not text: save the sheet as CSV")]
    Archive,
    #[error("it is compressed: unpack it first")]
    Compressed,
    #[error("it is text in UTF-32: save it as UTF-8")]
    Utf32,
    #[error("it begins as text in UTF-16, but the rest is damaged: save it again, as UTF-8")]
    Damaged,
    #[error("it is larger than {} KiB", MAX_BYTES >> 10)]
    TooLarge,
    #[error("it is not text: line {line} has a zero byte")]
    Binary { line: usize },
}

/// Decodes UTF-8 or UTF-16, and strips the byte-order mark if there is one. Any other input is decoded as
/// Windows-1252.
///
/// Windows-1252 is a guess among many code pages. They differ only outside ASCII, and names and numbers must
/// be ASCII, so a wrong guess only affects comments and titles.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    match bytes {
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => return Err(DecodeError::Archive),
        [0x1f, 0x8b, ..] => return Err(DecodeError::Compressed),
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(DecodeError::Utf32),
        _ => {}
    }
    let text = match Encoding::for_bom(bytes) {
        Some((encoding, mark)) if encoding != encoding_rs::UTF_8 => utf16(encoding, &bytes[mark..])?,
        marked => {
            let bytes = &bytes[marked.map_or(0, |(_, mark)| mark)..];
            match bytes {
                // Every file begins with an ASCII character, so a zero byte means UTF-16.
                [0, 1..=u8::MAX, ..] => utf16(UTF_16BE, bytes)?,
                [1..=u8::MAX, 0, ..] => utf16(UTF_16LE, bytes)?,
                _ => std::str::from_utf8(bytes)
                    .map_or_else(|_| WINDOWS_1252.decode_without_bom_handling(bytes).0, Cow::Borrowed),
            }
        }
    };
    // Some parsers stop at a zero byte, and would drop the rest without an error.
    match text.find('\0') {
        Some(at) => Err(DecodeError::Binary { line: text[..at].matches('\n').count() + 1 }),
        None => Ok(text),
    }
}

/// Decodes UTF-16. The size is checked first, because the caller may have stopped reading at the limit, and a
/// truncated text would look damaged or complete.
fn utf16<'a>(encoding: &'static Encoding, bytes: &'a [u8]) -> Result<Cow<'a, str>, DecodeError> {
    if bytes.len() > MAX_BYTES {
        return Err(DecodeError::TooLarge);
    }
    encoding.decode_without_bom_handling_and_without_replacement(bytes).ok_or(DecodeError::Damaged)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Größe\r\nfrom;to\n";

    fn encoded(mark: &[u8], units: impl Iterator<Item = [u8; 2]>) -> Vec<u8> {
        mark.iter().copied().chain(units.flatten()).collect()
    }

    #[test]
    fn every_encoding_is_decoded_to_the_same_text() {
        let little = |mark: &[u8]| encoded(mark, TEXT.encode_utf16().map(u16::to_le_bytes));
        let big = |mark: &[u8]| encoded(mark, TEXT.encode_utf16().map(u16::to_be_bytes));
        let saved = [
            TEXT.as_bytes().to_vec(),
            ["\u{feff}", TEXT].concat().into_bytes(),
            little(&[0xff, 0xfe]),
            little(&[]),
            big(&[0xfe, 0xff]),
            big(&[]),
            b"# Gr\xf6\xdfe\r\nfrom;to\n".to_vec(),
        ];
        for bytes in saved {
            assert_eq!(decode(&bytes).as_deref(), Ok(TEXT), "{bytes:?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
        assert!(matches!(decode(b"a"), Ok(Cow::Borrowed("a"))), "UTF-8 is not copied");
    }

    #[test]
    fn bytes_that_are_not_text_are_refused_by_kind() {
        let large = encoded(&[0xff, 0xfe], std::iter::repeat_n([b'x', 0], MAX_BYTES / 2 + 1));
        let refused: [(&[u8], DecodeError); 7] = [
            (b"PK\x03\x04\x14\0", DecodeError::Archive),
            (b"\x1f\x8b\x08\0", DecodeError::Compressed),
            (b"\xff\xfe\0\0a\0\0\0", DecodeError::Utf32),
            (b"\xff\xfea\0b", DecodeError::Damaged),
            (b"\xff\xfe\0\xd8a\0", DecodeError::Damaged),
            (b"from\nto\0\n", DecodeError::Binary { line: 2 }),
            (&large, DecodeError::TooLarge),
        ];
        for (bytes, why) in refused {
            assert_eq!(decode(bytes), Err(why), "{:?}", &bytes[..bytes.len().min(9)]);
        }
    }
}
