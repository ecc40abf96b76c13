//! Converts settings of nodes and their reports to and from messages.

use std::time::Duration;

use netsplit_backend::{NodeReport, Setting, SettingSeen};
use netsplit_proto::agent as wire;

pub(crate) fn setting(setting: Setting, lease: Duration) -> Setting {
    Setting { lease_ms: lease.as_millis() as u64, ..setting }
}

pub(crate) fn read_setting(message: &Setting) -> (Setting, Duration) {
    (Setting { lease_ms: 0, ..*message }, Duration::from_millis(message.lease_ms))
}

pub(crate) fn seen(seen: SettingSeen) -> wire::SettingReport {
    let SettingSeen { node, strayed } = seen;
    wire::SettingReport { offset_ms: node.offset_ms, strayed, node: Some(node) }
}

/// Parses a report of a setting. Agents of earlier releases report only the offset of the clock.
pub(crate) fn read_seen(message: &wire::SettingReport) -> SettingSeen {
    let wire::SettingReport { offset_ms, strayed, node } = *message;
    SettingSeen::new(node.unwrap_or(NodeReport { offset_ms, ..Default::default() }), strayed)
}

#[cfg(test)]
mod tests {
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
                let earlier = wire::SettingReport { offset_ms, strayed, node: None };
                assert_eq!(read_seen(&earlier), reported);
            }
        }
    }
}
