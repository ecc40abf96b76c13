//! Keeps the output of ceremonies for the later runs of a search.
//!
//! The output contains keys, so the cache is a file in memory that has no name. The kernel frees it when the
//! command and its supervisors have exited, even if they were killed.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, Write as _},
    os::fd::{AsFd as _, AsRawFd as _},
    process::Stdio,
};

use blake3::Hash;
use nix::sys::memfd::{MFdFlags, memfd_create};

/// The size of the largest output that is kept.
pub(super) const MAX_ENTRY_BYTES: usize = 64 << 20;
const MAX_BYTES: u64 = 256 << 20;
/// Each entry begins with its key and its length.
const HEADER_BYTES: u64 = (blake3::OUT_LEN + size_of::<u64>()) as u64;

/// The cache that a command shares with the supervisors that it starts.
#[derive(Debug)]
pub struct CeremonyCache {
    file: File,
    max_bytes: u64,
}

enum Lookup {
    /// The file's position is at the entry's contents.
    Found { length: u64 },
    /// `end` is the end of the last complete entry. A supervisor that was killed may have left a part of another.
    Missing { end: u64 },
}

impl CeremonyCache {
    pub fn new() -> io::Result<Self> {
        let file = memfd_create("netsplit-ceremonies", MFdFlags::MFD_CLOEXEC)?.into();
        Ok(Self { file, max_bytes: MAX_BYTES })
    }

    /// Returns the standard input through which a supervisor inherits this cache.
    pub fn to_stdin(&self) -> io::Result<Stdio> {
        self.file.try_clone().map(Stdio::from)
    }

    /// Takes the cache from the standard input, if it is there, so that no child of this process inherits it.
    pub(crate) fn take_from_stdin() -> io::Result<Option<Self>> {
        let file = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        if !file.metadata()?.is_file() {
            return Ok(None);
        }
        nix::unistd::dup2_stdin(File::open("/dev/null")?)?;
        Ok(Some(Self { file, max_bytes: MAX_BYTES }))
    }

    pub(super) fn get(&self, key: Hash) -> io::Result<Option<Vec<u8>>> {
        let mut file = self.lock()?;
        let Lookup::Found { length } = find(&mut file, key)? else { return Ok(None) };
        let mut contents = vec![0; length as usize];
        file.read_exact(&mut contents)?;
        Ok(Some(contents))
    }

    /// Adds an entry. A full cache is emptied first, because a search rarely returns to old inputs.
    pub(super) fn insert(&self, key: Hash, contents: &[u8]) -> io::Result<()> {
        let mut file = self.lock()?;
        let Lookup::Missing { end } = find(&mut file, key)? else { return Ok(()) };
        let length = contents.len() as u64;
        file.set_len(if end + HEADER_BYTES + length > self.max_bytes { 0 } else { end })?;
        file.write_all(key.as_bytes())?;
        file.write_all(&length.to_le_bytes())?;
        file.write_all(contents)
    }

    /// Opens the file again, because inherited descriptors share their lock and their position.
    fn lock(&self) -> io::Result<File> {
        let path = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        let file = File::options().read(true).append(true).open(path)?;
        file.lock()?;
        Ok(file)
    }
}

fn find(file: &mut File, wanted: Hash) -> io::Result<Lookup> {
    let size = file.metadata()?.len();
    let mut end = 0;
    while end + HEADER_BYTES <= size {
        let mut key = [0; blake3::OUT_LEN];
        let mut length = [0; size_of::<u64>()];
        file.read_exact(&mut key)?;
        file.read_exact(&mut length)?;
        let length = u64::from_le_bytes(length);
        if length > size - end - HEADER_BYTES {
            break;
        }
        if wanted == key {
            return Ok(Lookup::Found { length });
        }
        end = file.seek(io::SeekFrom::Start(end + HEADER_BYTES + length))?;
    }
    Ok(Lookup::Missing { end })
}

#[cfg(test)]
mod tests {
    use blake3::hash;

    use super::*;

    fn insert(cache: &CeremonyCache, contents: &[u8]) {
        cache.insert(hash(contents), contents).unwrap();
    }

    fn has(cache: &CeremonyCache, contents: &[u8]) -> bool {
        cache.get(hash(contents)).unwrap().inspect(|found| assert_eq!(found, contents)).is_some()
    }

    #[test]
    fn an_entry_that_was_cut_off_anywhere_is_ignored_and_overwritten() {
        for missing in 1..=HEADER_BYTES + 3 {
            let cache = CeremonyCache::new().unwrap();
            insert(&cache, b"one");
            insert(&cache, b"two");
            cache.file.set_len(2 * (HEADER_BYTES + 3) - missing).unwrap();
            assert!(!has(&cache, b"two"));
            insert(&cache, b"six");
            assert_eq!([b"one", b"two", b"six"].map(|entry| has(&cache, entry)), [true, false, true]);
        }
    }

    #[test]
    fn a_full_cache_is_emptied() {
        let cache = CeremonyCache { max_bytes: 2 * (HEADER_BYTES + 1), ..CeremonyCache::new().unwrap() };
        for entry in [b"a", b"b", b"c", b"d"] {
            insert(&cache, entry);
        }
        assert_eq!([b"a", b"b", b"c", b"d"].map(|entry| has(&cache, entry)), [false, false, true, true]);
    }

    #[test]
    fn users_of_one_descriptor_exclude_each_other() {
        let cache = CeremonyCache::new().unwrap();
        let _locked = cache.lock().unwrap();
        assert!(cache.file.try_lock().is_err());
    }
}
