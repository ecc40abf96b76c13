//! Finds a program, and repeats the checks of an exec in order to explain a failure. The kernel reports a missing
//! interpreter or loader as if the program itself were missing.
//!
//! Everything here runs on a thread inside the container.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Read as _},
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use netsplit_shim_protocol::launch_error::LaunchError;

use super::elf::{self, Elf};
use crate::spawn::is_program;

/// The number of bytes from which the kernel determines a program's format.
const HEAD_BYTES: u64 = 256;
/// The longest chain of interpreters that is followed. The kernel's own limit is lower.
const MAX_INTERPRETERS: usize = 8;
const REMEDY: &str = "use another image, or add the file with `overlay`";

/// The folders in which programs are looked up, in order.
pub(super) struct SearchPath(pub Vec<PathBuf>);

impl SearchPath {
    pub fn find(&self, name: &str) -> Option<PathBuf> {
        self.candidates(name).into_iter().find(|file| is_program(file))
    }

    /// See [`Entry::check_not_shadowed`](super::Entry::check_not_shadowed).
    pub fn check_not_shadowed(&self, name: &str, added: &[&Path]) -> Result<(), String> {
        let namesake = added.iter().find(|file| file.file_name() == Path::new(name).file_name());
        let Some((namesake, found)) = namesake.zip(self.find(name)) else { return Ok(()) };
        let unreadable = |error: io::Error| format!("cannot read {} in the image: {error}", found.display());
        let real = found.canonicalize().map_err(unreadable)?;
        if added.iter().any(|file| file.canonicalize().is_ok_and(|file| file == real)) {
            return Ok(());
        }
        let mut head = [0; 2];
        File::open(&real).and_then(|mut file| file.read(&mut head)).map_err(unreadable)?;
        let remedy = match (is_program(namesake), &head) {
            // A start script may well run the added file.
            (true, b"#!") => return Ok(()),
            (true, _) => "put the file at that path, or give it another name if only an upgrade runs it",
            (false, _) => "make the host's file executable with `chmod +x`",
        };
        Err(format!(
            "the overlay's {} would not run, because `{name}` is {} in the image: {remedy}",
            namesake.display(),
            found.display()
        ))
    }

    /// A name with a slash is a path.
    fn candidates(&self, name: &str) -> Vec<PathBuf> {
        // An empty entry of `PATH` means the current folder.
        let join =
            |folder: &PathBuf| if folder == Path::new("") { Path::new(".") } else { folder }.join(name);
        if name.contains('/') { vec![name.into()] } else { self.0.iter().map(join).collect() }
    }

    fn explain_missing(&self, name: &str) -> LaunchError {
        if let Some(file) = self.candidates(name).into_iter().find(|file| file.exists()) {
            let file = file.display();
            return format!("{file} in the image is not an executable file; check its mode").into();
        }
        let folders: Vec<_> = self.0.iter().map(|folder| folder.to_string_lossy()).collect();
        let message = match name.find('/') {
            None => format!("the image has no such program in {}; {REMEDY}", folders.join(":")),
            Some(0) => format!("the image has no such program; {REMEDY}"),
            Some(_) => {
                "the node's folder has no such program. A relative path starts there, and not in the image's \
                        WORKDIR: write the absolute path"
                    .to_owned()
            }
        };
        LaunchError { message, code: LaunchError::NOT_FOUND }
    }
}

pub(super) struct Program {
    pub path: PathBuf,
    /// The program or its last interpreter, if that is linked dynamically.
    pub linked: Option<Linked>,
}

pub(super) struct Linked {
    /// The canonical path, relative to which the loader may look for libraries.
    pub file: PathBuf,
    pub loader: PathBuf,
}

impl Program {
    pub fn find(name: &str, search: &SearchPath) -> Result<Self, LaunchError> {
        let found = search.find(name).ok_or_else(|| search.explain_missing(name));
        found.and_then(|path| Ok(Self { linked: follow_interpreters(&path, search)?, path })).map_err(
            |error| LaunchError { message: format!("cannot start `{name}`: {}", error.message), ..error },
        )
    }
}

fn follow_interpreters(program: &Path, search: &SearchPath) -> Result<Option<Linked>, String> {
    let mut path = program.to_owned();
    for _ in 0..MAX_INTERPRETERS {
        let unreadable = |error: io::Error| format!("cannot read {} in the image: {error}", path.display());
        let file = File::open(&path).map_err(unreadable)?;
        let mut head = Vec::new();
        (&file).take(HEAD_BYTES).read_to_end(&mut head).map_err(unreadable)?;
        if head.starts_with(elf::MAGIC) {
            let elf = Elf::read(&file).map_err(|error| {
                format!("{} is damaged ({error}); build or copy it again", path.display())
            })?;
            return check_binary(path.canonicalize().map_err(unreadable)?, elf);
        }
        path = interpreter_of(&path, &head, search)?;
    }
    Err("its interpreters in the image refer to each other; correct their `#!` lines".to_owned())
}

fn interpreter_of(script: &Path, head: &[u8], search: &SearchPath) -> Result<PathBuf, String> {
    let line = match head.strip_prefix(b"#!") {
        Some(rest) => rest.split(|byte| *byte == b'\n').next().unwrap_or_default(),
        None if head.contains(&0) => {
            return Err(format!("{} is not a program for Linux; build it for Linux", script.display()));
        }
        None => &[],
    };
    let mut words = line.split(|byte| b" \t".contains(byte)).filter(|word| !word.is_empty());
    // The C library passes a text without an interpreter to the shell.
    let interpreter = Path::new(OsStr::from_bytes(words.next().unwrap_or(b"/bin/sh")));
    let missing = |name: &str| {
        // The escape shows the carriage return of a script that was written on Windows.
        format!(
            "the image lacks `{}`, the interpreter of {}; {REMEDY}",
            name.escape_debug(),
            script.display()
        )
    };
    if !is_program(interpreter) {
        return Err(missing(&interpreter.to_string_lossy()));
    }
    match words.next().map(String::from_utf8_lossy) {
        Some(name) if interpreter.ends_with("env") && !name.starts_with('-') && !name.contains('=') => {
            search.find(&name).ok_or_else(|| missing(&name))
        }
        _ => Ok(interpreter.to_owned()),
    }
}

fn check_binary(file: PathBuf, elf: Elf) -> Result<Option<Linked>, String> {
    if !elf.runs_here() {
        let (theirs, ours) = (elf.architecture(), std::env::consts::ARCH);
        return Err(format!(
            "{} is built for {theirs}; use a build for this machine ({ours})",
            file.display()
        ));
    }
    match elf.loader {
        Some(loader) if !is_program(&loader) => Err(explain_missing_loader(&file, &loader)),
        loader => Ok(loader.map(|loader| Linked { file, loader })),
    }
}

fn explain_missing_loader(file: &Path, loader: &Path) -> String {
    let is_musl = |name: &OsStr| name.as_bytes().starts_with(b"ld-musl-");
    let has_musl =
        || fs::read_dir("/lib").into_iter().flatten().flatten().any(|file| is_musl(&file.file_name()));
    let name = loader.file_name().unwrap_or_default();
    let reason = match name.as_bytes().starts_with(b"ld-linux") {
        true if has_musl() => " (it is built for glibc, but the image has musl)",
        true => " (it is built for glibc)",
        false if is_musl(name) => " (it is built for musl)",
        false => "",
    };
    format!(
        "the image lacks {}, the dynamic loader of {}{reason}; use a static build, or another image",
        loader.display(),
        file.display()
    )
}
