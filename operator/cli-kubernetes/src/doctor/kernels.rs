//! Checks whether the cluster's machines allow a Testnet's `interpose`, from what their kubelets report.

use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt as _, api::ListParams};
use netsplit_cli_base::targets::{Check, CheckStatus};

use super::{super::api::Cluster, check, machines::is_schedulable};

const NAME: &str = "seccomp listener";
const OLDEST_KERNEL: (u32, u32) = (5, 19);
const FAULTS: &str = "`powerOff`, and `disk` and `clock` on a declared chain,";
const PLATFORM: &str = "x86-64 with Linux 5.19 or newer";

pub async fn examine(cluster: &Cluster) -> Check {
    match Api::<Node>::all(cluster.client.clone()).list(&ListParams::default()).await {
        Ok(machines) => judge(&machines.items),
        Err(kube::Error::Api(status)) if status.code == 403 => unchecked("you may not list the machines"),
        Err(error) => unchecked(&error.to_string()),
    }
}

fn unchecked(why: &str) -> Check {
    check(NAME, CheckStatus::Warn, format!("not checked ({why})"), format!("{FAULTS} need {PLATFORM}"))
}

fn judge(machines: &[Node]) -> Check {
    let schedulable: Vec<&Node> = machines.iter().filter(|machine| is_schedulable(machine)).collect();
    if schedulable.is_empty() {
        return unchecked("every machine has a taint");
    }
    let obstacles: Vec<String> = schedulable.iter().copied().filter_map(obstacle).collect();
    let Some(first) = obstacles.first() else {
        return check(NAME, CheckStatus::Ok, format!("the machines are {PLATFORM}"), String::new());
    };
    let detail =
        format!("{FAULTS} cannot run on {} of {} machines ({first})", obstacles.len(), schedulable.len());
    check(NAME, CheckStatus::Warn, detail, format!("use the Testnet's `nodeSelector` to choose {PLATFORM}"))
}

fn obstacle(machine: &Node) -> Option<String> {
    let name = machine.name_any();
    let Some(system) = machine.status.as_ref().and_then(|status| status.node_info.as_ref()) else {
        return Some(format!("{name} does not report its kernel"));
    };
    let mut numbers = system.kernel_version.split(['.', '-', '+']).map_while(|part| part.parse::<u32>().ok());
    let is_recent = numbers.next().zip(numbers.next()) >= Some(OLDEST_KERNEL);
    let is_supported = is_recent && system.operating_system == "linux" && system.architecture == "amd64";
    (!is_supported).then(|| {
        format!(
            "{name} is {} with {} {}",
            system.architecture, system.operating_system, system.kernel_version
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn machine(architecture: &str, system: &str, kernel: &str) -> Node {
        let info =
            json!({ "architecture": architecture, "operatingSystem": system, "kernelVersion": kernel });
        serde_json::from_value(json!({ "metadata": { "name": "m" }, "status": { "nodeInfo": info } }))
            .unwrap()
    }

    #[test]
    fn a_machine_with_an_old_kernel_or_another_architecture_is_named() {
        let fine = ["5.19.0-46-generic", "6.1+"].map(|kernel| machine("amd64", "linux", kernel));
        assert_eq!(judge(&fine).status, CheckStatus::Ok);
        assert_eq!(judge(&[]).status, CheckStatus::Warn);
        for (architecture, system, kernel) in [
            ("amd64", "linux", "5.4.0-1109-azure"),
            ("amd64", "linux", "unknown"),
            ("arm64", "linux", "6.8.0"),
            ("amd64", "windows", "10.0.20348"),
        ] {
            let found = judge(&[fine[0].clone(), machine(architecture, system, kernel)]);
            assert_eq!(found.status, CheckStatus::Warn, "{kernel}");
            let expected = format!("1 of 2 machines (m is {architecture} with {system} {kernel})");
            assert!(found.detail.ends_with(&expected), "{}", found.detail);
        }
    }
}
