//! Finds out which parts of a file have blocks on the disk.

use std::{
    fs::File,
    io,
    ops::Range,
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
    path::Path,
};

use nix::{
    errno::Errno,
    libc,
    unistd::{Whence, lseek},
};

use crate::model::PAGE;

const FS_IOC_FIEMAP: libc::Ioctl = 0xc020_660b_u32 as libc::Ioctl;
const EXTENTS_PER_CALL: usize = 32;

/// The kernel's `struct fiemap`.
#[derive(Default)]
#[repr(C)]
struct ExtentMap {
    start: u64,
    length: u64,
    flags: u32,
    filled: u32,
    capacity: u32,
    reserved: u32,
    extents: [Extent; EXTENTS_PER_CALL],
}

/// The kernel's `struct fiemap_extent`.
#[derive(Default)]
#[repr(C)]
struct Extent {
    logical: u64,
    physical: u64,
    length: u64,
    rest: [u64; 4],
}

/// Returns the parts of the file that are not holes. Reserved space that was never written may count as a hole.
pub fn data(file: &File) -> io::Result<Vec<Range<u64>>> {
    let mut ranges = Vec::new();
    let mut offset = 0;
    loop {
        let next = lseek(file, offset, Whence::SeekData)
            .and_then(|start| Ok((start, lseek(file, start, Whence::SeekHole)?)));
        match next {
            Ok((start, end)) => {
                ranges.push(start as u64..end as u64);
                offset = end.max(start + 1);
            }
            Err(Errno::ENXIO) => return Ok(ranges),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns whether a write to the range would need a new block.
pub fn needs_blocks(path: &Path, range: &Range<u64>) -> io::Result<bool> {
    let file = File::open(path)?;
    let missing = |parts: &[Range<u64>]| {
        let overlap = |part: &Range<u64>| part.end.min(range.end).saturating_sub(part.start.max(range.start));
        (range.end - range.start).saturating_sub(parts.iter().map(overlap).sum())
    };
    if let Some(extents) = extents(&file, range) {
        return Ok(missing(&extents) > 0);
    }
    // Such a file system does not say where the reserved space is, so any write may use it.
    let data: Vec<_> =
        data(&file)?.into_iter().map(|part| part.start..part.end.next_multiple_of(PAGE)).collect();
    Ok(missing(&data) > (512 * file.metadata()?.blocks()).saturating_sub(length(&data)))
}

/// Returns the space that the file has for its data. Unlike the count of its blocks, this does not grow when the
/// file system adds blocks of its own.
pub fn allocated(file: &File) -> io::Result<u64> {
    match extents(file, &(0..u64::MAX)) {
        Some(extents) => Ok(length(&extents)),
        None => Ok(512 * file.metadata()?.blocks()),
    }
}

pub fn length(ranges: &[Range<u64>]) -> u64 {
    ranges.iter().map(|range| range.end - range.start).sum()
}

/// Returns the extents that overlap with the range, including reserved and delayed ones. Returns `None` if the file
/// system does not report them, as tmpfs does not.
#[allow(unsafe_code, reason = "nix does not wrap this ioctl")]
fn extents(file: &File, range: &Range<u64>) -> Option<Vec<Range<u64>>> {
    let mut extents = Vec::new();
    let mut start = range.start;
    while start < range.end {
        let capacity = EXTENTS_PER_CALL as u32;
        let mut map = ExtentMap { start, length: range.end - start, capacity, ..ExtentMap::default() };
        // SAFETY: The request writes to the header, and to at most `capacity` extents behind it.
        Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP, &raw mut map) }).ok()?;
        for extent in map.extents.iter().take(map.filled as usize) {
            let end = extent.logical + extent.length;
            extents.push(extent.logical.max(start)..end.max(start));
            start = start.max(end);
        }
        if map.filled < capacity {
            break;
        }
    }
    Some(extents)
}
