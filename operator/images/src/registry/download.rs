//! Reads a layer from a registry, and resumes where a broken connection left off.

use std::io::{self, Read};

use ureq::BodyReader;
use ureq::http::Method;

use super::{Registry, retry};
use crate::Error;
use crate::digest::Digest;
use crate::documents::Descriptor;

pub(super) struct Download<'a> {
    registry: &'a Registry<'a>,
    digest: Digest,
    size: u64,
    position: u64,
    body: Option<BodyReader<'static>>,
}

impl<'a> Download<'a> {
    pub(super) fn new(registry: &'a Registry<'a>, layer: &Descriptor) -> Self {
        Self { registry, digest: layer.digest.clone(), size: layer.size, position: 0, body: None }
    }

    fn open(&self) -> Result<BodyReader<'static>, Error> {
        let range = format!("bytes={}-", self.position);
        let headers = if self.position > 0 { &[("range", range.as_str())][..] } else { &[] };
        let reply = self.registry.send(Method::GET, &format!("blobs/{}", self.digest), headers)?;
        let reply = self.registry.check(reply, &format!("the layer {}", self.digest))?;
        // A server may ignore the range and start again from the beginning.
        let repeated = if reply.status() == 206 { 0 } else { self.position };
        let mut body = reply.into_reader();
        io::copy(&mut body.by_ref().take(repeated), &mut io::sink()).map_err(|error| self.broken(&error))?;
        Ok(body)
    }

    fn read_once(&mut self, buffer: &mut [u8]) -> Result<usize, Error> {
        let mut body = self.body.take().map_or_else(|| self.open(), Ok)?;
        let length = body.read(buffer).map_err(|error| self.broken(&error))?;
        if length == 0 {
            return Err(self.broken(&io::ErrorKind::UnexpectedEof.into()));
        }
        self.position += length as u64;
        self.body = Some(body);
        Ok(length)
    }

    fn broken(&self, error: &io::Error) -> Error {
        let reason = format!(
            "the download of a layer broke off after {} of {} bytes: {error}",
            self.position, self.size
        );
        Error::Unreachable { host: self.registry.name.registry.clone(), reason }
    }
}

impl Read for Download<'_> {
    /// Each read has its own attempts, so a download goes on for as long as it makes progress.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = (self.size - self.position).min(buffer.len() as u64) as usize;
        if wanted == 0 {
            return Ok(0);
        }
        retry(|| self.read_once(&mut buffer[..wanted])).map_err(io::Error::other)
    }
}
