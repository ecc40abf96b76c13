//! Makes container images from files of this machine, and serves them on the loopback interface.

use std::{
    fs::{self, File},
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command},
};

use netsplit_testkit::until;
use serde_json::json;
use tempfile::TempDir;

use crate::{generous::PATIENCE, lab::Lab, process};

/// A file or folder of this machine, and its path in an image without the leading slash.
pub type ImageFile<'a> = (&'a Path, String);

/// The user and the password of a protected registry, and the same in Base64.
const LOGIN: [&str; 2] = ["user", "secret"];
const ENCODED_LOGIN: &str = "dXNlcjpzZWNyZXQ=";

/// Returns the command that writes an OCI archive with these files and their libraries. It needs only Python.
pub(crate) fn archive_command(archive: &str, image: &str, files: &[ImageFile<'_>], user: &str) -> Command {
    let mut make = Command::new("python3");
    make.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/image.py"));
    make.args([archive, image]);
    make.args(files.iter().map(|(file, name)| format!("{}=/{name}", file.display())));
    make.args(["--entry", "/unused", "--user", user]);
    let ldd =
        Command::new("ldd").args(files.iter().map(|(file, _)| file).filter(|file| file.is_file())).output();
    make.args(ldd.is_ok_and(|ldd| ldd.status.success()).then_some("--libraries"));
    make
}

/// Runs a program that must succeed, and returns its output.
pub(crate) fn output_of(command: &mut Command) -> String {
    let ended = command
        .output()
        .unwrap_or_else(|error| panic!("cannot run {command:?}: {error}; `make setup-images` installs it"));
    assert!(ended.status.success(), "{command:?}: {}", String::from_utf8_lossy(&ended.stderr));
    String::from_utf8_lossy(&ended.stdout).into_owned()
}

/// Returns the libraries that glibc's loader finds for a file. A static program, or one for musl, has none.
fn libraries_of(file: &Path) -> Vec<String> {
    let ldd = Command::new("ldd").arg(file).output().expect("a machine that links programs has ldd");
    if !ldd.status.success() {
        return Vec::new();
    }
    let listed = String::from_utf8_lossy(&ldd.stdout);
    listed.split_whitespace().filter_map(|word| word.strip_prefix('/')).map(str::to_owned).collect()
}

/// Builds images with buildah, in a storage that only this scenario uses.
#[derive(Debug)]
pub struct Builder {
    folder: TempDir,
}

impl Builder {
    pub fn new() -> Self {
        Self { folder: tempfile::tempdir().expect("a temporary directory") }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn storage_options(&self) -> [String; 3] {
        let option = |name: &str| format!("--{name}={}", self.path(name).display());
        [option("root"), option("runroot"), "--storage-driver=vfs".to_owned()]
    }

    fn buildah(&self) -> Command {
        let mut buildah = Command::new("buildah");
        buildah.args(self.storage_options()).current_dir(self.folder.path());
        buildah.env("TMPDIR", self.folder.path());
        buildah
    }

    /// Builds an image that has only these files and their libraries. `instructions` are further lines of its
    /// Dockerfile. Its entry point does not exist.
    pub fn build(&self, image: &str, files: &[ImageFile<'_>], instructions: &str) {
        let context = tempfile::tempdir_in(self.folder.path()).expect("a temporary directory");
        let copy = |file: &Path, name: &str| {
            let target = context.path().join("root").join(name);
            fs::create_dir_all(target.parent().expect("a file is in a folder"))
                .expect("the context is writable");
            output_of(Command::new("cp").arg("-RL").args([file, &target]));
        };
        for (file, name) in files {
            copy(file, name);
            let libraries = libraries_of(file);
            // An image has no ld.so.cache, so a library from elsewhere, such as a newer GCC's, goes beside libc.
            let of_libc = libraries.iter().find_map(|library| library.strip_suffix("libc.so.6"));
            for library in &libraries {
                let elsewhere = library
                    .rsplit_once('/')
                    .filter(|_| library.starts_with("usr/local/") || library.starts_with("opt/"));
                let place = of_libc.zip(elsewhere).map(|(folder, (_, name))| format!("{folder}{name}"));
                copy(&Path::new("/").join(library), place.as_ref().unwrap_or(library));
            }
        }
        let dockerfile = format!("FROM scratch\nCOPY root /\nENTRYPOINT [\"/unused\"]\n{instructions}\n");
        fs::write(context.path().join("Dockerfile"), dockerfile).expect("the context is writable");
        output_of(
            self.buildah().args(["build", "--quiet", "--pull-never", "--tag", image]).arg(context.path()),
        );
    }

    /// Gives a lab a `podman` that has the images of this builder, and no others.
    pub fn share_with(&self, lab: &Lab) {
        let podman = output_of(Command::new("sh").args(["-c", "command -v podman"]));
        let (options, scratch) = (self.storage_options().join(" "), self.path("podman"));
        let podman =
            format!("{} {options} --tmpdir={} --events-backend=none", podman.trim(), scratch.display());
        lab.replace_engine("podman", &format!("#!/bin/sh\nexec {podman} \"$@\"\n"));
    }
}

impl Default for Builder {
    fn default() -> Self {
        Self::new()
    }
}

/// An image in a [`Registry`].
#[derive(Clone, Debug)]
pub struct Pushed {
    pub name: String,
    pub digest: String,
}

/// Debian's `docker-registry` on a loopback port. Dropping it kills it.
#[derive(Debug)]
pub struct Registry {
    process: Child,
    address: String,
    builder: Builder,
}

impl Registry {
    /// Starts a registry that anyone can pull from.
    pub fn open() -> Self {
        Self::start(false)
    }

    /// Starts a registry that needs the password which [`Self::log_in`] stores.
    pub fn protected() -> Self {
        Self::start(true)
    }

    fn start(has_password: bool) -> Self {
        let builder = Builder::new();
        let free = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
        let address = free.expect("a port is free").to_string();
        let write = |name: &str, text: &str| {
            fs::write(builder.path(name), text).expect("the registry's folder is writable");
            builder.path(name)
        };
        let mut config = json!({
            "version": "0.1",
            "storage": { "filesystem": { "rootdirectory": builder.path("registry") } },
            "http": { "addr": address },
        });
        if has_password {
            let users = write("htpasswd", &output_of(Command::new("htpasswd").arg("-Bbn").args(LOGIN)));
            config["auth"] = json!({ "htpasswd": { "realm": "lab", "path": users } });
        }
        let log = |name: &str| File::create(builder.path(name)).expect("the registry's folder is writable");
        let mut serve = Command::new("docker-registry");
        serve.arg("serve").arg(write("registry.yml", &config.to_string()));
        process::start_in_own_session(serve.stdout(log("requests")).stderr(log("messages")));
        let process = serve.spawn().expect("docker-registry is on the PATH: `make setup-images` installs it");
        let mut registry = Self { process, address, builder };
        until("the registry listens", PATIENCE, || {
            let has_exited = registry.process.try_wait().expect("a child can be waited for").is_some();
            assert!(!has_exited, "the registry has exited: {}", registry.read("messages"));
            // The port is tried only after this line, because another test may have taken it in the meantime.
            registry.read("messages").contains("listening on")
                && TcpStream::connect(&registry.address).is_ok()
        });
        registry
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.builder.path(name))
            .unwrap_or_else(|error| panic!("cannot read {name}: {error}"))
    }

    /// Stores the password for a lab, as `docker login` does.
    pub fn log_in(&self, lab: &Lab) {
        let config = json!({ "auths": { &self.address: { "auth": ENCODED_LOGIN } } });
        fs::write(lab.docker_config().join("config.json"), config.to_string()).expect("the lab is writable");
    }

    /// Returns the full name of the image with this tag, whether or not it exists.
    pub fn name(&self, tag: &str) -> String {
        format!("{}/node:{tag}", self.address)
    }

    /// [Builds](Builder::build) an image and pushes it. A tag that exists is moved.
    pub fn push(&self, tag: &str, files: &[ImageFile<'_>], instructions: &str) -> Pushed {
        self.builder.build(&self.name(tag), files, instructions);
        self.push_as(tag, tag)
    }

    /// Pushes the image that was built as `built` under a further tag.
    pub fn push_as(&self, built: &str, tag: &str) -> Pushed {
        let name = self.name(tag);
        let mut push = self.builder.buildah();
        push.args([
            "push",
            "--quiet",
            "--tls-verify=false",
            "--digestfile=digest",
            "--creds",
            &LOGIN.join(":"),
        ]);
        output_of(push.args([self.name(built), format!("docker://{name}")]));
        Pushed { name, digest: self.read("digest") }
    }

    /// Counts the requests that have asked what a tag points to.
    pub fn lookups_of(&self, tag: &str) -> usize {
        let requests = self.read("requests");
        let count = |method: &str| requests.matches(&format!("\"{method} /v2/node/manifests/{tag} ")).count();
        count("HEAD") + count("GET")
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        // Killing fails only if the registry has exited, and then it only has to be reaped.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
