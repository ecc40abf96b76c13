//! Power loss, failing disks and shifted clocks, and the `interpose` that they need.

use netsplit_spec::{
    Declaration, Document, Experiment, Files, Interpose, Renames, Testnet, parse_with, spec_of, validate,
};
use serde_json::json;

const ETCD: &str = "chain: {name: etcd},";

pub fn read(fields: &str, faults: &str) -> Result<(Testnet, Experiment), String> {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\n\
         spec: {{{fields} blockTime: 1s, nodes: [{{name: v, count: 3}}]}}\n---\n\
         apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: e}}\n\
         spec: {{testnet: t, faults: [{faults}], expect: [agreement]}}"
    );
    match &parse_with(&text, "a.yaml", &Files::default(), &[]).map_err(|problems| problems.to_string())?[..] {
        [Document::Testnet(testnet), Document::Experiment(experiment)] => {
            Ok((testnet.clone(), experiment.clone()))
        }
        other => unreachable!("{other:?}"),
    }
}

#[test]
fn a_testnet_gets_only_what_its_faults_need_and_refuses_them_without_it() {
    for (chain, fault, needed) in [
        ("", "powerOff: [v]", Some("disk")),
        ("", "disk: [v], full: true", None),
        ("", "clock: [v], offset: 2s", None),
        (ETCD, "kill: [v]", None),
        (ETCD, "powerOff: [v], torn: true", Some("disk")),
        (ETCD, "disk: [v], delay: 1s", Some("disk")),
        (ETCD, "disk: [v], full: true", Some("disk")),
        (ETCD, "disk: [v], errors: syncs", Some("disk")),
        (ETCD, "clock: [v], offset: 2s", Some("clock")),
    ] {
        let (testnet, experiment) = read(chain, &format!("{{at: 1s, for: 1s, {fault}}}")).unwrap();
        let started = testnet.started_for(&experiment);
        let written = spec_of(&started).unwrap().get("interpose").cloned();
        assert_eq!(written, needed.map(|field| json!({ field: true })), "{chain} {fault}");
        validate(&experiment, &started).unwrap();
        assert_eq!(serde_json::from_value::<Experiment>(json!(experiment)).unwrap(), experiment);
        if let Some(field) = needed {
            let planned = validate(&experiment, &testnet).unwrap_err().to_string();
            let manual = testnet.allows_fault(&experiment.faults[0].kind).unwrap_err();
            assert!(manual.contains(&format!("`spec.interpose.{field}`")), "{manual}");
            assert!(planned.contains(&manual), "{planned}");
        }
    }
}

#[test]
fn a_run_keeps_what_the_testnet_interposes_itself() {
    let fields = format!("{ETCD} interpose: {{clock: true, renames: strict}},");
    let (testnet, experiment) = read(&fields, "{at: 1s, for: 1s, powerOff: [v]}").unwrap();
    let all = Interpose { disk: true, clock: true, first_start: false, renames: Renames::Strict };
    assert_eq!(testnet.started_for(&experiment).interpose, all);
}

#[test]
fn an_interpose_without_a_use_is_refused() {
    for (fields, said) in [
        ("interpose: {clock: true},", "spec.interpose.clock: the built-in node"),
        ("interpose: {disk: true}, faults: off,", "spec.interpose: only serves faults"),
    ] {
        let problems = read(fields, "").unwrap_err();
        assert!(problems.contains(said), "{problems}");
    }
}

#[test]
fn a_node_without_power_cannot_lose_it_again() {
    let with = |second: &str| {
        read(
            "",
            &format!("{{at: 5s, for: 2s, every: 10s, repeat: 2, powerOff: [v-0]}}, {{for: 2s, {second}}}"),
        )
    };
    for apart in ["at: 8s, powerOff: [v]", "at: 5s, powerOff: [v-1]", "at: 5s, kill: [v-0]"] {
        with(apart).unwrap();
    }
    for at in ["13s", "16s", "17s"] {
        let problems = with(&format!("at: {at}, powerOff: [v]")).unwrap_err();
        assert!(problems.contains("`fault-0/2` also powers off `v-0`, from 15s to 17s"), "{problems}");
    }
}

#[test]
fn a_chain_cannot_both_promise_and_lose_acknowledged_writes() {
    let text = format!("{}  losesRecentBlocks: true\n", netsplit_spec::bundled::find("etcd").unwrap().text);
    let problems = netsplit_spec::parse(&text, "c.yaml").unwrap_err().to_string();
    assert!(problems.contains("spec.losesRecentBlocks: would excuse"), "{problems}");
}

#[test]
fn a_bound_on_lost_blocks_is_positive_and_needs_the_declaration() {
    for (lines, problem) in [
        ("maxLostBlocks: 5", "spec.maxLostBlocks: needs `losesRecentBlocks`"),
        ("losesRecentBlocks: true\n  maxLostBlocks: 0", "spec.maxLostBlocks: "),
    ] {
        let text = format!("{}  {lines}\n", netsplit_spec::bundled::find("cometbft").unwrap().text);
        let problems = netsplit_spec::parse(&text, "c.yaml").unwrap_err().to_string();
        assert!(problems.contains(problem), "{problems}");
    }
}

#[test]
fn a_stored_bundled_chain_is_judged_by_the_current_rules() {
    for name in ["bitcoin", "litecoin"] {
        let (mut testnet, _) = read(&format!("chain: {{name: {name}}},"), "").unwrap();
        let mut current = (*netsplit_spec::bundled::find(name).unwrap().declaration()).clone();
        // Files decide no verdict, so a stored chain does not get the one that `bitcoin` has gained.
        current.files.retain(|path, _| path != "data/bitcoin.conf");
        let mut stored = current.clone();
        (stored.lowest_height, stored.grace_period, stored.max_lost_blocks) = (None, None, None);
        stored.parameters.clear();
        testnet.declaration = Some(stored.clone().into());
        assert_eq!(testnet.with_current_rules().declared().unwrap().digest(), current.digest(), "{name}");
        stored.user = Some(7);
        testnet.declaration = Some(stored.into());
        assert_eq!(testnet.with_current_rules().declared().unwrap().max_lost_blocks, None, "a user's copy");
    }
}

#[test]
fn a_stored_copy_says_itself_that_it_was_bundled() {
    let (new, _) = read("chain: {name: etcd},", "").unwrap();
    let current = netsplit_spec::bundled::find("etcd").unwrap().declaration();
    let new = Testnet { declaration: Some(current.clone()), ..new };
    let stored = |chain: &Declaration| {
        let testnet = Testnet { declaration: Some(chain.clone().into()), ..new.clone() };
        Testnet::from_stored(&serde_json::to_vec(&testnet).unwrap()).unwrap()
    };
    let mut earlier = Declaration { user: Some(7), grace_period: None, ..Declaration::clone(&current) };
    let grace = |testnet: &Testnet| testnet.with_current_rules().declared().unwrap().grace_period;
    let kept_user = |testnet: &Testnet| new.clone().inheriting(testnet).declared().unwrap().user;
    assert_eq!(
        (grace(&stored(&earlier)), kept_user(&stored(&earlier))),
        (None, current.user),
        "an edited copy"
    );
    earlier.bundled_as = Some(earlier.digest());
    assert_eq!((grace(&stored(&earlier)), kept_user(&stored(&earlier))), (current.grace_period, Some(7)));
    assert!(spec_of(&earlier).unwrap().get("bundledAs").is_none());
}

#[test]
fn a_stored_chain_that_is_no_longer_bundled_must_keep_its_blocks() {
    let text = include_str!("../../../../docs/reference/findings/clique.yaml");
    let documents = netsplit_spec::parse(text, "clique.yaml").unwrap();
    let [Document::Chain(current)] = &documents[..] else { panic!("{documents:?}") };
    let mut stored = (**current).clone();
    (stored.lowest_height, stored.grace_period) = (Some("none if node.customized else 1".to_owned()), None);
    let (mut testnet, _) = read("chain: {name: etcd},", "").unwrap();
    testnet.declaration = Some(stored.into());
    let judged = testnet.with_current_rules().declaration.clone().unwrap();
    assert_eq!(judged.lowest_height.as_deref(), Some("1"));
    assert_eq!(judged.grace_period, Some(std::time::Duration::from_mins(1)));
    assert_eq!(testnet.extra_shutdown_time().as_secs(), 55);
}

#[test]
fn the_blocks_until_finality_follow_a_parameter() {
    for (parameters, blocks) in [("{}", 128), ("{preset: minimal}", 32)] {
        let (testnet, _) =
            read(&format!("chain: {{name: ethereum-devnet, parameters: {parameters}}},"), "").unwrap();
        assert_eq!(testnet.finality_blocks(), Some(blocks));
    }
    let text = netsplit_spec::bundled::find("ethereum-devnet").unwrap().text;
    for (wrong, problem) in [
        ("'mainnet' else 0", "must be between 1 and 10000"),
        ("'mainnet'", "or a choice such as"),
        ("'mainnet' else 4 * 8", "or a choice such as"),
        ("'main' else 32", "mainnet"),
    ] {
        let problems = netsplit_spec::parse(&text.replace("'mainnet' else 32", wrong), "c.yaml")
            .unwrap_err()
            .to_string();
        assert!(problems.contains("spec.finalityBlocks: ") && problems.contains(problem), "{problems}");
    }
}

#[test]
fn a_chain_that_is_no_longer_bundled_names_its_successor() {
    let problems = read("chain: {name: ethereum},", "").unwrap_err();
    assert!(problems.contains("no longer bundled: use `ethereum-devnet`"), "{problems}");
}
