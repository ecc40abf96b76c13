//! Converts settings of nodes and their reports to and from messages.

use std::time::Duration;

use netsplit_backend::{Setting, SettingSeen};
use netsplit_proto::agent as wire;

pub(crate) fn setting(setting: Setting, lease: Duration) -> Setting {
    Setting { lease_ms: lease.as_millis() as u64, ..setting }
}

pub(crate) fn read_setting(message: &Setting) -> (Setting, Duration) {
    (Setting { lease_ms: 0, ..*message }, Duration::from_millis(message.lease_ms))
}

pub(crate) fn seen(seen: SettingSeen) -> wire::SettingReport {
    let SettingSeen { node, strayed } = seen;
    wire::SettingReport { strayed, node: Some(node) }
}

pub(crate) fn read_seen(message: &wire::SettingReport) -> SettingSeen {
    SettingSeen::new(message.node.unwrap_or_default(), message.strayed)
}

#[cfg(test)]
mod tests {
    use netsplit_backend::NodeReport;

    use super::*;

    #[test]
    fn settings_and_reports_survive_encoding() {
        let lease = Duration::from_secs(30);
        for offset_ms in [-500, 3_600_000] {
            let clock = Setting { offset_ms, ..Setting::default() };
            assert_eq!(read_setting(&setting(clock, lease)), (clock, lease));
            for strayed in [false, true] {
                let node = NodeReport { offset_ms, setting: Some(clock), ..Default::default() };
                let reported = SettingSeen { node, strayed };
                assert_eq!(read_seen(&seen(reported)), reported);
            }
        }
    }
}
