//! Tests of how the hub sends, confirms and renews the settings of nodes.

use netsplit_backend::{LinksRequest, NodeReport, NodeSuspension, SettingSeen};

use super::{
    super::{
        Newcomer,
        tests::{LEASE, Tables, member, newcomer, three},
    },
    *,
};

fn clock(offset_ms: i64) -> Setting {
    Setting { offset_ms, ..Setting::default() }
}

fn wanted(offsets: &[(&str, i64)]) -> Wanted {
    (offsets.iter().map(|(node, offset)| ((*node).to_owned(), clock(*offset))).collect(), LEASE)
}

fn shows(offset_ms: i64) -> SettingSeen {
    SettingSeen::new(NodeReport { offset_ms, setting: Some(clock(offset_ms)), ..Default::default() }, false)
}

/// Simulates a report of the node's setting by the agent with this stream.
fn report(state: &mut TestnetState, (node, stream): (&str, u64), setting: Option<SettingSeen>, now: Instant) {
    let message = netsplit_proto::agent::AgentReport {
        setting: setting.map(convert::seen),
        ..netsplit_proto::agent::AgentReport::default()
    };
    state.report(node, stream, message, now);
}

fn sent_setting(tables: &Tables) -> Option<(Setting, Duration)> {
    let table = tables.borrow().clone().expect("a table was sent");
    table.setting.as_ref().map(convert::read_setting)
}

/// Returns a testnet with the nodes a, b and c, whose agents have the streams 1, 2 and 3.
fn known(now: Instant) -> (TestnetState, Vec<Tables>) {
    let (mut state, tables) = three(now);
    state.set_cuts(Vec::new(), now).unwrap();
    (state, tables)
}

fn waits(state: &TestnetState, awaited: &Awaited, now: Instant) -> Vec<String> {
    state.unconfirmed(awaited, now).into_iter().map(|(name, _)| name).collect()
}

#[test]
fn an_offset_goes_to_the_nodes_own_agent_and_is_in_force_when_the_node_reports_it() {
    let now = Instant::now();
    let (mut state, tables) = known(now);
    let (before, awaited) = state.set_settings(wanted(&[("a", 2_000), ("b", -500)]), now).unwrap();
    assert_eq!(before, Some((Settings::new(), LEASE)));
    assert_eq!(
        (sent_setting(&tables[0]), sent_setting(&tables[1])),
        (Some((clock(2_000), LEASE)), Some((clock(-500), LEASE)))
    );
    assert_eq!(sent_setting(&tables[2]), None);
    assert_eq!(waits(&state, &awaited, now), ["a", "b"]);
    report(&mut state, ("a", 1), Some(shows(0)), now);
    report(&mut state, ("b", 2), Some(SettingSeen { strayed: true, ..shows(-500) }), now);
    assert_eq!(waits(&state, &awaited, now), ["a"], "an earlier loss does not block a change");
    report(&mut state, ("a", 1), Some(shows(2_000)), now);
    report(&mut state, ("b", 2), Some(shows(-500)), now);
    assert!(waits(&state, &awaited, now).is_empty());
    assert_eq!(state.settings(now), [("a".to_owned(), shows(2_000)), ("b".to_owned(), shows(-500))].into());

    // Neither an unchanged offset nor a removed one is waited for.
    let (_, awaited) = state.set_settings(wanted(&[("b", -500)]), now).unwrap();
    assert_eq!((sent_setting(&tables[0]), sent_setting(&tables[1])), (None, Some((clock(-500), LEASE))));
    assert!(waits(&state, &awaited, now).is_empty());
}

#[test]
fn a_suspended_node_gets_its_setting_and_is_not_waited_for() {
    let now = Instant::now();
    let (mut state, tables) = known(now);
    let running = netsplit_proto::agent::NodeReport {
        state: Some(netsplit_proto::agent::node_report::State::Running(true)),
        ..netsplit_proto::agent::NodeReport::default()
    };
    let report = netsplit_proto::agent::AgentReport {
        node: Some(running),
        ..netsplit_proto::agent::AgentReport::default()
    };
    state.report("a", 1, report, now);
    state
        .set_nodes((vec![NodeSuspension { node: "a".to_owned(), fault: ProcessFault::Killed }], LEASE), now)
        .unwrap();
    let (_, awaited) = state.set_settings(wanted(&[("a", 2_000)]), now).unwrap();
    assert_eq!(sent_setting(&tables[0]), Some((clock(2_000), LEASE)));
    assert!(waits(&state, &awaited, now).is_empty());
}

#[test]
fn offsets_are_renewed_and_expire_with_their_lease() {
    let now = Instant::now();
    let (mut state, tables) = known(now);
    state.set_settings(wanted(&[("a", 2_000)]), now).unwrap();
    let later = now + LEASE / 2;
    assert!(state.renew(later).is_empty());
    assert_eq!(sent_setting(&tables[0]), Some((clock(2_000), LEASE)), "renewed");
    let over = later + LEASE;
    assert_eq!(state.renew(over), ["the settings of a"]);
    // The setting stays in the table, so that its loss is observed.
    assert_eq!(sent_setting(&tables[0]), Some((clock(2_000), Duration::ZERO)));
}

#[test]
fn invalid_settings_are_refused() {
    let now = Instant::now();
    let (mut state, _tables) = known(now);
    let mut refused = |wanted| state.set_settings(wanted, now).unwrap_err().to_string();
    assert_eq!(refused(wanted(&[("z", 1)])), "no node is called \"z\"");
    let short = (wanted(&[("a", 1)]).0, Duration::from_millis(1));
    assert!(refused(short).starts_with("a lease of 1ms is not between"));
}

#[test]
fn old_reports_do_not_count() {
    let now = Instant::now();
    let (mut state, _tables) = known(now);
    report(&mut state, ("a", 1), Some(shows(2_000)), now);
    assert_eq!(state.settings(now + FRESH).len(), 1);
    assert!(state.settings(now + FRESH + Duration::from_millis(1)).is_empty());
    report(&mut state, ("a", 1), None, now);
    assert!(state.settings(now).is_empty(), "the node does not answer");
    report(&mut state, ("a", 1), Some(shows(2_000)), now);
    let (stream, _) = state.join("a", Newcomer { boot: 2, ..newcomer("a", "ua", 1) }, now).unwrap();
    assert!(state.settings(now).is_empty(), "the restarted agent has not reported yet");
    report(&mut state, ("a", stream), Some(shows(2_000)), now);
    assert_eq!(state.settings(now).len(), 1);
}

/// The first call adopts what the previous leader left in force.
#[test]
fn a_new_leader_adopts_offsets_before_it_sends_any_table() {
    let now = Instant::now();
    let mut state = TestnetState::new(8, 1);
    state.set_members(vec![member("a", "ua", 1)], now);
    let (_, tables) = state.join("a", newcomer("a", "ua", 1), now).unwrap();
    state.set_cuts(Vec::new(), now).unwrap();
    state.set_links(LinksRequest::default(), now).unwrap();
    state.set_nodes((Vec::new(), LEASE), now).unwrap();
    assert!(tables.borrow().is_none());
    let (before, _) = state.set_settings(wanted(&[("a", 2_000)]), now).unwrap();
    assert_eq!((before, sent_setting(&tables)), (None, Some((clock(2_000), LEASE))));
}

#[test]
fn a_node_that_may_exit_confirms_a_failing_disk_and_its_repair() {
    let now = Instant::now();
    let (mut state, _tables) = known(now);
    // The first suspensions of a leader are adopted without a shim's report.
    state.suspensions = None;
    let may_exit = NodeSuspension { node: "a".to_owned(), fault: ProcessFault::MayExit };
    state.set_nodes((vec![may_exit], LEASE), now).unwrap();
    for setting in [Some(Setting { fail_syncs: true, ..Setting::default() }), None] {
        let settings = setting.map(|setting| ("a".to_owned(), setting)).into_iter().collect();
        let (_, awaited) = state.set_settings((settings, LEASE), now).unwrap();
        assert_eq!(waits(&state, &awaited, now), ["a"]);
        let seen = SettingSeen::new(NodeReport { setting, ..Default::default() }, false);
        report(&mut state, ("a", 1), Some(seen), now);
        assert!(waits(&state, &awaited, now).is_empty());
    }
}
