//! A real ext4 in an image file, whose power can fail.

use std::{
    fs::{self, File},
    io::Write as _,
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
    path::PathBuf,
    process::Command,
};

use nix::{
    libc,
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, unshare},
    sys::stat::{major, minor},
};
use tempfile::TempDir;

use crate::lab::{memory_folder, run};

const SHUTDOWN: libc::Ioctl = 0x8004_587d;
const WITHOUT_FLUSHING_THE_JOURNAL: u32 = 2;

pub struct LoopDisk {
    pub path: PathBuf,
    image: PathBuf,
    _folder: TempDir,
}

impl LoopDisk {
    /// Gives the calling thread its own mount namespace, so that no mount or loop device outlives it.
    pub fn new() -> Self {
        unshare(CloneFlags::CLONE_NEWNS).expect("this test needs root");
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).unwrap();
        let folder = memory_folder();
        let image = folder.path().canonicalize().unwrap().join("image");
        let path = image.with_file_name("mount");
        fs::create_dir(&path).unwrap();
        File::create_new(&image).unwrap().set_len(32 << 20).unwrap();
        run(Command::new("mkfs.ext4").args(["-q", "-b", "4096", "-E", "lazy_itable_init=0"]).arg(&image));
        let disk = Self { path, image, _folder: folder };
        disk.mount();
        disk
    }

    fn mount(&self) {
        let options = "loop,noatime,commit=600,noauto_da_alloc";
        run(Command::new("mount").args(["-t", "ext4", "-o", options]).args([&self.image, &self.path]));
    }

    /// Without the mount, the path is a folder of the machine's own file system, which the shutdown would
    /// take down. This therefore checks what is behind the very descriptor that it returns.
    fn open_own(&self) -> File {
        let root = File::open(&self.path).unwrap();
        let device = root.metadata().unwrap().dev();
        let backing = fs::read_to_string(format!(
            "/sys/dev/block/{}:{}/loop/backing_file",
            major(device),
            minor(device)
        ));
        assert_eq!(PathBuf::from(backing.expect("this is not a loop device").trim_end()), self.image);
        root
    }

    pub fn sync(&self) {
        nix::unistd::syncfs(self.open_own()).unwrap();
    }

    /// Fills the file system with one file, or removes that file.
    pub fn set_full(&self, is_full: bool) {
        drop(self.open_own());
        let path = self.path.join("filler");
        if is_full {
            // Blocks that were freed become available only when the journal is committed.
            self.sync();
            let mut filler = File::create_new(path).unwrap();
            while filler.write_all(&[1; 4096]).is_ok() {}
        } else {
            fs::remove_file(path).unwrap();
            self.sync();
        }
    }

    #[allow(unsafe_code, reason = "nix does not wrap this ioctl")]
    pub fn power_loss(&self) {
        let root = self.open_own();
        let flags = WITHOUT_FLUSHING_THE_JOURNAL;
        // SAFETY: The request reads one `u32`, and `open_own` has proven that the file system is our image.
        assert_eq!(unsafe { libc::ioctl(root.as_raw_fd(), SHUTDOWN, &raw const flags) }, 0);
        drop(root);
        // A fork by another test holds a copy of the descriptor until its exec.
        crate::lab::until(|| umount2(&self.path, MntFlags::empty()).is_ok());
        self.mount();
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        if let Err(error) = umount2(&self.path, MntFlags::MNT_DETACH) {
            eprintln!("failed to unmount {}: {error}", self.path.display());
        }
    }
}
