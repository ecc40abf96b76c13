//! Applies a setting through the seccomp listeners of a node, which has one for each container.

use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use netsplit_interposer::{
    Client,
    protocol::{DiskFault, MAX_DURATION, Request, Status},
};
use netsplit_shim_protocol::interposition;
use tokio::{sync::watch, task::spawn_blocking, time::sleep};

use super::{Applied, CALL_LIMIT, CONNECT_PAUSE, Desired, Transport, poll};
use crate::backend::{NodeReport, Setting, SettingSeen};

pub(super) async fn follow(
    folder: PathBuf,
    mut desired: watch::Receiver<Option<Desired>>,
    seen_sender: watch::Sender<Option<SettingSeen>>,
) {
    let mut sockets = Sockets { folder, sent: Setting::default(), files: None };
    let mut applied = Applied::default();
    while let Err(error) = poll(&mut sockets, &mut applied, &mut desired, &seen_sender).await {
        tracing::debug!(%error, "a listener of the node does not answer");
        // A new container has a new listener, which has yet to receive the setting.
        if sockets.files.is_none() {
            applied.sent = None;
        }
        seen_sender.send_if_modified(|seen| seen.take().is_some());
        sleep(CONNECT_PAUSE).await;
    }
}

struct Sockets {
    folder: PathBuf,
    sent: Setting,
    /// The inode and creation time of each socket, which identify the listeners. It is `None` after a change.
    files: Option<Vec<(u64, SystemTime)>>,
}

impl Sockets {
    async fn ask_all(
        &mut self,
        ask: impl Fn(Client) -> io::Result<Status> + Send + 'static,
    ) -> io::Result<SettingSeen> {
        let folder = self.folder.clone();
        let ask_one = move |socket: PathBuf| -> io::Result<_> {
            let status = ask(Client { socket: socket.clone(), timeout: CALL_LIMIT })?;
            let file = fs::metadata(socket)?;
            Ok((setting_of(&status), (file.ino(), file.modified()?)))
        };
        let ask_each = move || -> io::Result<(Vec<_>, Vec<_>)> {
            interposition::sockets(&folder)?.into_iter().map(ask_one).collect()
        };
        let (shown, files) = spawn_blocking(ask_each).await??;
        if self.files.take().is_some_and(|known| known != files) {
            return Err(io::Error::other("a listener was replaced"));
        }
        self.files = Some(files);
        let setting = merge(&shown, self.sent).ok_or(io::ErrorKind::NotFound)?;
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let report = NodeReport {
            time_ms: now_ms.saturating_add_signed(setting.offset_ms),
            offset_ms: setting.offset_ms,
            setting: Some(setting),
            ..NodeReport::default()
        };
        Ok(SettingSeen::new(report, false))
    }
}

impl Transport for Sockets {
    type Error = io::Error;

    async fn read(&mut self) -> io::Result<SettingSeen> {
        self.ask_all(|listener| listener.request(Request::Status)).await
    }

    async fn set(&mut self, setting: Setting, lease: Duration) -> io::Result<SettingSeen> {
        self.sent = setting;
        self.ask_all(move |listener| {
            let status = listener.request(Request::Status)?;
            requests(setting_of(&status), setting, lease)
                .try_fold(status, |_, request| listener.request(request))
        })
        .await
    }
}

/// Returns the setting of the whole node, which is the one that was sent only if every listener has it.
fn merge(shown: &[Setting], sent: Setting) -> Option<Setting> {
    shown.iter().find(|setting| **setting != sent).or(shown.first()).copied()
}

/// Returns the requests that replace a setting. A part that is and stays unset needs none, because the listener
/// may have been started without it.
fn requests(old: Setting, new: Setting, lease: Duration) -> impl Iterator<Item = Request> {
    let lease_if = |was_set: bool, is_set: bool| {
        if is_set { Some(lease.min(MAX_DURATION)) } else { was_set.then_some(Duration::ZERO) }
    };
    let fault = disk_fault(new);
    let disk = lease_if(disk_fault(old) != DiskFault::default(), fault != DiskFault::default())
        .map(|lease| Request::Disk { fault, lease });
    let clock = lease_if(old.offset_ms != 0, new.offset_ms != 0)
        .map(|lease| Request::Clock { offset_ms: new.offset_ms, lease });
    disk.into_iter().chain(clock)
}

fn disk_fault(setting: Setting) -> DiskFault {
    DiskFault {
        sync_delay: Duration::from_millis(setting.write_delay_ms.into()),
        full: setting.disk_full,
        fail_writes: setting.fail_writes,
        fail_syncs: setting.fail_syncs,
    }
}

/// Returns the setting that a listener has in force.
pub fn setting_of(status: &Status) -> Setting {
    let DiskFault { sync_delay, full, fail_writes, fail_syncs } = status.fault;
    Setting {
        offset_ms: status.offset_ms,
        write_delay_ms: u32::try_from(sync_delay.as_millis()).unwrap_or(u32::MAX),
        disk_full: full,
        fail_writes,
        fail_syncs,
        ..Setting::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_parts_that_are_or_were_set_are_requested() {
        let lease = Duration::from_secs(5);
        let sent = |old, new| requests(old, new, lease).collect::<Vec<_>>();
        let unset = Setting::default();
        let clock = Setting { offset_ms: -2, ..unset };
        let disk = Setting { write_delay_ms: 200, fail_syncs: true, ..unset };
        let fault =
            DiskFault { sync_delay: Duration::from_millis(200), fail_syncs: true, ..DiskFault::default() };
        assert!(sent(unset, unset).is_empty());
        assert_eq!(sent(clock, clock), [Request::Clock { offset_ms: -2, lease }]);
        assert_eq!(
            sent(clock, disk),
            [Request::Disk { fault, lease }, Request::Clock { offset_ms: 0, lease: Duration::ZERO }]
        );
        assert_eq!(sent(disk, unset), [Request::Disk { fault: DiskFault::default(), lease: Duration::ZERO }]);
    }

    #[test]
    fn each_disk_fault_is_read_back_as_it_was_sent() {
        let slow = Setting { write_delay_ms: 7, ..Setting::default() };
        for setting in [
            Setting { disk_full: true, ..slow },
            Setting { fail_writes: true, ..slow },
            Setting { fail_syncs: true, ..slow },
        ] {
            assert_eq!(setting_of(&Status { fault: disk_fault(setting), ..Status::default() }), setting);
        }
    }

    #[test]
    fn a_node_has_a_setting_only_if_all_its_listeners_have_it() {
        let unset = Setting::default();
        let full = Setting { disk_full: true, ..unset };
        assert_eq!(merge(&[full, full], full), Some(full));
        assert_eq!(merge(&[full, unset], full), Some(unset));
        assert_eq!(merge(&[unset, full], unset), Some(full));
        assert_eq!(merge(&[], unset), None);
    }
}
