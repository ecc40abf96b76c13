//! Translates system calls into operations on files.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    ops::Range,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use nix::libc;

use super::{
    faults::Needs,
    files::{Folder, Name, Target},
    paths::{self, path_argument},
    space,
};
use crate::listener::call::{Call, mapped_range};

const CWD: u64 = libc::AT_FDCWD as u64;

pub enum Change {
    Write(Range<u64>),
    SyncedWrite(Range<u64>),
    Resize(u64),
    /// Reserves space for the range, and extends the file to at least this size.
    Allocate(Range<u64>, u64),
    /// Moves or zeroes blocks, which the model does not take back.
    Rearrange,
    Map,
    Sync,
    /// An `msync` of this range of the file.
    SyncRange(Range<u64>),
}

pub enum Operation {
    File(Target, Change),
    SyncAll {
        is_inside: bool,
    },
    Create(Name),
    Remove(Name),
    Rename(Name, Name),
    /// A change of names that the model does not take back.
    Irreversible {
        names: Vec<Name>,
        needs_space: bool,
    },
    FreeSpace {
        file: Target,
        buffer: u64,
    },
    /// The call would let the node sync without a system call that the filter sees.
    Refused(&'static str),
    Other,
}

impl Operation {
    /// `is_full` says whether space matters. It takes several calls to find out whether a write needs any.
    pub fn needs(&self, is_full: bool) -> Needs {
        let none = Needs::default();
        let needs_space = |file: &Target, range: &Range<u64>| {
            is_full && space::needs_blocks(&file.link, range).unwrap_or(range.end > file.metadata.len())
        };
        match self {
            Self::File(file, change) if file.is_inside => match change {
                Change::Write(range) | Change::SyncedWrite(range) | Change::Allocate(range, _) => Needs {
                    write: true,
                    space: needs_space(file, range),
                    sync: matches!(change, Change::SyncedWrite(_)),
                },
                Change::Resize(_) | Change::Rearrange => Needs { write: true, ..none },
                Change::Sync | Change::SyncRange(_) => Needs { sync: true, ..none },
                Change::Map => none,
            },
            Self::SyncAll { is_inside } => Needs { sync: *is_inside, ..none },
            Self::Create(name) => Needs { space: name.is_inside && name.metadata.is_none(), ..none },
            Self::Irreversible { needs_space, .. } => Needs { space: *needs_space, ..none },
            _ => none,
        }
    }

    /// Returns the file that a disk fault would name for this operation.
    pub fn path(&self) -> Option<&Path> {
        match self {
            Self::File(Target { path, .. }, _) | Self::Create(Name { path, .. }) => Some(path),
            Self::Irreversible { names, .. } => names.first().map(|name| name.path.as_path()),
            _ => None,
        }
    }
}

/// Returns whether decoding the call looks at names, which another thread may be changing.
pub fn reads_names(call: &Call) -> bool {
    matches!(
        call.number,
        libc::SYS_open
            | libc::SYS_openat
            | libc::SYS_openat2
            | libc::SYS_creat
            | libc::SYS_truncate
            | libc::SYS_rename
            | libc::SYS_renameat
            | libc::SYS_renameat2
            | libc::SYS_unlink
            | libc::SYS_unlinkat
    )
}

/// An error means that the listener does not know what the call does.
pub fn decode(call: &Call, folder: &Folder) -> io::Result<Operation> {
    match (Decoder { call, folder }).operation() {
        Ok(operation) => Ok(operation.unwrap_or(Operation::Other)),
        // The kernel rejects a bad address, a cycle of links or a closed descriptor too.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EFAULT | libc::ELOOP)) => {
            Ok(Operation::Other)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound && call.proc("fd").exists() => {
            Ok(Operation::Other)
        }
        Err(error) => Err(error),
    }
}

/// A part of a shared mapping of a file.
struct SharedMapping<'a> {
    inode: &'a str,
    path: &'a Path,
    /// The offsets in the file.
    range: Range<u64>,
}

impl<'a> SharedMapping<'a> {
    /// Returns the part of a line of `/proc/PID/maps` that lies within these addresses.
    fn within(line: &'a str, addresses: &Range<u64>) -> Option<Self> {
        let map = mapped_range(line)?;
        let (start, end) = (map.start.max(addresses.start), map.end.min(addresses.end));
        let mut fields = line.split(' ');
        if start >= end || !fields.nth(1)?.ends_with('s') {
            return None;
        }
        let offset = u64::from_str_radix(fields.next()?, 16).ok()?;
        let in_file = |address: u64| offset.saturating_add(address - map.start);
        Some(Self {
            inode: fields.nth(1)?,
            path: Path::new(&line[line.find('/')?..]),
            range: in_file(start)..in_file(end),
        })
    }
}

type Decoded = io::Result<Option<Operation>>;

struct Decoder<'a> {
    call: &'a Call,
    folder: &'a Folder,
}

impl Decoder<'_> {
    fn operation(&self) -> Decoded {
        let args = self.call.args;
        let free_space = |file| Operation::FreeSpace { file, buffer: args[1] };
        match self.call.number {
            libc::SYS_write
            | libc::SYS_pwrite64
            | libc::SYS_writev
            | libc::SYS_pwritev
            | libc::SYS_pwritev2
            | libc::SYS_sendfile => self.write(args[0]),
            libc::SYS_splice | libc::SYS_copy_file_range => self.write(args[2]),
            // The kernel rejects these calls, and a node may ignore the error.
            libc::SYS_fsync | libc::SYS_fdatasync | libc::SYS_syncfs
                if self.position_and_flags(args[0])?.1 & libc::O_PATH != 0 =>
            {
                Ok(None)
            }
            libc::SYS_fsync | libc::SYS_fdatasync => self.change(args[0], Change::Sync),
            libc::SYS_sync => Ok(Some(Operation::SyncAll { is_inside: true })),
            libc::SYS_syncfs => {
                let file = self.folder.by_descriptor(self.call, args[0])?;
                Ok(Some(Operation::SyncAll { is_inside: file.is_some_and(|file| file.is_inside) }))
            }
            libc::SYS_msync => self.msync(args[0]..args[0].saturating_add(args[1])),
            libc::SYS_mmap if args[3] as i32 & libc::MAP_ANONYMOUS == 0 => self.change(args[4], Change::Map),
            libc::SYS_ftruncate => self.change(args[0], Change::Resize(args[1])),
            libc::SYS_truncate => {
                Ok(self.file(CWD, args[0])?.map(|file| Operation::File(file, Change::Resize(args[1]))))
            }
            libc::SYS_fallocate => {
                self.fallocate(args[0], args[1] as i32, args[2]..args[2].saturating_add(args[3]))
            }
            libc::SYS_creat => self.open(CWD, args[0], libc::O_CREAT | libc::O_TRUNC),
            libc::SYS_open => self.open(CWD, args[0], args[1] as i32),
            libc::SYS_openat => self.open(args[0], args[1], args[2] as i32),
            libc::SYS_openat2 => {
                let memory = self.call.memory()?;
                let flags = memory.word(args[2], 0)? as i32;
                if flags & (libc::O_CREAT | libc::O_TRUNC) == 0 {
                    Ok(None)
                } else if memory.word(args[2], 2)? & libc::RESOLVE_IN_ROOT == 0 {
                    self.open(args[0], args[1], flags)
                } else {
                    Ok(Some(Operation::Refused("openat2")))
                }
            }
            libc::SYS_rename => self.rename([CWD, args[0], CWD, args[1]], 0),
            libc::SYS_renameat => self.rename([args[0], args[1], args[2], args[3]], 0),
            libc::SYS_renameat2 => self.rename([args[0], args[1], args[2], args[3]], args[4] as u32),
            libc::SYS_unlink | libc::SYS_rmdir => Ok(self.name(CWD, args[0])?.map(Operation::Remove)),
            libc::SYS_unlinkat => Ok(self.name(args[0], args[1])?.map(Operation::Remove)),
            libc::SYS_mkdir | libc::SYS_mknod => self.add_entry(CWD, args[0]),
            libc::SYS_mkdirat | libc::SYS_mknodat => self.add_entry(args[0], args[1]),
            libc::SYS_link | libc::SYS_symlink => self.add_entry(CWD, args[1]),
            libc::SYS_symlinkat => self.add_entry(args[1], args[2]),
            libc::SYS_linkat => self.add_entry(args[2], args[3]),
            libc::SYS_statfs => Ok(self.file(CWD, args[0])?.map(free_space)),
            libc::SYS_fstatfs => Ok(self.folder.by_descriptor(self.call, args[0])?.map(free_space)),
            libc::SYS_io_uring_setup => Ok(Some(Operation::Refused("io_uring_setup"))),
            libc::SYS_io_setup => Ok(Some(Operation::Refused("io_setup"))),
            _ => Ok(None),
        }
    }

    fn name(&self, folder_fd: u64, address: u64) -> io::Result<Option<Name>> {
        self.folder.name(&path_argument(self.call, folder_fd, address)?)
    }

    fn file(&self, folder_fd: u64, address: u64) -> io::Result<Option<Target>> {
        self.folder.by_path(&paths::follow(self.call, path_argument(self.call, folder_fd, address)?)?)
    }

    fn change(&self, fd: u64, change: Change) -> Decoded {
        Ok(self.folder.by_descriptor(self.call, fd)?.map(|file| Operation::File(file, change)))
    }

    fn write(&self, fd: u64) -> Decoded {
        let Some(file) = self.folder.by_descriptor(self.call, fd)? else { return Ok(None) };
        let (position, open_flags) = self.position_and_flags(fd)?;
        let args = self.call.args;
        let (offset, length) = match self.call.number {
            libc::SYS_write => (position, args[2]),
            libc::SYS_pwrite64 => (args[3], args[2]),
            libc::SYS_writev => (position, self.vector_length()?),
            libc::SYS_pwritev2 if args[3] == u64::MAX => (position, self.vector_length()?),
            libc::SYS_pwritev | libc::SYS_pwritev2 => (args[3], self.vector_length()?),
            libc::SYS_sendfile => (position, self.copied_length([args[1], args[2], args[3]])?),
            _ => (self.offset(fd, args[3])?, self.copied_length([args[0], args[1], args[4]])?),
        };
        let call_flags = if self.call.number == libc::SYS_pwritev2 { args[5] as i32 } else { 0 };
        let appends = (open_flags & libc::O_APPEND != 0 && call_flags & libc::RWF_NOAPPEND == 0)
            || call_flags & libc::RWF_APPEND != 0;
        // O_SYNC includes the bit of O_DSYNC.
        let syncs = open_flags & libc::O_DSYNC != 0 || call_flags & (libc::RWF_SYNC | libc::RWF_DSYNC) != 0;
        let start = if appends { file.metadata.len() } else { offset };
        let range = start..start.saturating_add(length);
        Ok(Some(Operation::File(file, if syncs { Change::SyncedWrite(range) } else { Change::Write(range) })))
    }

    /// Returns the offset of a call that takes an optional pointer to it.
    fn offset(&self, fd: u64, pointer: u64) -> io::Result<u64> {
        if pointer == 0 { Ok(self.position_and_flags(fd)?.0) } else { self.call.memory()?.word(pointer, 0) }
    }

    /// Programs ask to copy far more than their source has. Outside of the folder, as in `/proc`, a size may be wrong.
    fn copied_length(&self, [source, offset, asked]: [u64; 3]) -> io::Result<u64> {
        match self.folder.by_descriptor(self.call, source)?.filter(|file| file.is_inside) {
            Some(file) => Ok(asked.min(file.metadata.len().saturating_sub(self.offset(source, offset)?))),
            None => Ok(asked),
        }
    }

    fn position_and_flags(&self, fd: u64) -> io::Result<(u64, i32)> {
        let mut buffer = [0; 64];
        let count = File::open(self.call.proc(format_args!("fdinfo/{}", fd as i32)))?.read(&mut buffer)?;
        let text = String::from_utf8_lossy(&buffer[..count]);
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let position = field("pos:").and_then(|digits| digits.parse().ok());
        let flags = field("flags:").and_then(|digits| i32::from_str_radix(digits, 8).ok());
        position.zip(flags).ok_or_else(|| io::Error::other("its fdinfo has an unknown format"))
    }

    fn vector_length(&self) -> io::Result<u64> {
        let memory = self.call.memory()?;
        (0..self.call.args[2].min(libc::UIO_MAXIOV as u64)).try_fold(0_u64, |sum, index| {
            Ok(sum.saturating_add(memory.word(self.call.args[1], 2 * index + 1)?))
        })
    }

    fn fallocate(&self, fd: u64, mode: i32, range: Range<u64>) -> Decoded {
        const PUNCH_HOLE: i32 = libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE;
        let Some(file) = self.folder.by_descriptor(self.call, fd)? else { return Ok(None) };
        let change = match mode {
            0 => Change::Allocate(range.clone(), range.end),
            libc::FALLOC_FL_KEEP_SIZE => Change::Allocate(range, 0),
            // This only releases reserved space.
            PUNCH_HOLE if range.start >= file.metadata.len() => return Ok(None),
            _ => Change::Rearrange,
        };
        Ok(Some(Operation::File(file, change)))
    }

    /// Counts the call as a sync of all files, unless it certainly covers only one.
    fn msync(&self, addresses: Range<u64>) -> Decoded {
        let maps = fs::read(self.call.proc("maps"))?;
        let maps = String::from_utf8_lossy(&maps);
        let parts: Vec<_> = maps.lines().filter_map(|line| SharedMapping::within(line, &addresses)).collect();
        let Some(first) = parts.first() else { return Ok(None) };
        if parts.iter().all(|part| (part.inode, part.path) == (first.inode, first.path))
            && let Some(file) = self.folder.by_path(&paths::of_mapping(self.call, first.path))?
            // An overlayfs may show two inode numbers for one file. No file of an image has a name in the folder.
            && (first.inode.parse() == Ok(file.metadata.ino()) || (self.call.has_own_root && !file.is_inside))
        {
            let start = parts.iter().map(|part| part.range.start).fold(u64::MAX, u64::min);
            let end = parts.iter().map(|part| part.range.end).fold(0, u64::max).min(file.metadata.len());
            return Ok(Some(Operation::File(file, Change::SyncRange(start..end))));
        }
        Ok(Some(Operation::SyncAll { is_inside: parts.iter().any(|part| self.folder.contains(part.path)) }))
    }

    fn open(&self, folder_fd: u64, address: u64, flags: i32) -> Decoded {
        let path = path_argument(self.call, folder_fd, address)?;
        let exclusive = libc::O_CREAT | libc::O_EXCL;
        let is_exclusive = flags & exclusive == exclusive;
        let path = if is_exclusive { path } else { paths::follow(self.call, path)? };
        if flags & libc::O_TRUNC != 0
            && !is_exclusive
            && let Some(file) = self.folder.by_path(&path)?
        {
            return Ok(Some(Operation::File(file, Change::Resize(0))));
        }
        Ok(self.folder.name(&path)?.filter(|_| flags & libc::O_CREAT != 0).map(|name| {
            // A dangling symbolic link creates a file under another name.
            if name.metadata.is_some() && !path.exists() {
                Operation::Irreversible { needs_space: name.is_inside, names: vec![name] }
            } else {
                Operation::Create(name)
            }
        }))
    }

    fn rename(&self, [from_fd, from, to_fd, to]: [u64; 4], flags: u32) -> Decoded {
        Ok(Some(match (self.name(from_fd, from)?, self.name(to_fd, to)?) {
            (Some(from), Some(to)) if flags & !libc::RENAME_NOREPLACE == 0 => Operation::Rename(from, to),
            (from, to) => {
                Operation::Irreversible { names: from.into_iter().chain(to).collect(), needs_space: false }
            }
        }))
    }

    fn add_entry(&self, folder_fd: u64, address: u64) -> Decoded {
        // Programs often make sure that a folder exists, which changes nothing.
        let name = self
            .name(folder_fd, address)?
            .filter(|name| !name.metadata.as_ref().is_some_and(fs::Metadata::is_dir));
        Ok(name.map(|name| Operation::Irreversible {
            needs_space: name.is_inside && name.metadata.is_none(),
            names: vec![name],
        }))
    }
}
