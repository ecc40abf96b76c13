//! The parts of the host that a container sees.

use std::{
    env,
    fs::{self, File},
    io,
    os::unix::fs::symlink,
    path::Path,
};

use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    unistd::pivot_root,
};

use super::{NONE, below, cannot, layer::set_mode};

const DEVICES: [&str; 6] = ["null", "zero", "full", "random", "urandom", "tty"];
const DEVICE_LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
];

/// Returns the paths that [`attach`] mounts on.
pub(super) fn points(folder: &Path) -> [&Path; 4] {
    [Path::new("/proc"), Path::new("/sys"), Path::new("/dev"), folder]
}

pub(super) fn attach(root: &Path, folder: &Path, tmp: Option<&Path>) -> io::Result<()> {
    // A user may mount a new `/proc` only for a PID namespace of its own.
    bind(root, Path::new("/proc"))?;
    bind(root, Path::new("/sys"))?;
    create_devices(root).map_err(cannot("create the container's /dev"))?;
    if let Some(tmp) = tmp {
        mount(Some(tmp), &root.join("tmp"), NONE, MsFlags::MS_BIND, NONE)
            .map_err(cannot("mount the shared /tmp in the container"))?;
    }
    // The folder may lie in `/dev/shm` or `/tmp`, which are new.
    fs::create_dir_all(below(root, folder))?;
    bind(root, folder)
}

/// Shows a path of the host at the same place in the container. A user may not leave out the mounts below it.
fn bind(root: &Path, path: &Path) -> io::Result<()> {
    mount(Some(path), &below(root, path), NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
        .map_err(cannot(format!("mount {} in the container", path.display())))
}

fn create_devices(root: &Path) -> io::Result<()> {
    let dev = root.join("dev");
    mount(Some("dev"), &dev, Some("tmpfs"), MsFlags::MS_NOSUID, Some("mode=755"))?;
    // A user cannot create devices.
    for name in DEVICES {
        File::create_new(dev.join(name))?;
        bind(root, &Path::new("/dev").join(name))?;
    }
    DEVICE_LINKS.into_iter().try_for_each(|(name, target)| symlink(target, dev.join(name)))?;
    let [shm, pts] = ["shm", "pts"].map(|name| dev.join(name));
    [&shm, &pts].into_iter().try_for_each(fs::create_dir)?;
    set_mode(&shm, 0o1777)?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    Ok(mount(Some("devpts"), &pts, Some("devpts"), flags, Some("newinstance,ptmxmode=0666,mode=0620"))?)
}

/// Makes `root` the root of this thread's namespace, and detaches the host's files.
pub(super) fn switch_to(root: &Path) -> io::Result<()> {
    env::set_current_dir(root)?;
    // This stacks the old root on top of the new one, so it needs no mount point of its own.
    pivot_root(".", ".").map_err(cannot("make the image the container's root"))?;
    umount2(".", MntFlags::MNT_DETACH).map_err(cannot("detach the host's files from the container"))
}
