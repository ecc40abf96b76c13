//! Finds the programs that nodes run, and checks that they can start.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fs::File,
    io::{ErrorKind, Read as _},
    os::unix::{
        ffi::OsStrExt as _,
        process::{CommandExt as _, ExitStatusExt as _},
    },
    path::{Path, PathBuf},
    process::{ChildStderr, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use netsplit_backend_local::LocalConfig;
use netsplit_chain_api::Program;
use netsplit_host::{disk, paths::TestnetDir};
use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    sys::signal::{Signal, killpg},
    unistd::{AccessFlags, Pid, access},
};

/// How long a trial run may take. A program that cannot start has exited by then, so a program that is still
/// running passes.
const TRIAL: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(2);

/// Finds a program. Its environment variable takes precedence over a search next to netsplit and on the
/// `PATH`. A program that has an explicit path is only looked for there.
pub fn find(program: &Program, config: &LocalConfig) -> Result<PathBuf> {
    let given =
        program.variable.as_deref().and_then(|variable| Some((variable, std::env::var_os(variable)?)));
    find_given(program, given.filter(|(_, file)| !file.is_empty()), config)
}

/// Finds a program as [`find`] does. Also checks a script's interpreter, and that the program starts if it is known
/// to accept `--version`.
pub fn find_and_try(program: &Program, config: &LocalConfig) -> Result<PathBuf> {
    let file = find(program, config)?;
    check_interpreter(&file)?;
    if program.knows_version {
        try_start(&file)?;
    }
    Ok(file)
}

/// Stores the path of each program of a testnet, by its name.
pub(crate) fn record(dir: &TestnetDir, paths: &BTreeMap<String, PathBuf>) -> Result<()> {
    let file = dir.programs_file();
    disk::replace(&file, &serde_json::to_vec(paths)?)
        .with_context(|| format!("cannot write {}", file.display()))
}

/// Returns the paths with which a testnet was started. A testnet in images has none.
pub fn recorded(dir: &TestnetDir) -> Result<BTreeMap<String, PathBuf>> {
    let file = dir.programs_file();
    let bytes = match std::fs::read(&file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeMap::new()),
        read => read.with_context(|| format!("cannot read {}", file.display()))?,
    };
    serde_json::from_slice(&bytes).with_context(|| format!("{} is malformed", file.display()))
}

fn find_given(program: &Program, given: Option<(&str, OsString)>, config: &LocalConfig) -> Result<PathBuf> {
    let Program { name, remedy, .. } = program;
    if let Some(path) = &program.path {
        ensure!(path.is_file(), "there is no program {}: {remedy}", path.display());
        ensure!(may_run(path), "{0} may not be run by this user: `chmod +x {0}`", path.display());
        return Ok(std::path::absolute(path)?);
    }
    let Some((variable, file)) = given else {
        let found = config.program(name).filter(|file| may_run(file));
        return found.ok_or_else(|| {
            let there = config.program_dirs.iter().map(|dir| dir.join(name)).find(|file| file.is_file());
            there.map_or_else(
                || anyhow!("there is no program `{name}` beside netsplit or on the PATH: {remedy}"),
                |file| anyhow!("{0} may not be run by this user: `chmod +x {0}`", file.display()),
            )
        });
    };
    // A node runs in a directory of its own.
    let file =
        std::path::absolute(Path::new(&file)).with_context(|| format!("{variable} is not a valid path"))?;
    if !file.is_file() {
        bail!("{variable} is {}, which is not a file: {remedy}", file.display());
    }
    if !may_run(&file) {
        bail!("{variable} is {0}, which may not be run by this user: `chmod +x {0}`", file.display());
    }
    Ok(file)
}

fn may_run(file: &Path) -> bool {
    file.is_file() && access(file, AccessFlags::X_OK).is_ok()
}

/// Checks that a script's first line names an interpreter that exists. Nothing is run, because any program may be given.
pub(crate) fn check_interpreter(file: &Path) -> Result<()> {
    // A binary may be executable without being readable.
    if access(file, AccessFlags::R_OK).is_err() {
        return Ok(());
    }
    let start = first_bytes(file)?;
    let Some(rest) = start.strip_prefix(b"#!") else { return Ok(()) };
    let line = rest.split(|byte| *byte == b'\n').next().unwrap_or_default();
    ensure!(
        !line.ends_with(b"\r"),
        "{} has Windows line ends (CRLF), with which a script cannot start: save it with LF",
        file.display()
    );
    let word = line.split(|byte| b" \t".contains(byte)).find(|word| !word.is_empty()).unwrap_or_default();
    let interpreter = Path::new(OsStr::from_bytes(word));
    ensure!(
        interpreter.is_relative() || may_run(interpreter),
        "{} needs the interpreter {}, which is missing: install it, or correct the script's first line",
        file.display(),
        word.escape_ascii()
    );
    Ok(())
}

/// Checks that a program starts. A wrong CPU architecture, a missing library or a missing interpreter causes
/// an immediate failure. The program's output and any other exit code are ignored.
fn try_start(file: &Path) -> Result<()> {
    let mut trial = Command::new(file);
    // Use a separate process group, so that a script's children can be killed with it.
    trial.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).process_group(0);
    let mut child = match trial.spawn() {
        // This is a script without a `#!` line, which a shell will run when the node is started.
        Err(error) if error.raw_os_error() == Some(libc::ENOEXEC) && is_text(file)? => return Ok(()),
        started => started.with_context(|| format!("{} cannot be started", file.display()))?,
    };
    let until = Instant::now() + TRIAL;
    let ended = loop {
        match child.try_wait().context("cannot read the state of a program")? {
            Some(status) => break status,
            None if Instant::now() < until => std::thread::sleep(POLL),
            None => {
                // The program may have just exited, so ignore an error. It is reaped in either case.
                killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL).ok();
                child.wait().context("cannot wait for a program")?;
                return Ok(());
            }
        }
    };
    if !is_broken(ended) {
        return Ok(());
    }
    let said = child.stderr.take().map(read_available).transpose()?.unwrap_or_default();
    bail!("{} does not start ({ended}): {said}", file.display())
}

/// Reads the output that is already available without blocking, because a child of the program may keep the
/// pipe open for a long time.
fn read_available(mut errors: ChildStderr) -> Result<String> {
    fcntl(&errors, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).context("cannot set up a pipe")?;
    let mut said = vec![0; 4_096];
    let read = match errors.read(&mut said) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
        read => read.context("cannot read the errors of a program")?,
    };
    Ok(String::from_utf8_lossy(&said[..read]).trim().replace('\n', "; "))
}

fn is_text(file: &Path) -> Result<bool> {
    Ok(!first_bytes(file)?.contains(&0))
}

fn first_bytes(file: &Path) -> Result<Vec<u8>> {
    let mut start = Vec::new();
    let read = File::open(file).and_then(|file| file.take(512).read_to_end(&mut start));
    read.with_context(|| format!("cannot read {}", file.display()))?;
    Ok(start)
}

/// Returns whether the status means that the program could not run. Shells and the dynamic loader exit with
/// code 126 or 127 in that case.
fn is_broken(status: ExitStatus) -> bool {
    matches!(status.code(), Some(126 | 127)) || status.signal().is_some()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn program() -> Program {
        let variable = Some("A_CHAIN".to_owned());
        Program {
            name: "a-chain".to_owned(),
            path: None,
            variable,
            remedy: "build it".to_owned(),
            knows_version: true,
        }
    }

    #[test]
    fn the_program_that_the_environment_names_comes_first() {
        let dir = tempfile::tempdir().unwrap();
        let (found, named) = (dir.path().join("a-chain"), dir.path().join("other"));
        let config = LocalConfig {
            program_dirs: vec![dir.path().to_owned()],
            ..LocalConfig::new(dir.path().to_owned()).unwrap()
        };
        let given = || Some(("A_CHAIN", named.clone().into_os_string()));
        let refused = find_given(&program(), None, &config).unwrap_err().to_string();
        assert_eq!(refused, "there is no program `a-chain` beside netsplit or on the PATH: build it");

        std::fs::write(&found, "").unwrap();
        std::fs::write(&named, "").unwrap();
        for given in [None, given()] {
            let refused = find_given(&program(), given, &config).unwrap_err().to_string();
            assert!(refused.contains("may not be run by this user: `chmod +x /"), "{refused}");
        }
        let elsewhere = Some(("A_CHAIN", dir.path().join("nothing").into_os_string()));
        let refused = find_given(&program(), elsewhere, &config).unwrap_err().to_string();
        assert!(refused.contains("which is not a file: build it"), "{refused}");

        for file in [&found, &named] {
            std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        assert_eq!(find_given(&program(), None, &config).unwrap(), found);
        assert_eq!(find_given(&program(), given(), &config).unwrap(), named);
    }

    #[test]
    fn a_missing_interpreter_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let check = |text: &str| {
            std::fs::write(&file, text).unwrap();
            check_interpreter(file.path()).map_err(|error| error.to_string())
        };
        for text in ["#! /bin/sh -e\n", "#!\n/no/such", "#!./own", "echo"] {
            assert_eq!(check(text), Ok(()));
        }
        assert!(check("#!/no/such -e\n").unwrap_err().contains("the interpreter /no/such, which"));
        for text in ["#!/bin/sh\r\n", "#!/usr/bin/env bash\r\n", "#!/bin/sh -e\r\n"] {
            assert!(check(text).unwrap_err().contains("Windows line ends"), "{text:?}");
        }
    }

    #[test]
    fn a_program_that_cannot_start_is_reported_with_its_errors() {
        let dir = tempfile::tempdir().unwrap();
        let script = |name: &str, text: &str| {
            let file = dir.path().join(name);
            std::fs::write(&file, text).unwrap();
            std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
            file
        };
        let why = |file: PathBuf| format!("{:#}", try_start(&file).unwrap_err());
        let missing_library = script("lacks", "#!/bin/sh\necho cannot load libexample.so >&2\nexit 127\n");
        assert!(
            why(missing_library).ends_with("does not start (exit status: 127): cannot load libexample.so")
        );
        let other = script("other", "#!/no/such/interpreter\n");
        assert!(why(other).contains("cannot be started: No such file or directory"));
        assert!(why(script("text", "\0\0")).contains("Exec format error"));
        // A program that rejects `--version`, or that keeps running, still counts as able to start.
        try_start(&script("refuses", "#!/bin/sh\nexit 2\n")).unwrap();
        try_start(&script("bare", "echo no interpreter named\n")).unwrap();
        let since = Instant::now();
        try_start(&script("waits", "#!/bin/sh\nsleep 60\n")).unwrap();
        assert!(since.elapsed() < Duration::from_secs(20));
    }
}
