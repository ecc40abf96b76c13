//! The messages on the sockets for scripts, patches and `setup`. Each consists of one byte for its kind, four
//! for its length, and that many bytes.

use std::{
    fs,
    io::{self, ErrorKind, Read},
    os::unix::{fs::PermissionsExt as _, net::UnixListener},
    path::Path,
};

pub const HEADER_BYTES: usize = 5;
/// The mode of a socket. A pod's containers have different users, and none has the capability to ignore
/// permission bits. Only those containers can reach the socket's folder.
const ALL_USERS: u32 = 0o666;

/// Listens for the other containers of a pod, and replaces the socket file of an earlier process.
pub fn listen(path: &Path) -> io::Result<UnixListener> {
    crate::launch::remove(path)?;
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(ALL_USERS))?;
    Ok(listener)
}

pub(crate) fn encode(kind: u8, body: &[u8]) -> Vec<u8> {
    // No reader accepts the largest length.
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
    [&[kind][..], &length.to_be_bytes(), body].concat()
}

/// Returns the kind and the length of a message.
pub fn decode_header(header: [u8; HEADER_BYTES], max_bytes: usize) -> io::Result<(u8, usize)> {
    let [kind, length @ ..] = header;
    let length = u32::from_be_bytes(length) as usize;
    if length > max_bytes {
        return Err(io::Error::new(
            ErrorKind::InvalidData,
            format!("a message has more than {max_bytes} bytes"),
        ));
    }
    Ok((kind, length))
}

pub(crate) fn read(mut from: impl Read, max_bytes: usize) -> io::Result<(u8, Vec<u8>)> {
    let mut header = [0; HEADER_BYTES];
    from.read_exact(&mut header)?;
    let (kind, length) = decode_header(header, max_bytes)?;
    let mut body = vec![0; length];
    from.read_exact(&mut body)?;
    Ok((kind, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_message_within_the_limit_is_read() {
        for length in [1, 255, 256, 300] {
            let body: Vec<u8> = (0..=u8::MAX).cycle().take(length).collect();
            let bytes = encode(7, &body);
            assert_eq!(read(&bytes[..], length).unwrap(), (7, body));
            read(&bytes[..], length - 1).unwrap_err();
            assert!((0..bytes.len()).all(|end| read(&bytes[..end], length).is_err()));
        }
    }
}
