//! Reads a program's architecture and dynamic loader from its ELF headers.

use std::{
    env::consts::ARCH,
    ffi::OsStr,
    fs::File,
    io,
    os::unix::{ffi::OsStrExt as _, fs::FileExt as _},
    path::PathBuf,
};

use nix::libc::{ELFCLASS64, ELFDATA2LSB, PATH_MAX, PT_INTERP};

pub(super) const MAGIC: &[u8] = b"\x7fELF";
/// The values of `e_machine`, with the names that Rust has for them.
const ARCHITECTURES: [(u16, &str); 8] = [
    (3, "x86"),
    (21, "powerpc64"),
    (22, "s390x"),
    (40, "arm"),
    (62, "x86_64"),
    (183, "aarch64"),
    (243, "riscv64"),
    (258, "loongarch64"),
];

pub(super) struct Elf {
    machine: u16,
    /// The dynamic loader. It is read only from 64-bit, little-endian programs.
    pub loader: Option<PathBuf>,
}

impl Elf {
    pub fn read(file: &File) -> io::Result<Self> {
        let [class, order] = bytes_at(file, 4)?;
        let is_little_endian = order == ELFDATA2LSB;
        let machine =
            bytes_at(file, 18).map(if is_little_endian { u16::from_le_bytes } else { u16::from_be_bytes })?;
        let loader = if class == ELFCLASS64 && is_little_endian { loader_of(file)? } else { None };
        Ok(Self { machine, loader })
    }

    pub fn architecture(&self) -> &'static str {
        let known = ARCHITECTURES.iter().find(|(machine, _)| *machine == self.machine);
        known.map_or("an unknown architecture", |(_, name)| name)
    }

    /// Most 64-bit kernels also run the 32-bit programs of their family.
    pub fn runs_here(&self) -> bool {
        self.architecture() == ARCH
            || matches!((self.architecture(), ARCH), ("x86", "x86_64") | ("arm", "aarch64"))
    }
}

/// The offsets are those of `Elf64_Ehdr` and `Elf64_Phdr`.
fn loader_of(file: &File) -> io::Result<Option<PathBuf>> {
    let short = |offset| bytes_at(file, offset).map(u16::from_le_bytes).map(u64::from);
    let long = |offset| bytes_at(file, offset).map(u64::from_le_bytes);
    let (table, entry_size, count) = (long(32)?, short(54)?, short(56)?);
    for header in (0..count).map(|index| table.saturating_add(index * entry_size)) {
        // The kernel refuses an offset so large that the sums below could overflow.
        if bytes_at(file, header).map(u32::from_le_bytes)? == PT_INTERP {
            let mut path = vec![0; long(header + 32)?.min(PATH_MAX as u64) as usize];
            file.read_exact_at(&mut path, long(header + 8)?)?;
            return Ok(path.split(|byte| *byte == 0).next().map(|path| OsStr::from_bytes(path).into()));
        }
    }
    Ok(None)
}

fn bytes_at<const N: usize>(file: &File, offset: u64) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact_at(&mut bytes, offset).map(|()| bytes)
}
