//! Explains why this machine cannot run a testnet, and how to fix that.

use std::io;

use netsplit_backend::Refusal;
use nix::errno::Errno;

use super::rights::Rights;

/// Builds the refusal for a process that can create a network namespace neither directly nor inside a user
/// namespace.
pub(super) fn of_namespaces(rights: &Rights, errno: Errno) -> Refusal {
    let missing_capabilities = rights.missing_capabilities();
    let Rights { is_root, is_filtered, forbidding, .. } = rights;
    let settings: Vec<_> =
        forbidding.iter().map(|setting| format!("{} is {}", setting.name, setting.forbids)).collect();
    let reason = match errno {
        _ if !settings.is_empty() => settings.join(", "),
        Errno::ENOSPC | Errno::EUSERS => {
            "user.max_user_namespaces or user.max_net_namespaces is reached".to_owned()
        }
        Errno::EINVAL => "the kernel is built without them".to_owned(),
        Errno::EPERM if *is_filtered => "a seccomp profile refuses them: EPERM".to_owned(),
        errno => format!("the kernel reports {errno}"),
    };
    let missing = match (is_root, &missing_capabilities[..]) {
        (true, []) => format!("root cannot create a network namespace here ({reason})"),
        (true, _) => {
            let names: Vec<_> = missing_capabilities.iter().map(|name| format!("CAP_{name}")).collect();
            format!(
                "root is missing {} here, and the alternative, a user namespace, is refused ({reason})",
                names.join(" and ")
            )
        }
        (false, _) => format!("an ordinary user needs user namespaces, and they are refused ({reason})"),
    };
    let mut fixes = Vec::new();
    if !is_root {
        fixes.push("run it as root".to_owned());
    } else if !missing_capabilities.is_empty() {
        let flags: Vec<_> = missing_capabilities.iter().map(|name| format!("--cap-add {name}")).collect();
        fixes.push(format!(
            "start the container with `{}` (docker, podman) or `securityContext: {{capabilities: {{add: [{}]}}}}` (Kubernetes)",
            flags.join(" "),
            missing_capabilities.join(", ")
        ));
    }
    if !forbidding.is_empty() {
        let values: Vec<_> =
            forbidding.iter().map(|setting| format!("{}={}", setting.name, setting.allows)).collect();
        fixes.push(format!("allow namespaces on the host: `sysctl -w {}`", values.join(" ")));
    } else if matches!(errno, Errno::ENOSPC | Errno::EUSERS) {
        let more = "`sysctl -w user.max_user_namespaces=15000 user.max_net_namespaces=15000`";
        fixes.push(format!("allow more of them on the host: {more}"));
    } else if *is_filtered && (!is_root || missing_capabilities.is_empty()) {
        fixes.push(
            "start the container with `--security-opt seccomp=unconfined` (docker, podman) or \
             `securityContext: {seccompProfile: {type: Unconfined}}` (Kubernetes)"
                .to_owned(),
        );
    } else if fixes.is_empty() {
        fixes.push("run it on a machine of its own, or in a container with `--privileged`".to_owned());
    }
    Refusal::new(missing, fixes.join("; or "))
}

/// Builds the refusal for a setting of a new network namespace, such as `net.ipv4.ip_forward`, that is wrong
/// and cannot be changed.
pub(super) fn of_setting(name: &str, found: &str, wanted: &str, error: &io::Error) -> Refusal {
    if error.kind() == io::ErrorKind::NotFound {
        let fix = "use a kernel that was not started with `ipv6.disable=1`, or a testnet of IPv4";
        return Refusal::new(format!("the kernel has no {name}"), fix);
    }
    let is_read_only = error.kind() == io::ErrorKind::ReadOnlyFilesystem;
    let reason = if is_read_only { "/proc/sys is read-only".to_owned() } else { error.to_string() };
    let missing =
        format!("{name} is {found} in a new network namespace and cannot be set to {wanted} ({reason})");
    // A new namespace inherits the host's settings for IPv4, but not for IPv6.
    let host = if name.starts_with("net.ipv4.") {
        format!("`sysctl -w {name}={wanted}` on the host; or ")
    } else {
        String::new()
    };
    let container = if is_read_only {
        "`--security-opt systempaths=unconfined` (docker), `--security-opt unmask=/proc/sys` (podman)"
    } else {
        "`--security-opt apparmor=unconfined` (docker, podman)"
    };
    let fix = format!(
        "{host}start the container with {container} or `securityContext: {{privileged: true}}` (Kubernetes)"
    );
    Refusal::new(missing, fix)
}

#[cfg(test)]
mod tests {
    use super::{
        super::rights::{ALL_CAPABILITIES, SETTINGS},
        *,
    };

    fn setting(name: &str) -> &'static super::super::rights::Setting {
        SETTINGS.iter().find(|setting| setting.name.ends_with(name)).unwrap()
    }

    fn root(without: u64) -> Rights {
        Rights { is_root: true, capabilities: ALL_CAPABILITIES & !without, ..Rights::default() }
    }

    const NET_ADMIN: u64 = 1 << 12;
    const SYS_ADMIN: u64 = 1 << 21;

    #[test]
    fn root_in_a_container_gets_the_missing_capability_and_its_flag() {
        let locked =
            Rights { forbidding: vec![setting("max_user_namespaces")], ..root(SYS_ADMIN | NET_ADMIN) };
        let text = of_namespaces(&locked, Errno::ENOSPC).to_string();
        for word in [
            "CAP_SYS_ADMIN and CAP_NET_ADMIN",
            "--cap-add SYS_ADMIN --cap-add NET_ADMIN",
            "add: [SYS_ADMIN, NET_ADMIN]",
            "user.max_user_namespaces is 0",
            "sysctl -w user.max_user_namespaces=15000",
        ] {
            assert!(text.contains(word), "{word}: {text}");
        }
        // Docker's default profile refuses user namespaces to processes that do not have the capability.
        let docker = Rights { is_filtered: true, ..root(NET_ADMIN) };
        let text = of_namespaces(&docker, Errno::EPERM).to_string();
        assert!(text.contains("is missing CAP_NET_ADMIN here") && text.contains("seccomp"), "{text}");
        assert!(!text.contains("SYS_ADMIN") && !text.contains("seccomp=unconfined"), "{text}");
    }

    #[test]
    fn an_ordinary_user_gets_the_setting_and_its_value() {
        for (name, advice) in [
            ("userns_clone", "`sysctl -w kernel.unprivileged_userns_clone=1`"),
            ("restrict_unprivileged_userns", "`sysctl -w kernel.apparmor_restrict_unprivileged_userns=0`"),
            ("max_net_namespaces", "`sysctl -w user.max_net_namespaces=15000`"),
        ] {
            let rights = Rights { forbidding: vec![setting(name)], ..Rights::default() };
            let text = of_namespaces(&rights, Errno::EPERM).to_string();
            assert!(text.contains(advice) && text.contains("run it as root"), "{text}");
        }
        let filtered = Rights { is_filtered: true, ..Rights::default() };
        let text = of_namespaces(&filtered, Errno::EPERM).to_string();
        assert!(text.contains("seccomp=unconfined"), "{text}");
    }

    #[test]
    fn root_with_every_capability_is_not_advised_to_become_root() {
        for (errno, rights, word) in [
            (Errno::ENOSPC, root(0), "max_net_namespaces=15000"),
            (Errno::EPERM, Rights { is_filtered: true, ..root(0) }, "seccomp=unconfined"),
            (Errno::EINVAL, root(0), "--privileged"),
        ] {
            let text = of_namespaces(&rights, errno).to_string();
            assert!(text.contains(word) && !text.contains("as root"), "{text}");
        }
    }

    #[test]
    fn a_setting_that_cannot_be_changed_is_named_with_its_value() {
        let read_only = io::Error::from_raw_os_error(libc::EROFS);
        let text = of_setting("net.ipv4.ip_forward", "0", "1", &read_only).to_string();
        for word in ["/proc/sys is read-only", "`sysctl -w net.ipv4.ip_forward=1`", "systempaths=unconfined"]
        {
            assert!(text.contains(word), "{word}: {text}");
        }
        let refused = io::Error::from_raw_os_error(libc::EACCES);
        let text = of_setting("net.ipv6.conf.all.forwarding", "0", "1", &refused).to_string();
        assert!(text.contains("apparmor=unconfined") && !text.contains("sysctl -w"), "{text}");
        let absent = io::Error::from_raw_os_error(libc::ENOENT);
        let text = of_setting("net.ipv6.conf.all.forwarding", "", "1", &absent).to_string();
        assert!(text.contains("no net.ipv6") && text.contains("ipv6.disable=1"), "{text}");
    }
}
