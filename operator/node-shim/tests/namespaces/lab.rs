//! An image in a temporary folder, and the two kinds of process that may mount it.

use std::{
    any::type_name_of_val,
    env,
    fs::{self, Permissions},
    os::unix::{
        fs::{PermissionsExt as _, chown, symlink},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use netsplit_container::image_root::{Layout, Root};
use nix::unistd::geteuid;

/// The time limit for a single step, far above what it takes on an idle machine.
pub const LIMIT: Duration = Duration::from_secs(20);
pub const NOBODY: u32 = 65534;
/// Tells a copy of this program to run the test itself, in this folder.
const SCRATCH_VARIABLE: &str = "NETSPLIT_TEST_SCRATCH";
/// Tells that copy that it has a user namespace to itself.
pub const NAMESPACE_VARIABLE: &str = "NETSPLIT_TEST_NAMESPACE";

/// Runs the calling test as ID 0 of a user namespace, and also as root if this process is root. Each run is a
/// process of its own, because a process with threads cannot enter a user namespace.
pub fn as_root_and_as_user(test: impl FnOnce(&Lab)) {
    if let Some(scratch) = env::var_os(SCRATCH_VARIABLE) {
        return test(&Lab::new(scratch.into()));
    }
    let name = type_name_of_val(&test).trim_start_matches("namespaces::").trim_end_matches("::{{closure}}");
    if geteuid().is_root() {
        run_copy(name, None, &["env"]);
    }
    let wrapper = ["unshare", "--user", "--map-root-user", "env", &format!("{NAMESPACE_VARIABLE}=1")];
    run_copy(name, geteuid().is_root().then_some(NOBODY), &wrapper);
}

fn run_copy(test: &str, user: Option<u32>, wrapper: &[&str]) {
    let temporary = tempfile::tempdir().unwrap();
    let scratch = temporary.path().canonicalize().unwrap();
    chown(&scratch, user, user).unwrap();
    // Another user may be unable to reach the build folder.
    run(Command::new("cp").arg(env::current_exe().unwrap()).arg(scratch.join("tests")));
    run(Command::new("cp").arg(env!("CARGO_BIN_EXE_netsplit-keeper")).arg(scratch.join("shim")));
    let command = |program: &str| {
        let mut command = Command::new(program);
        if let Some(user) = user {
            command.uid(user).gid(user);
        }
        command.current_dir(&scratch).env(SCRATCH_VARIABLE, &scratch).env("TMPDIR", &scratch);
        command
    };
    let output = run(command(wrapper[0]).args(&wrapper[1..]).args(["./tests", "--exact", test]));
    assert!(output.contains(" 1 passed"), "{output}");
    // Without capabilities, the user can remove every layer that the test has left.
    run(command("sh").args(["-c", "rm -rf ./*"]));
}

/// Returns the output of a command that has to succeed.
#[track_caller]
pub fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{command:?}: {}\n{text}", output.status);
    text
}

pub fn shell(script: &str) -> Vec<String> {
    ["sh", "-c", script].map(str::to_owned).to_vec()
}

pub fn variables(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
}

pub fn write(path: &Path, mode: u32, contents: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, contents).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

pub struct Lab {
    pub scratch: PathBuf,
    pub image: PathBuf,
    /// The node's folder.
    pub folder: PathBuf,
}

impl Lab {
    fn new(scratch: PathBuf) -> Self {
        let lab = Self { image: scratch.join("sha256:a,b"), folder: scratch.join("node"), scratch };
        fs::create_dir(&lab.image).unwrap();
        fs::create_dir_all(lab.folder.join("data")).unwrap();
        lab.install(&["/bin/sh", "/bin/cat"]);
        lab
    }

    /// Copies programs of the host into the image, with their libraries.
    pub fn install(&self, programs: &[&str]) {
        let listing = run(Command::new("ldd").args(programs));
        let mut files: Vec<_> = listing.split_whitespace().filter(|word| word.starts_with('/')).collect();
        files.retain(|file| !file.ends_with(':'));
        files.sort_unstable();
        files.dedup();
        run(Command::new("cp").args(["-L", "--parents"]).args(programs).args(files).arg(&self.image));
    }

    /// Adds a file to the image.
    pub fn put(&self, path: &str, mode: u32, contents: impl AsRef<[u8]>) {
        write(&self.image.join(path), mode, contents);
    }

    /// Adds a link to the image.
    pub fn link(&self, path: &str, target: impl AsRef<Path>) {
        let path = self.image.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        symlink(target, path).unwrap();
    }

    pub fn layout(&self, container: &str) -> Layout {
        Layout {
            image: self.image.clone(),
            layer: self.scratch.join("layers:a,b").join(container),
            folder: self.folder.clone(),
            ..Layout::default()
        }
    }

    pub fn mount(&self, container: &str) -> Root {
        Root::mount(&self.layout(container)).unwrap()
    }

    pub fn command(&self, root: &Root, script: &str) -> Command {
        root.entry().command(&shell(&format!("set -e; {script}")), &[], &self.folder).unwrap()
    }

    /// Returns the output of a script that has to succeed in the container.
    #[track_caller]
    pub fn sh(&self, root: &Root, script: &str) -> String {
        run(&mut self.command(root, script))
    }

    pub fn shim(&self) -> Command {
        Command::new(self.scratch.join("shim"))
    }
}
