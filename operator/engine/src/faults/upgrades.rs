//! Upgrades: the request to the backend, and their proof by what the nodes run afterwards.

use std::collections::BTreeMap;

use netsplit_backend::{CutState, ExitCause, NodeState, NodeStatus, Proof, Runs, Upgrade};
use netsplit_observe::NodeView;
use netsplit_spec::MAIN_PROCESS;

use super::{Fault, evidence::evidence};
use crate::{
    software::{self, describe},
    unix_ms,
};

/// Returns the backend's request for an upgrade, or `None` for any other fault. Every process derives the
/// same id for a fault, and the faults of a run have different ids.
pub(super) fn request(fault: &Fault) -> Option<Upgrade> {
    let to = fault.effect.upgrade()?.clone();
    let id = netsplit_spec::seed_of(&format!("{} {to:?}", fault.id)).max(1);
    let secrets: Vec<String> = to.env.keys().filter(|name| to.is_secret(name)).cloned().collect();
    let upgrade = Upgrade {
        id,
        process: fault.effect.single_process().map(str::to_owned),
        program: to.program,
        image: to.image,
        args: to.args,
        environment: to.env.into_iter().collect(),
    };
    Some(upgrade.with_secrets(&secrets))
}

/// Records what the nodes run before their upgrade. If one has exited by itself, the upgrade ends as violated
/// without being applied, because it would depend on when a kubelet happens to restart that node. An
/// upgrade at a halt expects such an exit.
pub(super) fn prepare(fault: &mut Fault, mut statuses: Vec<NodeStatus>) {
    statuses.retain(|status| fault.nodes().contains(&status.name));
    for NodeStatus { name, state, suspension, runs, .. } in statuses {
        let is_down = matches!(state, NodeState::Exited { .. }) && suspension.is_none();
        if is_down
            && !fault.effect.is_at_halt()
            && runs.exits.iter().any(|exit| exit.cause == ExitCause::ByItself)
        {
            let why = format!("{name} was not running when its upgrade began: its state was `{state}`");
            fault.healed_at_ms = Some(unix_ms());
            fault.take(evidence(fault, CutState::Open, Proof::Violated(why)));
        }
        if let Some(upgraded) = upgraded_part(fault, &runs) {
            fault.ran.insert(name, upgraded.clone());
        }
    }
}

/// Returns the software that an upgrade replaces: that of one process, or of the whole node.
fn upgraded_part<'a>(fault: &Fault, runs: &'a Runs) -> Option<&'a Runs> {
    fault.effect.single_process().map_or(Some(runs), |name| Some(&runs.process(name)?.software))
}

/// Returns the version that the upgraded process has reported in answer to a request sent after `since_ms`.
fn version_since<'a>(
    fault: &Fault,
    views: &'a [NodeView],
    node: &str,
    since_ms: Option<u64>,
) -> Option<&'a str> {
    let process = fault.effect.single_process().unwrap_or(MAIN_PROCESS);
    software::version_since(views.iter().find(|view| view.name == node)?, process, since_ms)
}

/// Returns the version that each node reports before an upgrade. An answer from before the node's previous
/// upgrade is ignored, because that upgrade's change of version would otherwise prove this one.
pub(super) fn versions_before(
    upgrade: &Fault,
    healed: &[Fault],
    views: &[NodeView],
) -> BTreeMap<String, String> {
    let version = |node: &String| {
        let earlier =
            healed.iter().filter(|fault| fault.effect.upgrade().is_some() && fault.nodes().contains(node));
        let since_ms = earlier.filter_map(|fault| fault.applied_at_ms).max();
        Some((node.clone(), version_since(upgrade, views, node, since_ms)?.to_owned()))
    };
    upgrade.nodes().iter().filter_map(version).collect()
}

/// What an upgrade has done to one node.
enum Progress {
    NotStarted(String),
    /// The new process has started, but the proof needs it to listen or to report its version.
    AwaitsAnswer(String),
    Violated(String),
    Changed(String),
}

impl Progress {
    /// Returns the rank of this progress. The node with the lowest rank determines the state of the whole
    /// fault.
    fn rank(&self) -> u8 {
        match self {
            Self::Violated(_) => 0,
            Self::NotStarted(_) => 1,
            Self::AwaitsAnswer(_) => 2,
            Self::Changed(_) => 3,
        }
    }

    fn text(&self) -> String {
        let (Self::NotStarted(text) | Self::AwaitsAnswer(text) | Self::Violated(text) | Self::Changed(text)) =
            self;
        text.clone()
    }
}

/// Judges an upgrade that is not over. The upgrade ends when its nodes are running again, which may be long
/// after they were released. Its proof comes even later if it depends on the versions that they report.
pub(super) fn take(fault: &mut Fault, nodes: &[NodeStatus], views: &[NodeView]) {
    let Some(Upgrade { id, .. }) = request(fault) else { return };
    if fault.applied_at_ms.is_none() {
        if fault.healed_at_ms.is_some() {
            let proof = Proof::Unproven("it was healed before its nodes had shut down".to_owned());
            fault.take(evidence(fault, CutState::Open, proof));
        }
        return;
    }
    let judged: Vec<Progress> =
        fault.nodes().iter().map(|node| judge(fault, id, node, nodes, views)).collect();
    let least = judged.iter().min_by_key(|progress| progress.rank());
    let proof = match least {
        Some(Progress::Violated(text)) => Proof::Violated(text.clone()),
        Some(Progress::NotStarted(text) | Progress::AwaitsAnswer(text)) => Proof::Unproven(text.clone()),
        Some(Progress::Changed(_)) | None => Proof::Proven,
    };
    let is_over = fault.healed_at_ms.is_some()
        && (!matches!(proof, Proof::Unproven(_)) || !fault.violations.is_empty());
    if proof.is_proven() {
        fault.measured = changes(fault.nodes(), judged.iter().map(Progress::text));
    }
    let state = match fault.healed_at_ms {
        None => CutState::Active,
        Some(_) if is_over => CutState::Open,
        Some(_) => CutState::Healing,
    };
    let have_started = matches!(least, Some(Progress::AwaitsAnswer(_)));
    // Time limits count from the start of the new processes, however late those answer.
    if (is_over || have_started) && !fault.awaits_versions {
        fault.healed_at_ms = Some(unix_ms());
    }
    fault.awaits_versions = !is_over && (have_started || fault.awaits_versions);
    fault.take(evidence(fault, state, proof));
}

fn judge(fault: &Fault, id: u64, node: &str, nodes: &[NodeStatus], views: &[NodeView]) -> Progress {
    let Some(NodeStatus { state, runs, .. }) = nodes.iter().find(|status| status.name == node) else {
        return Progress::NotStarted(format!("{node} is not observed"));
    };
    let failure = match state {
        NodeState::Failed { reason } => Some(reason),
        _ => None,
    };
    // A process that hangs at its start may go unnoticed, because another one answers for the node.
    let process = fault.effect.single_process().unwrap_or(MAIN_PROCESS);
    let is_starting = runs.process(process).is_some_and(|it| it.is_starting);
    let Some(runs) = upgraded_part(fault, runs) else {
        return Progress::NotStarted(format!("{node} does not report its processes ({state})"));
    };
    if let Some(why) = runs.refusal.as_ref().or(failure) {
        return Progress::Violated(format!("{node} cannot start with the upgrade: {why}"));
    }
    if fault.healed_at_ms.is_none() || runs.upgrade != id || runs.digest.is_empty() {
        return Progress::NotStarted(format!("{node} has not started with the upgrade yet ({state})"));
    }
    if is_starting {
        return Progress::AwaitsAnswer(format!(
            "the upgraded process of {node} does not listen on its port yet"
        ));
    }
    let has_version =
        |name: &str| views.iter().any(|view| view.name == node && view.sidecar_versions.contains_key(name));
    if let Some(name) = fault.effect.single_process().filter(|name| has_version(name))
        && version_since(fault, views, node, fault.applied_at_ms).is_none()
    {
        return Progress::AwaitsAnswer(format!(
            "`{name}` of {node} has not reported its version since the upgrade"
        ));
    }
    let Some(before) = fault.ran.get(node).filter(|before| !before.digest.is_empty()) else {
        return Progress::Violated(format!("it is not known what {node} ran before"));
    };
    let change = format!("from {} to {}", describe(before), describe(runs));
    let Some(sameness) = sameness(node, before, runs) else {
        let file = runs.changed_file(before).map(|path| format!(", with a new {path}"));
        return Progress::Changed(format!("{change}{}", file.unwrap_or_default()));
    };
    // The same start script may run other code, which only the node's own version shows.
    let Some(old) = fault.versions.get(node) else { return Progress::Violated(sameness) };
    // The old process had ended when the fault was applied, so a later answer comes from the new one.
    match version_since(fault, views, node, fault.applied_at_ms) {
        None => {
            Progress::AwaitsAnswer(format!("{node} runs the same files, and has not reported its version"))
        }
        Some(new) if new == old => {
            Progress::Violated(format!("{sameness}, and it still reports version {old}"))
        }
        Some(new) => Progress::Changed(format!("{change}, which reports version {new} instead of {old}")),
    }
}

/// Returns why the node's files and options do not prove an upgrade, or `None` if they do.
fn sameness(node: &str, before: &Runs, runs: &Runs) -> Option<String> {
    if before.is_same(runs) {
        return Some(format!("it had no effect: {node} ran {} before, too", describe(before)));
    }
    // A different path is meant to be a different version, so new options must not hide that the build was
    // not replaced.
    runs.is_copy_of(before).then(|| {
        let [new, old] = [runs, before].map(|it| if it.image.is_empty() { &it.program } else { &it.image });
        format!("{node} has no new version: {new} is the same as {old}")
    })
}

/// Describes the changes as `a-0, a-1: from ... to ...`, grouping consecutive nodes that have the same
/// change.
fn changes(nodes: &[String], each: impl Iterator<Item = String>) -> String {
    let all: Vec<(&String, String)> = nodes.iter().zip(each).collect();
    let alike = |group: &[(&String, String)]| {
        let names: Vec<&str> = group.iter().map(|(node, _)| node.as_str()).collect();
        format!("{}: {}", names.join(", "), group[0].1)
    };
    all.chunk_by(|one, next| one.1 == next.1).map(alike).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use netsplit_backend::ProcessStatus;
    use netsplit_plan::{Effect, experiment::FaultObserved};
    use netsplit_spec::FaultKind;

    use super::*;

    fn runs(digest: &str, upgrade: u64) -> Runs {
        Runs {
            program: "/bin/node".to_owned(),
            digest: digest.to_owned(),
            files: [("/app.py".to_owned(), "old".to_owned())].into(),
            upgrade,
            ..Runs::default()
        }
    }

    /// Returns an upgrade that stopped `a-0` at 100 ms and has since released it, and the id of its request.
    fn released() -> (Fault, u64) {
        released_with(None)
    }

    fn released_with(process: Option<String>) -> (Fault, u64) {
        let kind = FaultKind::Upgrade {
            upgrade: vec!["a-0".to_owned()],
            process,
            to: Box::default(),
            in_turn: None,
        };
        let mut fault = Fault::new("e", "up", Effect::of(&kind, None), None);
        fault.applied_at_ms = Some(100);
        fault.healed_at_ms = Some(101);
        fault.ran.insert("a-0".to_owned(), runs("old", 0));
        let id = request(&fault).unwrap().id;
        (fault, id)
    }

    fn see(fault: &mut Fault, runs: Runs) -> FaultObserved {
        see_with(fault, runs, &[])
    }

    fn answer(version: &str, at_ms: u64) -> [NodeView; 1] {
        let name = "a-0".to_owned();
        let version = version.to_owned();
        [NodeView { name, version, answered_at_ms: Some(at_ms), ..NodeView::default() }]
    }

    fn see_with(fault: &mut Fault, runs: Runs, views: &[NodeView]) -> FaultObserved {
        take(fault, &[running(runs)], views);
        fault.observed()
    }

    fn running(runs: Runs) -> NodeStatus {
        NodeStatus {
            name: "a-0".to_owned(),
            state: NodeState::Running,
            pid: None,
            address: std::net::Ipv4Addr::LOCALHOST.into(),
            restarts: 1,
            paused: false,
            suspension: None,
            runs,
        }
    }

    #[test]
    fn an_upgrade_whose_node_does_not_start_is_withdrawn_but_not_healed() {
        let (mut fault, id) = released();
        let seen = see(&mut fault, runs("", id));
        assert_eq!((seen.is_withdrawn, seen.healed_at_ms), (true, None));
        fault.healed_at_ms = None;
        assert!(!fault.observed().is_withdrawn);
    }

    #[test]
    fn only_a_new_process_that_runs_something_else_proves_an_upgrade() {
        let (released, id) = released();
        let seen = |runs| {
            let seen = see(&mut released.clone(), runs);
            (seen.healed_at_ms.is_some(), seen.proven, seen.violations.concat())
        };
        assert_eq!(seen(runs("new", id)), (true, true, String::new()));
        assert_eq!(
            seen(runs("new", id + 1)),
            (false, false, String::new()),
            "another upgrade has started it"
        );
        assert_eq!(seen(runs("", id)), (false, false, String::new()));
        assert_eq!(
            seen(runs("old", id)),
            (true, false, "it had no effect: a-0 ran node (old) before, too".to_owned())
        );
        let renamed = Runs { program: "/new".to_owned(), ..runs("old", id) };
        assert_eq!(seen(renamed).2, "it had no effect: a-0 ran node (old) before, too");
        assert!(seen(Runs { options: "--fast".to_owned(), ..runs("old", id) }).1);
        let copy = Runs { options: "--fast".to_owned(), program: "/new".to_owned(), ..runs("old", id) };
        assert_eq!(seen(copy).2, "a-0 has no new version: /new is the same as /bin/node");
    }

    #[test]
    fn the_upgrade_of_a_sidecar_is_proven_only_by_that_sidecar() {
        let (mut released, id) = released_with(Some("app".to_owned()));
        released.versions.insert("a-0".to_owned(), "1".to_owned());
        let seen = |software, is_starting, version: &str, versions_age_ms| {
            let app =
                ProcessStatus { name: "app".to_owned(), is_starting, software, ..ProcessStatus::default() };
            let sidecar_versions = [("app".to_owned(), version.to_owned())].into();
            let [view] = answer("9", 200);
            let views = [NodeView { sidecar_versions, versions_age_ms, ..view }];
            let seen =
                see_with(&mut released.clone(), Runs { processes: vec![app], ..runs("new", id) }, &views);
            (seen.proven, seen.violations.len())
        };
        assert_eq!(seen(runs("new", id), false, "1", 0), (true, 0));
        assert_eq!(seen(runs("new", id), true, "1", 0), (false, 0), "it does not listen");
        assert_eq!(seen(runs("new", id), false, "1", 150), (false, 0), "it does not answer");
        assert_eq!(seen(runs("new", 0), false, "1", 0), (false, 0));
        assert_eq!(seen(runs("old", id), false, "2", 0), (true, 0));
        assert_eq!(seen(runs("old", id), false, "1", 0), (false, 1));
        assert_eq!(seen(runs("old", id), false, "1", 150), (false, 0), "the old process has reported that");
    }

    #[test]
    fn the_upgrade_of_a_node_waits_until_its_own_process_listens() {
        let (released, id) = released();
        let is_proven = |is_starting| {
            let own =
                ProcessStatus { name: MAIN_PROCESS.to_owned(), is_starting, ..ProcessStatus::default() };
            see(&mut released.clone(), Runs { processes: vec![own], ..runs("new", id) }).proven
        };
        assert_eq!([true, false].map(is_proven), [false, true]);
    }

    #[test]
    fn a_new_script_or_sidecar_proves_an_upgrade() {
        let (released, id) = released();
        let is_proven = |program: &str, options: &str, path: &str, digest: &str| {
            let mut now =
                Runs { program: program.to_owned(), options: options.to_owned(), ..runs("old", id) };
            now.files.insert(path.to_owned(), digest.to_owned());
            see(&mut released.clone(), now).proven
        };
        assert!(is_proven("/bin/node", "", "/app.py", "new"));
        assert!(is_proven("/copy", "", "/app.py", "new"));
        assert!(is_proven("/copy", "/v2/app.py", "/v2/app.py", "new"));
        assert!(!is_proven("/copy", "/v2/app.py", "/v2/app.py", "old"), "both files are copies");
        assert!(!is_proven("/bin/node", "", "/tmp/made.sh", "new"), "the node may have written it");
    }

    #[test]
    fn with_the_same_files_the_version_of_the_new_process_decides() {
        let (mut fault, id) = released();
        fault.versions = versions_before(&fault, &[], &answer("1", 90));
        let copy = || Runs { program: "/v2/node".to_owned(), ..runs("old", id) };
        let started = see_with(&mut fault, copy(), &answer("1", 90));
        assert!(started.is_proof_pending && started.confirmed_open && !started.proven, "{started:?}");
        assert!(started.violations.is_empty(), "that was the answer of the old process");

        fault.healed_at_ms = Some(150);
        let upgraded = see_with(&mut fault.clone(), copy(), &answer("2", 200));
        assert!(upgraded.proven && upgraded.confirmed_open && !upgraded.is_proof_pending, "{upgraded:?}");
        assert_eq!(upgraded.healed_at_ms, Some(150), "the answer does not move the heal");
        let same = see_with(&mut fault, copy(), &answer("1", 200));
        assert!(!same.proven && same.violations.concat().ends_with("still reports version 1"), "{same:?}");
    }

    #[test]
    fn a_version_from_before_the_previous_upgrade_is_not_known() {
        let earlier = [released().0];
        let known = |at_ms| versions_before(&earlier[0], &earlier, &answer("1", at_ms)).len();
        assert_eq!([90, 110].map(known), [0, 1]);
    }

    #[test]
    fn a_node_that_has_exited_by_itself_is_not_upgraded() {
        let refusal = |name: &str, state, exits: &str| {
            let runs = Runs { exits: netsplit_backend::decode_exits(exits), ..runs("old", 0) };
            let mut fault = Fault::new("e", "up", released().0.effect, None);
            prepare(&mut fault, vec![NodeStatus { name: name.to_owned(), state, ..running(runs) }]);
            let violation = fault.observed().violations.pop();
            assert_eq!(fault.is_open(), violation.is_some());
            violation
        };
        let exited = || NodeState::Exited { code: Some(1), signal: None };
        let by_itself = "exit 20\n7 256 by-itself node";
        assert_eq!(
            refusal("a-0", exited(), by_itself).unwrap(),
            "a-0 was not running when its upgrade began: its state was `exited (1)`"
        );
        assert_eq!(refusal("a-1", exited(), by_itself), None);
        assert_eq!(refusal("a-0", NodeState::Running, by_itself), None, "it was restarted");
        assert_eq!(refusal("a-0", exited(), "exit 19\n7 256 shutdown node"), None, "a fault has just ended");
    }
}
