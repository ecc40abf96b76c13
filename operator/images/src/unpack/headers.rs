//! Limits the size of tar headers. The `tar` crate reads long names and PAX records into memory, however
//! large they claim to be.

use std::cell::Cell;
use std::io::{self, Read, Seek, SeekFrom};

use crate::limits::HEADER_BYTES;

#[derive(Default)]
pub(crate) struct HeaderGuard {
    /// How much may still be read, while headers are being read.
    left: Cell<Option<u64>>,
}

impl HeaderGuard {
    pub(crate) fn wrap<R>(&self, source: R) -> Guarded<'_, R> {
        Guarded { source, guard: self }
    }

    /// Returns the next entry. Unless the archive can seek, the previous entry must have been read to its end.
    pub(crate) fn next<T>(&self, entries: &mut impl Iterator<Item = io::Result<T>>) -> io::Result<Option<T>> {
        self.left.set(Some(HEADER_BYTES));
        let entry = entries.next().transpose();
        self.left.set(None);
        entry
    }
}

pub(crate) struct Guarded<'a, R> {
    source: R,
    guard: &'a HeaderGuard,
}

impl<R: Read> Read for Guarded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(buffer)?;
        if let Some(left) = self.guard.left.get() {
            let too_long =
                || io::Error::other(format!("the headers of an entry exceed {HEADER_BYTES} bytes"));
            self.guard.left.set(Some(left.checked_sub(length as u64).ok_or_else(too_long)?));
        }
        Ok(length)
    }
}

impl<R: Seek> Seek for Guarded<'_, R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.source.seek(position)
    }
}
