//! A cache in a temporary folder.

use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use netsplit_images::{Cache, Error, Image, Listed, Progress, Resolved, Sources};
use tempfile::TempDir;

use crate::build::Built;

pub struct Lab {
    folder: TempDir,
    pub cache: Cache,
    /// Has no engine and no registry, until a test adds its own.
    pub sources: Sources,
    pub seen: Seen,
}

#[derive(Default)]
pub struct Seen {
    pub steps: Mutex<Vec<(String, Option<u64>)>>,
    pub bytes: AtomicU64,
    pub warnings: Mutex<Vec<String>>,
}

impl Progress for Seen {
    fn begin(&self, what: &str, total_bytes: Option<u64>) {
        self.steps.lock().unwrap().push((what.to_owned(), total_bytes));
    }

    fn advance(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn warn(&self, text: &str) {
        self.warnings.lock().unwrap().push(text.to_owned());
    }
}

impl Lab {
    pub fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self {
            cache: Cache::at(folder.path().join("cache")),
            folder,
            sources: Sources::none(),
            seen: Seen::default(),
        }
    }

    /// Every name that is resolved here must begin with the address of the test's own server.
    pub fn with_registries() -> Self {
        let mut lab = Self::new();
        lab.sources.registries = true;
        lab.sources.credential_files = vec![lab.path("config.json")];
        lab.sources.helper_path = Some(lab.path("").into());
        lab
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        fs::write(self.path(name), content).unwrap();
        self.path(name)
    }

    /// Another process writes the script. If this one did, a child that another test is starting could
    /// inherit the open file, and running the script would fail with "text file busy".
    pub fn script(&self, name: &str, body: &str) -> PathBuf {
        let write = r#"printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod +x "$0""#;
        run(Command::new("sh").args(["-c", write]).arg(self.path(name)).arg(body));
        self.path(name)
    }

    pub fn load(&self, archive: &[u8], name: Option<&str>) -> Result<Vec<Listed>, Error> {
        self.load_from(&self.write("archive", archive), name)
    }

    pub fn load_from(&self, path: &Path, name: Option<&str>) -> Result<Vec<Listed>, Error> {
        self.cache.load(path, name, &self.seen)
    }

    pub fn unpack(&self, image: &Built) -> Result<Image, Error> {
        self.load(&image.saved(&[]), None)?;
        Ok(self.cache.open(&image.id())?.unwrap())
    }

    pub fn resolve(&self, name: &str) -> Result<Resolved, Error> {
        self.cache.resolve(name, &self.sources, &self.seen)
    }

    /// Returns the warnings since the last call.
    pub fn warnings(&self) -> String {
        std::mem::take(&mut *self.seen.warnings.lock().unwrap()).join("\n")
    }

    pub fn leftovers(&self) -> usize {
        fs::read_dir(self.cache.folder().join("unfinished-images")).map_or(0, Iterator::count)
    }

    pub fn assert_empty(&self) {
        assert_eq!((self.cache.list().unwrap(), self.leftovers()), (vec![], 0));
    }
}

pub fn run(command: &mut Command) -> Vec<u8> {
    let output = command.output().unwrap_or_else(|error| {
        panic!("cannot run {command:?}, which `scripts/setup.sh images` may install: {error}");
    });
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

/// Lists the files, links and empty folders below `root`, as `file=content`, `link->target` and `folder/`.
pub fn tree(root: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    for entry in fs::read_dir(root).unwrap().map(Result::unwrap) {
        let (name, kind) = (entry.file_name().into_string().unwrap(), entry.file_type().unwrap());
        if kind.is_dir() {
            let below = tree(&entry.path());
            lines.extend(below.is_empty().then(|| format!("{name}/")));
            lines.extend(below.iter().map(|line| format!("{name}/{line}")));
        } else if kind.is_symlink() {
            let target = fs::read_link(entry.path()).unwrap();
            lines.push(format!("{name}->{}", target.as_os_str().as_bytes().escape_ascii()));
        } else {
            assert!(kind.is_file(), "{name} is a special file");
            lines.push(format!("{name}={}", String::from_utf8_lossy(&fs::read(entry.path()).unwrap())));
        }
    }
    lines.sort();
    lines
}
