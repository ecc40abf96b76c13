//! Creates and enters namespaces.

use std::{
    fs, io,
    os::fd::{BorrowedFd, OwnedFd},
    thread,
};

use netsplit_backend::Refusal;
use nix::{
    errno::Errno,
    sched::{CloneFlags, setns, unshare},
    unistd::{getegid, geteuid},
};

use super::{refusal, rights::Rights};

/// Moves the calling process into a new network namespace, the hub. If the process does not have the right to
/// do so, it enters a new user namespace first, and the result is `true`.
///
/// This must be called before any thread is started, since a process with threads cannot enter a user
/// namespace.
pub(super) fn enter_hub() -> Result<bool, Refusal> {
    let rights = Rights::read();
    // Root in a container may be missing a capability or be refused, and still be allowed a user namespace.
    if rights.is_root && rights.missing_capabilities().is_empty() && unshare(CloneFlags::CLONE_NEWNET).is_ok()
    {
        return Ok(false);
    }
    let (user, group) = (geteuid(), getegid());
    let refused = |errno| refusal::of_namespaces(&rights, errno);
    unshare(CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWNET).map_err(refused)?;
    let map = |path: &str, text: String| {
        fs::write(path, text).map_err(|error| refused(Errno::from_raw(error.raw_os_error().unwrap_or(0))))
    };
    // The kernel accepts a group map from an unprivileged process only after setgroups is denied.
    map("/proc/self/setgroups", "deny".to_owned())?;
    map("/proc/self/uid_map", format!("0 {user} 1"))?;
    map("/proc/self/gid_map", format!("0 {group} 1"))?;
    Ok(true)
}

/// Creates a network namespace that exists as long as the descriptor.
pub(super) fn create() -> io::Result<OwnedFd> {
    on_thread(|| {
        unshare(CloneFlags::CLONE_NEWNET)?;
        Ok(fs::File::open("/proc/thread-self/ns/net")?.into())
    })
}

/// Runs `work` on a thread inside the namespace. Sockets that it opens stay in the namespace.
pub(super) fn within<T: Send>(
    namespace: BorrowedFd<'_>,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    on_thread(|| {
        setns(namespace, CloneFlags::CLONE_NEWNET)?;
        work()
    })
}

/// Runs `work` on a new thread, so that this thread keeps its namespace.
fn on_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| scope.spawn(work).join())
        .unwrap_or_else(|_| Err(io::Error::other("a helper thread panicked")))
}
