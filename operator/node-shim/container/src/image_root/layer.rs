//! The writable layer of a container, which is the upper folder of an overlayfs over the image.

use std::{
    env,
    fs::{self, File, Permissions},
    io::{self, ErrorKind},
    net::Ipv4Addr,
    os::{fd::AsRawFd as _, unix::fs::PermissionsExt as _},
    path::{Path, PathBuf},
};

use netsplit_shim_protocol::files::remove;
use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
    unistd::gethostname,
};

use super::{
    Layout, below, cannot,
    in_memory::{self, InMemory},
    mounts, path_of,
};

pub(super) const UPPER: &str = "upper";
pub(super) const HOSTS: &str = "/etc/hosts";
/// The marker of a `volatile` mount, which the kernel creates without any permission.
const DIRTY_MARKER: &str = "work/work/incompat/volatile/dirty";

/// Creates the folder of a layer unless it exists, and returns its canonical path.
pub(super) fn create(layer: &Path) -> io::Result<PathBuf> {
    // The layer has a `/tmp` that anyone may write to, and the container may create setuid programs.
    fs::create_dir_all(layer)
        .and_then(|()| set_mode(layer, 0o700))
        .and_then(|()| layer.canonicalize())
        .map_err(cannot(format!("create {}", layer.display())))
}

/// Creates a `/tmp` below `shared` unless it exists, and returns its canonical path.
pub(super) fn create_shared_tmp(shared: &Path) -> io::Result<PathBuf> {
    let tmp = shared.join("tmp");
    fs::create_dir_all(&tmp)
        .and_then(|()| set_mode(shared, 0o700))
        .and_then(|()| set_mode(&tmp, 0o1777))
        .and_then(|()| tmp.canonicalize())
        .map_err(cannot(format!("create {}", tmp.display())))
}

/// Mounts the image with its layer, and returns the mount point. If the layer is in memory, the second result can
/// save it. `on_disk` is the layer's folder, which a tmpfs then hides. This changes the thread's current folder.
pub(super) fn mount_over_image(layout: &Layout, on_disk: &File) -> io::Result<(PathBuf, Option<InMemory>)> {
    let on_disk = path_of(on_disk);
    // The options cannot hold a path with `:` or `,`, so they name a descriptor and two relative paths.
    let image = File::open(&layout.image).map_err(cannot(format!("open {}", layout.image.display())))?;
    // Without `volatile`, the end of the container would sync the host's whole file system.
    let options = format!(
        "lowerdir=/proc/thread-self/fd/{},upperdir={UPPER},workdir=work,volatile,index=off,metacopy=off{}",
        image.as_raw_fd(),
        if is_in_user_namespace()? { ",userxattr" } else { "" }
    );
    let mount_overlay = || mount(Some("image"), "root", Some("overlay"), MsFlags::empty(), Some(&*options));
    let prepare = || lay_out(layout).map_err(cannot(format!("write to {}", layout.layer.display())));
    prepare()?;
    let is_mounted = mount_overlay().is_ok();
    // Even a failed mount may leave folders behind that would stop a user's `rm -r`.
    unlock_work_folder().map_err(cannot("make the container's layer removable"))?;
    if !is_mounted {
        // Some file systems cannot be an upper layer, such as NFS, or the overlayfs of a Docker container.
        mount(Some("layer"), &layout.layer, Some("tmpfs"), MsFlags::empty(), Some("mode=700"))
            .map_err(cannot("mount a tmpfs for the container's layer"))?;
        in_memory::copy_tree(&on_disk.join(UPPER), &layout.layer.join(UPPER))
            .map_err(cannot("copy the container's layer into memory"))?;
        prepare()?;
        mount_overlay().map_err(explain)?;
    }
    let root = layout.layer.join("root");
    in_memory::delete_again(&on_disk, &root)?;
    if is_mounted {
        return in_memory::forget_deleted(&on_disk).map(|()| (root, None));
    }
    let in_memory = InMemory::new(layout, &root)?;
    Ok((root, Some(in_memory)))
}

/// In a user namespace, overlayfs mounts without `userxattr` too, but then cannot replace a folder of the image.
fn is_in_user_namespace() -> io::Result<bool> {
    match fs::read_to_string("/proc/self/uid_map") {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        map => Ok(!map?.split_whitespace().eq(["0", "0", "4294967295"])),
    }
}

fn explain(errno: Errno) -> io::Error {
    let hint = match errno {
        Errno::ENODEV => "; load the kernel module with `sudo modprobe overlay`",
        Errno::EPERM | Errno::EINVAL => "; without root, this needs Linux 5.11 or newer",
        _ => "",
    };
    let error = io::Error::from(errno);
    io::Error::new(error.kind(), format!("cannot mount the image with overlayfs: {error}{hint}"))
}

/// Creates the folders of the overlay, and changes into their parent.
///
/// Every path that is later mounted on is a real folder of the upper layer. It hides any link that the image has in
/// its place, which the host would follow out of the image.
fn lay_out(layout: &Layout) -> io::Result<()> {
    env::set_current_dir(&layout.layer)?;
    // The kernel refuses the work folder of an earlier `volatile` mount.
    remove_layers(Path::new("work"))?;
    [UPPER, "work", "root"].into_iter().try_for_each(fs::create_dir_all)?;
    let upper = Path::new(UPPER);
    for folder in mounts::points(&layout.folder).into_iter().chain(["/etc", "/tmp"].map(Path::new)) {
        let folder = below(upper, folder);
        let parts: Vec<&Path> = folder.ancestors().take_while(|part| *part != upper).collect();
        for part in parts.into_iter().rev() {
            // An earlier container may have left a link there, or the mark of a deleted folder.
            if !part.symlink_metadata().is_ok_and(|found| found.is_dir()) {
                remove(part)?;
                fs::create_dir(part)?;
            }
        }
    }
    set_mode(&upper.join("tmp"), 0o1777)?;
    let address = layout.address.unwrap_or(Ipv4Addr::LOCALHOST.into());
    let name = gethostname()?;
    let hosts = format!("127.0.0.1 localhost\n::1 localhost ip6-localhost\n{address} {}\n", name.display());
    let replace = |path: &str, text: &str| {
        let file = below(upper, Path::new(path));
        remove(&file).and_then(|()| fs::write(&file, text))
    };
    replace(HOSTS, &hosts)?;
    // A node's network has no name server.
    replace("/etc/resolv.conf", "")
}

fn unlock_work_folder() -> io::Result<()> {
    unlock_folders(Path::new("work"))?;
    match set_mode(Path::new(DIRTY_MARKER), 0o600) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        changed => changed,
    }
}

/// Removes a tree, even if it has folders that their owner may not read or change. It need not exist.
pub fn remove_layers(folder: &Path) -> io::Result<()> {
    let removed = match remove(folder) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            unlock_folders(folder).and_then(|()| remove(folder))
        }
        removed => removed,
    };
    removed.map_err(cannot(format!("remove {}", folder.display())))
}

/// Gives the owner all permissions for each folder of a tree. It follows no link.
fn unlock_folders(top: &Path) -> io::Result<()> {
    let mut pending = vec![top.to_owned()];
    while let Some(path) = pending.pop() {
        let metadata = fs::symlink_metadata(&path)?;
        if metadata.is_dir() {
            set_mode(&path, metadata.permissions().mode() | 0o700)?;
            for entry in fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        }
    }
    Ok(())
}

pub(super) fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}
