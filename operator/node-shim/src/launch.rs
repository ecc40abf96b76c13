//! The launcher: prepares a node's folder, and then becomes the node. It is the same on one machine and in a pod,
//! where it needs no shell.
//!
//! A launch file has records of a word, a space, a length, a line feed, and so many bytes.

use std::{
    convert::Infallible,
    fs,
    io::{self, ErrorKind, Write as _},
    os::unix::{
        fs::{MetadataExt as _, OpenOptionsExt as _},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::Command,
};

/// The launcher's own folder, in the node's.
pub const RECORDS: &str = ".netsplit";
/// Exists once `init` has ended well.
const READY: &str = ".netsplit/ready";
/// The node's folder is to be emptied: a fault asks for it, or `init` did not end.
const FORGET: &str = ".netsplit/forget";
/// A copy of each file as it was given last.
const GIVEN: &str = ".netsplit/given";

/// All that a node is started with.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Launch {
    pub files: Vec<File>,
    pub environment: Vec<(String, String)>,
    /// Commands for a new folder.
    pub init: Vec<Vec<String>>,
    pub command: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File {
    /// Below the node's folder.
    pub path: String,
    pub mode: u32,
    pub contents: Vec<u8>,
}

// Its files may be keys.
impl std::fmt::Debug for Launch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Launch").field("command", &self.command).finish_non_exhaustive()
    }
}

impl Launch {
    pub fn encode(&self) -> Vec<u8> {
        let mut all = Vec::new();
        let mut record = |word: &str, bytes: &[u8]| {
            all.extend_from_slice(format!("{word} {}\n", bytes.len()).as_bytes());
            all.extend_from_slice(bytes);
        };
        for file in &self.files {
            record("file", format!("{:o} {}", file.mode, file.path).as_bytes());
            record("contents", &file.contents);
        }
        for (name, value) in &self.environment {
            record("variable", format!("{name}={value}").as_bytes());
        }
        // The last command is the node's.
        for command in self.init.iter().chain([&self.command]) {
            record("command", &[]);
            for word in command {
                record("word", word.as_bytes());
            }
        }
        all
    }

    /// `None` if it is malformed.
    pub fn decode(mut rest: &[u8]) -> Option<Self> {
        let mut launch = Self::default();
        while !rest.is_empty() {
            let (head, after) = rest.split_at(rest.iter().position(|byte| *byte == b'\n')? + 1);
            let (word, length) = str::from_utf8(head).ok()?.trim_end().split_once(' ')?;
            let (bytes, after) = after.split_at_checked(length.parse().ok()?)?;
            rest = after;
            let text = || str::from_utf8(bytes).ok();
            match word {
                "file" => {
                    let (mode, path) = text()?.split_once(' ')?;
                    let mode = u32::from_str_radix(mode, 8).ok()?;
                    launch.files.push(File { path: path.to_owned(), mode, contents: Vec::new() });
                }
                "contents" => launch.files.last_mut()?.contents = bytes.to_vec(),
                "variable" => {
                    let (name, value) = text()?.split_once('=')?;
                    launch.environment.push((name.to_owned(), value.to_owned()));
                }
                "command" => launch.init.push(Vec::new()),
                "word" => launch.init.last_mut()?.push(text()?.to_owned()),
                _ => return None,
            }
        }
        launch.command = launch.init.pop()?;
        Some(launch)
    }

    /// Brings the folder to where the node can start in it.
    fn prepare(&self, folder: &Path) -> Result<(), String> {
        let cannot = |what: &'static str| {
            move |error: io::Error| format!("cannot {what} in {}: {error}", folder.display())
        };
        if folder.join(FORGET).exists() {
            empty(folder).map_err(cannot("delete the node's data"))?;
            eprintln!("netsplit: this node starts without its data");
        }
        for below in [RECORDS, "data"] {
            fs::create_dir_all(folder.join(below)).map_err(cannot("make a folder"))?;
        }
        for file in &self.files {
            file.write(folder).map_err(|error| format!("cannot write {}: {error}", file.path))?;
        }
        if self.init.is_empty() || folder.join(READY).exists() {
            return Ok(());
        }
        forget(folder).map_err(cannot("begin `init`"))?;
        for words in &self.init {
            let status =
                self.command_of(words, folder)?.status().map_err(|error| not_started(words, &error))?;
            if !status.success() {
                return Err(format!("`{}` of `init` has failed ({status})", words.join(" ")));
            }
        }
        fs::rename(folder.join(FORGET), folder.join(READY)).map_err(cannot("end `init`"))
    }

    fn command_of(&self, words: &[String], folder: &Path) -> Result<Command, String> {
        let (program, arguments) = words.split_first().ok_or("a command has no program")?;
        let mut command = Command::new(find(program));
        // Many programs write below HOME, which must not be the user's own.
        command.args(arguments).current_dir(folder).env("HOME", folder);
        for inherited in ["XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME"] {
            command.env_remove(inherited);
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        Ok(command)
    }
}

impl File {
    /// What `init` or the node has made of a file stays, until it is given with other contents. A private one is
    /// a key, or the record of what the node has signed, and always stays.
    fn write(&self, folder: &Path) -> io::Result<()> {
        let target = folder.join(&self.path);
        let given = folder.join(GIVEN).join(&self.path);
        let is_private = self.mode.trailing_zeros() >= 6;
        if target.exists() && (is_private || fs::read(&given).is_ok_and(|before| before == self.contents)) {
            return Ok(());
        }
        for path in [&target].into_iter().chain((!is_private).then_some(&given)) {
            fs::create_dir_all(path.parent().unwrap_or(folder))?;
            // Whole or not at all, and never with a wider mode.
            let new = folder.join(RECORDS).join("new");
            remove(&new)?;
            fs::File::options()
                .write(true)
                .create_new(true)
                .mode(self.mode)
                .open(&new)?
                .write_all(&self.contents)?;
            fs::rename(new, path)?;
        }
        Ok(())
    }
}

/// An image with a single program may have it in its root, and no PATH to it.
fn find(program: &str) -> PathBuf {
    let search = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&search).chain(["/".into()]);
    let is_program =
        |file: &PathBuf| fs::metadata(file).is_ok_and(|it| it.is_file() && it.mode() & 0o111 != 0);
    let found = folders.map(|folder| folder.join(program)).find(is_program);
    found.filter(|_| !program.contains('/')).unwrap_or_else(|| program.into())
}

fn not_started(words: &[String], error: &io::Error) -> String {
    let program = words.first().map_or("", String::as_str);
    if error.kind() == ErrorKind::NotFound && find(program).is_file() {
        return format!("cannot start `{program}`: its interpreter or its dynamic loader is missing");
    }
    format!("cannot start `{program}`: {error}")
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    }
}

/// The request goes last, so that a launcher that is killed meanwhile begins again.
fn empty(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name() != RECORDS && entry.file_name() != "lost+found" {
            remove(&entry.path())?;
        }
    }
    [READY, GIVEN, FORGET].into_iter().try_for_each(|record| remove(&folder.join(record)))
}

/// Makes the node of this folder start without its data the next time.
pub fn forget(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder.join(RECORDS))?;
    fs::write(folder.join(FORGET), "")
}

/// Launches the node in the current folder. It returns only if that fails, with a sentence.
pub fn run(file: &Path) -> Result<Infallible, String> {
    let bytes = fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    let launch = Launch::decode(&bytes).ok_or_else(|| format!("{} is malformed", file.display()))?;
    let folder =
        std::env::current_dir().map_err(|error| format!("cannot tell the node's folder: {error}"))?;
    launch.prepare(&folder)?;
    Err(not_started(&launch.command, &launch.command_of(&launch.command, &folder)?.exec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn launch(config: &str, init: &str) -> Launch {
        let file = |path: &str, mode, text: &str| File { path: path.to_owned(), mode, contents: text.into() };
        Launch {
            files: vec![file("config/a b", 0o644, config), file("data/signed", 0o600, config)],
            environment: vec![("WORD".to_owned(), "a=\nb".to_owned())],
            init: vec![["sh", "-c", init].map(str::to_owned).to_vec()],
            command: ["node", "", "two\nlines"].map(str::to_owned).to_vec(),
        }
    }

    #[test]
    fn a_launch_is_read_as_it_was_written_and_a_part_of_one_never_panics() {
        let launch = launch("word 3\n\0", "true");
        let bytes = launch.encode();
        assert_eq!(Launch::decode(&bytes), Some(launch.clone()));
        assert!((0..bytes.len()).all(|end| Launch::decode(&bytes[..end]).as_ref() != Some(&launch)));
    }

    #[test]
    fn init_runs_once_for_each_new_folder_and_files_change_only_when_they_are_given_anew() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let read = || {
            ["config/a b", "data/signed", "runs"].map(|path| fs::read_to_string(folder.join(path)).unwrap())
        };
        let init = "printf x >>runs; printf + >>'config/a b'";
        let failed = launch("1", "printf half >>runs; false").prepare(folder).unwrap_err();
        assert!(failed.contains("of `init` has failed"), "{failed}");
        for _ in 0..2 {
            launch("1", init).prepare(folder).unwrap();
            assert_eq!(read(), ["1+", "1", "x"]);
        }
        launch("2", init).prepare(folder).unwrap();
        assert_eq!(read(), ["2", "1", "x"]);
        forget(folder).unwrap();
        launch("3", init).prepare(folder).unwrap();
        assert_eq!(read(), ["3+", "3", "x"]);
    }
}
