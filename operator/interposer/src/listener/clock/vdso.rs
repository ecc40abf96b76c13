//! Builds the replacement vDSO, a minimal ELF library around `vdso.s` that calls the kernel's vDSO.
#![allow(unsafe_code, reason = "a vDSO is machine code that runs without relocation or a runtime")]

use std::{fs, io, mem::offset_of, os::unix::fs::FileExt as _};

use nix::libc;

use super::page::{Layout, Slot};
use crate::{listener::call::mapped_range, model::PAGE};

const CODE_LENGTH: usize = 1024;
const SYMBOLS: [&str; 5] =
    ["__vdso_clock_gettime", "__vdso_clock_getres", "__vdso_getcpu", "__vdso_gettimeofday", "__vdso_time"];
/// The library's name and the version of its symbols, each with its ELF hash.
const VERSIONS: [(&str, u32); 2] = [("linux-vdso.so.1", 0x0dee_bfa1), ("LINUX_2.6", 0x03ae_75f6)];

/// The offsets of the image's parts.
const PROGRAM_HEADERS: u64 = 0x40;
const DYNAMIC: u64 = 0x100;
const HASH: u64 = 0x200;
const SYMBOL_VERSIONS: u64 = 0x240;
const VERSION_DEFINITIONS: u64 = 0x280;
const SYMBOL_TABLE: u64 = 0x300;
const STRINGS: u64 = 0x400;
const CODE: u64 = 0x800;
const SYMBOL_SIZE: u64 = 24;

std::arch::global_asm!(
    include_str!("vdso.s"),
    length = const CODE_LENGTH,
    realtime = const libc::CLOCK_REALTIME,
    coarse = const libc::CLOCK_REALTIME_COARSE,
    tai = const libc::CLOCK_TAI,
    shift = const offset_of!(Layout, offset),
    until = const offset_of!(Layout, until),
    read_at = const offset_of!(Slot, read_at),
    applied = const offset_of!(Slot, applied),
);

// SAFETY: `vdso.s` defines this symbol as read-only data, and pads it to exactly this length.
unsafe extern "C" {
    safe static NETSPLIT_VDSO: [u64; CODE_LENGTH / 8];
}

/// Offsets in the kernel's vDSO, which are the same in every 64-bit process.
pub struct KernelVdso {
    /// The first three of `SYMBOLS`.
    functions: [u64; 3],
    /// A `syscall` instruction.
    pub syscall: u64,
}

impl KernelVdso {
    /// Parses this process's vDSO, because a static program has no `dlsym`.
    pub fn read() -> io::Result<Self> {
        let maps = fs::read("/proc/self/maps")?;
        let range = String::from_utf8_lossy(&maps)
            .lines()
            .find(|line| line.ends_with("[vdso]"))
            .and_then(mapped_range);
        let range = range.ok_or_else(|| io::Error::other("the kernel provides no vDSO"))?;
        let mut image = vec![0; (range.end - range.start) as usize];
        fs::File::open("/proc/self/mem")?.read_exact_at(&mut image, range.start)?;
        Self::parse(&image).ok_or_else(|| io::Error::other("the kernel's vDSO has an unknown format"))
    }

    fn parse(image: &[u8]) -> Option<Self> {
        use libc::{Elf64_Ehdr as Header, Elf64_Shdr as Section, Elf64_Sym as Symbol};
        const SHT_DYNSYM: usize = 11;

        let number = |at: usize, size: usize| {
            Some(image.get(at..at + size)?.iter().rfold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
        };
        let sections = number(offset_of!(Header, e_shoff), 8)?;
        let section = |index| sections + index * size_of::<Section>();
        let table = (0..number(offset_of!(Header, e_shnum), 2)?)
            .map(section)
            .find(|at| number(at + offset_of!(Section, sh_type), 4) == Some(SHT_DYNSYM))?;
        let contents = |section| number(section + offset_of!(Section, sh_offset), 8);
        let strings = contents(section(number(table + offset_of!(Section, sh_link), 4)?))?;
        let start = contents(table)?;
        let end = start + number(table + offset_of!(Section, sh_size), 8)?;
        let name_of = |symbol| image.get(strings + number(symbol, 4)?..)?.split(|byte| *byte == 0).next();
        let find = |name: &str| {
            let symbol =
                (start..end).step_by(size_of::<Symbol>()).find(|at| name_of(*at) == Some(name.as_bytes()))?;
            Some(number(symbol + offset_of!(Symbol, st_value), 8)? as u64)
        };
        Some(Self {
            functions: [find(SYMBOLS[0])?, find(SYMBOLS[1])?, find(SYMBOLS[2])?],
            syscall: image.windows(2).position(|bytes| bytes == [0x0f, 0x05])? as u64,
        })
    }

    /// Returns the image for a program that has the kernel's vDSO, the shared page and its slot at these
    /// addresses.
    pub fn wrapper(&self, kernel: u64, page: u64, slot: u64) -> Vec<u8> {
        let [gettime, getres, getcpu] = self.functions.map(|offset| kernel + offset);
        let addresses = [gettime, getres, getcpu, page, slot];
        let code = &NETSPLIT_VDSO[addresses.len()..];
        let mut image = library(&code[..SYMBOLS.len()]);
        image.at(CODE).u64(&addresses).u64(code);
        image.0
    }
}

/// Returns the ELF structures that export `SYMBOLS` at the given offsets from `CODE`.
fn library(functions: &[u64]) -> Image {
    const GLOBAL_FUNCTION: u16 = 0x12;

    let mut strings = vec![0];
    let mut intern = |name: &str| {
        let offset = strings.len() as u32;
        strings.extend(name.bytes().chain([0]));
        offset
    };
    let versions = VERSIONS.map(|(name, _)| intern(name));
    let symbols = SYMBOLS.map(intern);
    let dynamic = [
        [4, HASH],                          // DT_HASH
        [5, STRINGS],                       // DT_STRTAB
        [6, SYMBOL_TABLE],                  // DT_SYMTAB
        [10, strings.len() as u64],         // DT_STRSZ
        [11, SYMBOL_SIZE],                  // DT_SYMENT
        [14, versions[0].into()],           // DT_SONAME
        [0x6fff_fff0, SYMBOL_VERSIONS],     // DT_VERSYM
        [0x6fff_fffc, VERSION_DEFINITIONS], // DT_VERDEF
        [0x6fff_fffd, 2],                   // DT_VERDEFNUM
        [0, 0],                             // DT_NULL
    ];
    let dynamic_size = size_of_val(&dynamic) as u64;

    // Elf64_Ehdr: 64 bits, little-endian, with two program headers and no sections.
    let mut image = Image(b"\x7fELF\x02\x01\x01".into());
    image.at(16).u16(&[libc::ET_DYN, libc::EM_X86_64]).u32(&[libc::EV_CURRENT]);
    image.u64(&[0, PROGRAM_HEADERS, 0]).u32(&[0]).u16(&[64, 56, 2, 64, 0, 0]);
    // Elf64_Phdr: type, flags, offset, two addresses, two sizes, alignment.
    image
        .at(PROGRAM_HEADERS)
        .u32(&[libc::PT_LOAD, libc::PF_R | libc::PF_X])
        .u64(&[0, 0, 0, PAGE, PAGE, PAGE]);
    image.u32(&[libc::PT_DYNAMIC, libc::PF_R]).u64(&[DYNAMIC; 3]).u64(&[dynamic_size, dynamic_size, 8]);
    image.at(DYNAMIC).u64(dynamic.as_flattened());
    // The hash table has one bucket, whose chain leads through all symbols. Symbol 0 is reserved.
    image.at(HASH).u32(&[1, 6, 1]).u32(&[0, 2, 3, 4, 5, 0]);
    image.at(SYMBOL_VERSIONS).u16(&[0]).u16(&[2; SYMBOLS.len()]);
    // Elf64_Verdef: revision, flags, index, count, hash, two relative offsets. Its Elf64_Verdaux follows.
    image.at(VERSION_DEFINITIONS).u16(&[1, 1, 1, 1]).u32(&[VERSIONS[0].1, 20, 28]).u32(&[versions[0], 0]);
    image.u16(&[1, 0, 2, 1]).u32(&[VERSIONS[1].1, 20, 0]).u32(&[versions[1], 0]);
    image.at(SYMBOL_TABLE + SYMBOL_SIZE);
    for (name, offset) in symbols.into_iter().zip(functions) {
        // Elf64_Sym: name, kind, any defined section, address, size.
        image.u32(&[name]).u16(&[GLOBAL_FUNCTION, 1]).u64(&[CODE + offset, 0]);
    }
    image.at(STRINGS).0.extend(strings);
    image
}

struct Image(Vec<u8>);

impl Image {
    fn at(&mut self, offset: u64) -> &mut Self {
        assert!(self.0.len() <= offset as usize, "the parts of the vDSO overlap");
        self.0.resize(offset as usize, 0);
        self
    }

    fn u16(&mut self, values: &[u16]) -> &mut Self {
        self.0.extend(values.iter().flat_map(|value| value.to_le_bytes()));
        self
    }

    fn u32(&mut self, values: &[u32]) -> &mut Self {
        self.0.extend(values.iter().flat_map(|value| value.to_le_bytes()));
        self
    }

    fn u64(&mut self, values: &[u64]) -> &mut Self {
        self.0.extend(values.iter().flat_map(|value| value.to_le_bytes()));
        self
    }
}
