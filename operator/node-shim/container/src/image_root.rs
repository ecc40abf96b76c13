//! Runs processes inside an unpacked image on one machine, as root or in a user namespace.
//!
//! A *container* is a mount namespace whose root is the image with a writable layer on top. The sandbox creates it
//! once and holds it as a descriptor, so the layer survives a kill. There is no PID namespace. The launcher and the
//! subreaper stay on the host, and only their children enter. This is no protection against a hostile program.
//!
//! * `layer.rs` mounts the writable layer, and `files.rs` puts files of the host into it.
//! * `kept.rs` prepares the layer of an earlier container, and `in_memory.rs` saves one that is not on disk.
//! * `mounts.rs` adds `/proc`, `/sys`, `/dev` and the node's folder, and hides the rest of the host.
//! * `entry.rs` starts a process in a container.
//! * `program.rs`, `elf.rs` and `libraries.rs` find a program, and explain why it cannot start.
//! * `view.rs` lets the launcher find the files that a process in a container names.
//! * `written.rs` finds the data that a container has in its layer.

mod elf;
mod entry;
mod files;
mod in_memory;
mod kept;
mod layer;
mod libraries;
mod mounts;
mod program;
mod view;
mod written;

use std::{
    fmt::Display,
    fs::{self, File},
    io,
    net::IpAddr,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, symlink},
    },
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use nix::{
    libc::ELOOP,
    mount::{MsFlags, mount},
    sched::{CloneFlags, setns, unshare},
    sys::stat::{Mode, umask},
};

pub use self::view::View;
pub use self::{entry::Entry, layer::remove_layers};
use self::{in_memory::InMemory, written::Written};

/// The environment variable with the folder in which the [entries](Entry::publish) of a node's containers are
/// published. If it is set, the launcher and the subreaper start each of the node's processes in a container.
pub const FOLDER_VARIABLE: &str = "NETSPLIT_IMAGE_ROOTS";
/// An unused argument of `mount`.
const NONE: Option<&str> = None;

/// What a container consists of.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// The flattened image, which belongs to the caller. It is never written, so containers can share it.
    pub image: PathBuf,
    /// The folder for the writable layer. It must not belong to a container that still has processes.
    pub layer: PathBuf,
    /// The only folder of the host that is visible. It keeps its canonical path, by which the listener knows it.
    pub folder: PathBuf,
    /// A private folder of the host that holds the `/tmp` of several containers. Without it, `/tmp` is in the layer.
    pub shared: Option<PathBuf>,
    /// The files to copy into the layer, each as an absolute path in the image and a file of the host.
    pub files: Vec<(PathBuf, PathBuf)>,
    /// The address to which the host name resolves. The default is loopback.
    pub address: Option<IpAddr>,
    /// The user and group ID that the processes see.
    pub user: (u32, u32),
    /// The image's `ENV`.
    pub environment: Vec<(String, String)>,
    /// Whether `/etc/passwd` names `folder` as the user's home. See [`wants_own_home`](crate::home::wants_own_home).
    pub has_own_home: bool,
}

/// A container. No process can enter it once this is dropped, and it ends with its last process.
#[derive(Debug)]
pub struct Root {
    _namespace: File,
    entry: Entry,
    written: Written,
    in_memory: Option<InMemory>,
}

impl Root {
    /// Creates a container with an empty layer. The caller needs `CAP_SYS_ADMIN` in its user namespace, and may have
    /// threads.
    pub fn mount(layout: &Layout) -> io::Result<Self> {
        remove_layers(&layout.layer)?;
        Self::resume(layout)
    }

    /// Works like [`Self::mount`], but keeps what an earlier container has written to the layer. That container may
    /// have had another image and other [files](Layout::files).
    pub fn resume(layout: &Layout) -> io::Result<Self> {
        let canonical = |path: &Path| path.canonicalize().map_err(cannot(format!("find {}", path.display())));
        let (image, folder) = (canonical(&layout.image)?, canonical(&layout.folder)?);
        let layer = layer::create(&layout.layer)?;
        let tmp = layout.shared.as_deref().map(layer::create_shared_tmp).transpose()?;
        let layout = Layout { image, layer, folder, ..layout.clone() };
        let sources = files::open_sources(&layout.files)?;
        kept::prepare(&layout)?;
        let on_disk = File::open(&layout.layer)?;
        let (namespace, written, in_memory) = on_thread(|| {
            unshare(CloneFlags::CLONE_NEWNS).map_err(cannot("create a mount namespace"))?;
            // Without this, the next mounts could propagate to the whole machine.
            mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)
                .map_err(cannot("keep the container's mounts from the host"))?;
            umask(Mode::from_bits_truncate(0o022));
            let namespace = File::open("/proc/thread-self/ns/mnt")?;
            let (root, in_memory) = layer::mount_over_image(&layout, &on_disk)?;
            let copies = files::add(&root, &layout, &sources)?;
            kept::record(&path_of(&on_disk), &layout.image, &copies)?;
            let written = Written::new(File::open(layout.layer.join(layer::UPPER))?, copies);
            mounts::attach(&root, &layout.folder, tmp.as_deref())?;
            mounts::switch_to(&root)?;
            check_entrance(&namespace)?;
            Ok((namespace, written, in_memory))
        })?;
        Ok(Self { entry: Entry::new(&namespace, layout)?, _namespace: namespace, written, in_memory })
    }

    pub fn entry(&self) -> &Entry {
        &self.entry
    }

    /// Returns a file that a process has written into the layer, and that may hold its data.
    pub fn data_in_layer(&self) -> io::Result<Option<PathBuf>> {
        self.written.data()
    }

    /// Makes sure that [`Self::resume`] will find the layer, even if it is in memory. Call this after the container's
    /// processes have exited.
    pub fn save_layer(&self) -> io::Result<()> {
        self.in_memory.as_ref().map_or(Ok(()), |layer| layer.save(&self.written.upper()))
    }
}

/// A process that enters a namespace gets the topmost root. After a `chroot`, that is not the one that was replaced.
fn check_entrance(namespace: &File) -> io::Result<()> {
    let device = fs::metadata("/")?.dev();
    setns(namespace, CloneFlags::CLONE_NEWNS).map_err(cannot("enter the container"))?;
    if fs::metadata("/")?.dev() != device {
        return Err(io::Error::other("cannot enter the container: run netsplit outside of a chroot"));
    }
    Ok(())
}

/// Checks that this process can mount a container, and start a process in it as another user. It works in a
/// new folder below `scratch`, which it removes again.
pub fn trial(scratch: &Path) -> io::Result<()> {
    let own = scratch.join("image-trial");
    let tried = remove_layers(&own).and_then(|()| try_in(&own));
    tried.and(remove_layers(&own))
}

fn try_in(scratch: &Path) -> io::Result<()> {
    let [image, layer, folder] = ["image", "layer", "folder"].map(|name| scratch.join(name));
    [&image, &folder].into_iter().try_for_each(fs::create_dir_all)?;
    // No program of the host is certain to run in an empty image. The exec of a link to itself fails with an
    // error that no earlier step has, and that shows that the process was in the image.
    symlink("loop", image.join("loop"))?;
    let layout = Layout { image, layer, folder, user: (1000, 1000), ..Layout::default() };
    let root = Root::mount(&layout)?;
    let mut command = Command::new("/loop");
    root.entry.enter_before_exec(&mut command, root.entry.open()?, &layout.folder.canonicalize()?)?;
    match command.status() {
        Err(error) if error.raw_os_error() == Some(ELOOP) => Ok(()),
        Err(error) => Err(cannot("enter a container as another user")(error)),
        Ok(status) => Err(io::Error::other(format!("a process did not enter its container ({status})"))),
    }
}

/// Returns the folder of [`FOLDER_VARIABLE`], if this process starts its children in containers.
pub(crate) fn published_folder() -> Option<PathBuf> {
    std::env::var_os(FOLDER_VARIABLE).map(PathBuf::from)
}

/// Runs `work` on a new thread that has its own root, current folder and umask, and so can change its namespace.
fn on_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let separately = || {
        unshare(CloneFlags::CLONE_FS).map_err(cannot("give a thread its own root folder"))?;
        work()
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().spawn_scoped(scope, separately)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("a helper thread panicked")))
    })
}

/// Returns a function that prefixes an error with the action that failed.
fn cannot<E: Into<io::Error>>(action: impl Display) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("cannot {action}: {error}"))
    }
}

/// Returns a path that leads to an open folder, even if a mount hides it or it is in another mount namespace.
fn path_of(folder: &File) -> PathBuf {
    format!("/proc/self/fd/{}", folder.as_raw_fd()).into()
}

/// Returns the place of a container's absolute path below the folder `root`.
fn below(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}
