//! The binary messages of the listener and the shim. On a socket, each is a *frame*: four bytes for its length, and
//! then the message in postcard's encoding.
//!
//! That encoding has no names of fields, so use it only between programs of one release, and never for stored data.

use std::io::{self, ErrorKind, Read};

use serde::{Serialize, de::DeserializeOwned};

const HEADER_BYTES: usize = 4;

/// Encodes a message without its length, for a file. Its paths must be marked with [`path`].
pub fn to_bytes(message: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(message).expect("messages are plain data, and their paths are bytes")
}

pub fn from_bytes<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let malformed =
        |error| io::Error::new(ErrorKind::InvalidData, format!("a message is malformed: {error}"));
    postcard::from_bytes_exact(bytes).map_err(malformed)
}

pub fn encode(message: &impl Serialize) -> Vec<u8> {
    let body = to_bytes(message);
    // No reader accepts the largest length.
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes()[..], &body].concat()
}

/// Waits for the next frame, and reads nothing after it.
pub fn read<T: DeserializeOwned>(mut from: impl Read, max_bytes: usize) -> io::Result<T> {
    let mut header = [0; HEADER_BYTES];
    from.read_exact(&mut header)?;
    let mut body = vec![0; length(header, max_bytes)?];
    from.read_exact(&mut body)?;
    from_bytes(&body)
}

/// Removes the first frame from the bytes that were received. Returns `None` while it is incomplete.
pub fn take<T: DeserializeOwned>(received: &mut Vec<u8>, max_bytes: usize) -> io::Result<Option<T>> {
    let Some((header, rest)) = received.split_first_chunk() else { return Ok(None) };
    let Some(body) = rest.get(..length(*header, max_bytes)?) else { return Ok(None) };
    let (message, end) = (from_bytes(body)?, HEADER_BYTES + body.len());
    received.drain(..end);
    Ok(Some(message))
}

fn length(header: [u8; HEADER_BYTES], max_bytes: usize) -> io::Result<usize> {
    let too_long =
        || io::Error::new(ErrorKind::InvalidData, format!("a message has more than {max_bytes} bytes"));
    Some(u32::from_be_bytes(header) as usize).filter(|length| *length <= max_bytes).ok_or_else(too_long)
}

/// Serializes a field of type `PathBuf` as bytes. By itself, serde refuses a path that is not UTF-8.
pub mod path {
    use std::{
        ffi::OsString,
        path::{Path, PathBuf},
    };

    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    pub fn serialize<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
        path.as_os_str().serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<PathBuf, D::Error> {
        OsString::deserialize(deserializer).map(PathBuf::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_message_within_the_limit_is_read() {
        for count in [1, 255, 256, 300] {
            let message: Vec<u8> = (0..=u8::MAX).cycle().take(count).collect();
            let bytes = encode(&message);
            let length = bytes.len() - HEADER_BYTES;
            assert_eq!(read::<Vec<u8>>(&bytes[..], length).unwrap(), message);
            read::<Vec<u8>>(&bytes[..], length - 1).unwrap_err();
            take::<Vec<u8>>(&mut bytes[..HEADER_BYTES].to_vec(), length - 1).unwrap_err();
            for end in 0..bytes.len() {
                read::<Vec<u8>>(&bytes[..end], length).unwrap_err();
                assert_eq!(take::<Vec<u8>>(&mut bytes[..end].to_vec(), length).unwrap(), None);
            }
            let mut two = bytes.repeat(2);
            assert_eq!((take(&mut two, length).unwrap(), two), (Some(message), bytes));
        }
    }

    #[test]
    fn a_message_with_more_fields_is_malformed() {
        from_bytes::<u8>(&to_bytes(&(1u8, 2u8))).unwrap_err();
    }
}
