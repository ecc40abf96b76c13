//! Upgrades: the request to the backend, and their proof by what the nodes run afterwards.

use netsplit_backend::{CutState, NodeState, NodeStatus, Proof, Runs, Upgrade};

use super::{Fault, evidence::evidence};
use crate::{software::describe, unix_ms};

/// `None` for another fault. The id is the same in each process, and differs between the faults of a run.
pub(super) fn request(fault: &Fault) -> Option<Upgrade> {
    let to = fault.effect.upgrade()?.clone();
    let id = netsplit_spec::seed_of(&format!("{} {to:?}", fault.id)).max(1);
    Some(Upgrade {
        id,
        program: to.program,
        image: to.image,
        args: to.args,
        environment: to.env.into_iter().collect(),
    })
}

/// Judges an upgrade that is not over. It ends when its nodes run again, which may be long after their release.
pub(super) fn take(fault: &mut Fault, nodes: &[NodeStatus]) {
    let Some(Upgrade { id, .. }) = request(fault) else { return };
    if fault.applied_at_ms.is_none() {
        if fault.healed_at_ms.is_some() {
            let proof = Proof::Unproven("it was healed before its nodes had ended".to_owned());
            fault.take(evidence(fault, CutState::Open, proof));
        }
        return;
    }
    let judged: Vec<Result<String, Proof>> =
        fault.nodes().iter().map(|node| judge(fault, id, node, nodes)).collect();
    let violated = judged.iter().find(|one| matches!(one, Err(Proof::Violated(_))));
    let proof = violated
        .or(judged.iter().find(|one| one.is_err()))
        .cloned()
        .and_then(Result::err)
        .unwrap_or(Proof::Proven);
    let is_over = fault.healed_at_ms.is_some()
        && (proof.is_proven() || violated.is_some() || !fault.violations.is_empty());
    if proof.is_proven() {
        fault.measured = changes(fault.nodes(), judged.into_iter().flatten());
    }
    let state = match fault.healed_at_ms {
        None => CutState::Active,
        Some(_) if is_over => CutState::Open,
        Some(_) => CutState::Healing,
    };
    if is_over {
        fault.healed_at_ms = Some(unix_ms());
    }
    fault.take(evidence(fault, state, proof));
}

/// What has changed for one node, in words.
fn judge(fault: &Fault, id: u64, node: &str, nodes: &[NodeStatus]) -> Result<String, Proof> {
    let status = nodes.iter().find(|status| status.name == node);
    let NodeStatus { state, runs, .. } =
        status.ok_or_else(|| Proof::Unproven(format!("{node} is not observed")))?;
    let failure = match state {
        NodeState::Failed { reason } => Some(reason),
        _ => None,
    };
    if let Some(why) = runs.refusal.as_ref().or(failure) {
        return Err(Proof::Violated(format!("{node} cannot start with it: {why}")));
    }
    if fault.healed_at_ms.is_none() || runs.upgrade != id || runs.digest.is_empty() {
        return Err(Proof::Unproven(format!("{node} has not started with it yet ({state})")));
    }
    let before = fault.ran.get(node).filter(|before| !before.digest.is_empty());
    let before: &Runs =
        before.ok_or_else(|| Proof::Violated(format!("it is not known what {node} ran before")))?;
    if before.is_same(runs) {
        return Err(Proof::Violated(format!("it had no effect: {node} ran {} before, too", describe(runs))));
    }
    // Another file is meant as another version: new options must not hide a build that was not replaced.
    if runs.is_copy_of(before) {
        let [new, old] = [runs, before].map(|it| if it.image.is_empty() { &it.program } else { &it.image });
        return Err(Proof::Violated(format!("{node} has no new version: {new} is the same as {old}")));
    }
    let file = runs.changed_file(before).map(|path| format!(", with a new {path}"));
    Ok(format!("from {} to {}{}", describe(before), describe(runs), file.unwrap_or_default()))
}

/// `a-0, a-1: from ... to ...`, with each change once.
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

    /// An upgrade that has ended `a-0` at 100 ms and has released it, and the id of its request.
    fn released() -> (Fault, u64) {
        let kind = FaultKind::Upgrade { upgrade: vec!["a-0".to_owned()], to: Box::default(), in_turn: None };
        let mut fault = Fault::new("e", "up", Effect::of(&kind, None), None);
        fault.applied_at_ms = Some(100);
        fault.healed_at_ms = Some(101);
        fault.ran.insert("a-0".to_owned(), runs("old", 0));
        let id = request(&fault).unwrap().id;
        (fault, id)
    }

    fn see(fault: &mut Fault, runs: Runs) -> FaultObserved {
        let status = NodeStatus {
            name: "a-0".to_owned(),
            state: NodeState::Running,
            pid: None,
            address: std::net::Ipv4Addr::LOCALHOST.into(),
            restarts: 1,
            paused: false,
            held: None,
            runs,
        };
        take(fault, &[status]);
        fault.observed()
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
        assert!(seen(Runs { options: "--fast".to_owned(), ..runs("old", id) }).1);
        let copy = Runs { options: "--fast".to_owned(), program: "/new".to_owned(), ..runs("old", id) };
        assert_eq!(seen(copy).2, "a-0 has no new version: /new is the same as /bin/node");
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
}
