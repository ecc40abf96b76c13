//! The capabilities of this process, and the machine's settings that forbid namespaces.

use std::fs;

use nix::unistd::geteuid;

/// A setting that forbids namespaces while it has the value `forbids`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) name: &'static str,
    pub(super) forbids: &'static str,
    pub(super) allows: &'static str,
}

/// The settings that can forbid namespaces. The third is specific to Debian, and the fourth to Ubuntu.
pub(super) const SETTINGS: &[Setting] = &[
    Setting { name: "user.max_user_namespaces", forbids: "0", allows: "15000" },
    Setting { name: "user.max_net_namespaces", forbids: "0", allows: "15000" },
    Setting { name: "kernel.unprivileged_userns_clone", forbids: "0", allows: "1" },
    Setting { name: "kernel.apparmor_restrict_unprivileged_userns", forbids: "1", allows: "0" },
];

/// The capabilities that a hub needs, with their bit numbers. The first creates and enters network
/// namespaces, and the second configures them.
const NEEDED: [(&str, u32); 2] = [("SYS_ADMIN", 21), ("NET_ADMIN", 12)];
#[cfg(test)]
pub(super) const ALL_CAPABILITIES: u64 = (1 << 41) - 1;

/// The rights of this process.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rights {
    pub(super) is_root: bool,
    /// The effective capabilities, one bit each.
    pub(super) capabilities: u64,
    /// Whether a seccomp profile filters the process's system calls.
    pub(super) is_filtered: bool,
    /// The [`SETTINGS`] that forbid namespaces.
    pub(super) forbidding: Vec<&'static Setting>,
}

impl Rights {
    pub(super) fn read() -> Self {
        // A setting that cannot be read counts as allowed: the trial then shows what the kernel refuses.
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let value = |setting: &Setting| {
            fs::read_to_string(format!("/proc/sys/{}", setting.name.replace('.', "/"))).unwrap_or_default()
        };
        Self {
            is_root: geteuid().is_root(),
            forbidding: SETTINGS.iter().filter(|setting| value(setting).trim() == setting.forbids).collect(),
            ..Self::of_status(&status)
        }
    }

    fn of_status(status: &str) -> Self {
        let field = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
            line.unwrap_or_default().trim()
        };
        Self {
            capabilities: u64::from_str_radix(field("CapEff"), 16).unwrap_or(0),
            is_filtered: field("Seccomp") == "2",
            ..Self::default()
        }
    }

    /// Returns the names of the missing capabilities that a hub needs, without the `CAP_` prefix.
    pub(super) fn missing_capabilities(&self) -> Vec<&'static str> {
        let is_missing = |(_, bit): &&(&str, u32)| self.capabilities & 1 << bit == 0;
        NEEDED.iter().filter(is_missing).map(|(name, _)| *name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_are_read_from_proc_status() {
        // This is the status of root in a Docker container with the default capabilities and profile.
        let status =
            "CapBnd:\t00000000a80425fb\nCapEff:\t00000000a80425fb\nSeccomp:\t2\nSeccomp_filters:\t1\n";
        let rights = Rights::of_status(status);
        assert_eq!(rights.missing_capabilities(), ["SYS_ADMIN", "NET_ADMIN"]);
        assert!(rights.is_filtered);
        let rights = Rights::of_status("CapEff:\t000001ffffffffff\nSeccomp:\t0\n");
        assert_eq!((rights.missing_capabilities(), rights.is_filtered), (vec![], false));
    }
}
