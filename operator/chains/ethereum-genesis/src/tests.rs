//! The pinned values were confirmed with other implementations. If they change, confirm the new ones too:
//!
//! * geth 1.17.10 made the same block hash from genesis.json.
//! * py-evm got the same code and storage from the deposit contract's constructor.
//! * The executable consensus specification (`eth-consensus-specs` 1.7.0a13) built the same state from the
//!   block and the public keys, and took it across the Fulu fork with blocks signed by the keystores' keys.
//! * Its version 1.7.8 made the states at Fulu from those at Electra, except for the versions of the forks.

use std::collections::BTreeMap;

use netsplit_ethereum_settings::{Account, BlobLimits, Preset};
use proptest::{collection::btree_map, prelude::*, test_runner::RngSeed};
use serde_json::{Value as Json, json};

use super::*;

const ACCOUNTS: &str = r#"{
    "0x1111111111111111111111111111111111111111": {"balance": "1000000000000000000000000000000000000000000"},
    "2222222222222222222222222222222222222222": {"nonce": 3, "code": "0x5f5ff3", "storage": {"0x1": "0xff", "0x2": "0x0"}}
}"#;
const BLOBS: &str = r#"[{"epoch": 2, "target": 10, "max": 15, "baseFeeUpdateFraction": 8346193}]"#;

fn settings(preset: Preset) -> Settings {
    Settings {
        preset,
        chain_id: 1337,
        genesis_time: 1_800_000_000,
        slot_seconds: 3,
        gas_limit: 60_000_000,
        seed: [7; 32],
        stakes: vec![2, 0, 1],
        // More than 256 keys need a second block of random bits in the shuffle.
        keys_per_stake: preset.choose(8, 87),
        forks: BTreeMap::new(),
        blob_schedule: parse_blob_schedule(BLOBS).unwrap(),
        accounts: parse_accounts(ACCOUNTS).unwrap(),
        config: BTreeMap::new(),
    }
}

fn bytes<'a>(files: &'a [File], path: &str) -> &'a [u8] {
    &files.iter().find(|file| file.path == path).unwrap().bytes
}

fn text<'a>(files: &'a [File], path: &str) -> &'a str {
    str::from_utf8(bytes(files, path)).unwrap()
}

#[test]
fn both_layers_match_other_implementations() {
    for (preset, validators_root, state_digest) in [
        (
            Preset::Minimal,
            "0x5b54988a7c1e2588fb54bce30d26922bd2a0585c059f101d020b4756c2426497",
            "0691c1accc956d46dd934f37e9206436d93bcb6d2b190c07828d191b61f81c60",
        ),
        (
            Preset::Mainnet,
            "0x59d12364d8d5a07d7614a3762afc4f961c1db2ce32cae812d983fda50ca23149",
            "a6f2fd5f0fd2a0dc6b602c03824f6e520b7f6fc1f527b27c9f6052d1dc68f832",
        ),
    ] {
        let Genesis { network, .. } = generate(&settings(preset)).unwrap();
        assert_eq!(
            text(&network, "deposit_contract_block_hash.txt"),
            "0x342ebfab80c4964ba15a7f961aa6a7c789a1831c602af1b4a3546808b537771b"
        );
        assert_eq!(text(&network, "genesis_validators_root.txt"), validators_root);
        assert_eq!(hex::encode(sha256(&[bytes(&network, "genesis.ssz")])), state_digest);
    }
}

#[test]
fn a_genesis_at_fulu_has_its_first_proposers() {
    for (preset, state_digest) in [
        (Preset::Minimal, "c4ffcdd66123b491a36681c253ea8cfc058c75fbf86f8b3586b2d42bf35cb98a"),
        (Preset::Mainnet, "72f0cfea9a27d9deba55a41baee948327f246bd8d4d9f9a5d0b4491d03e60fd4"),
    ] {
        let mut settings = settings(preset);
        settings.forks.insert("fulu".to_owned(), Some(0));
        let Genesis { network, .. } = generate(&settings).unwrap();
        assert_eq!(hex::encode(sha256(&[bytes(&network, "genesis.ssz")])), state_digest);
    }
}

#[test]
fn each_node_gets_the_next_keys_for_its_stake() {
    let Genesis { keys, .. } = generate(&settings(Preset::Minimal)).unwrap();
    for (files, indices) in keys.iter().zip([0..16, 0..0, 16..24]) {
        let found: Vec<_> = files.iter().filter_map(|file| file.path.strip_prefix("keystores/")).collect();
        assert_eq!(found, indices.map(|index| format!("keystore-{index}.json")).collect::<Vec<_>>());
    }
    assert_eq!(keys[1], []);
    assert_eq!(text(&keys[2], "passwords/keystore-23.txt"), text(&keys[2], "password.txt"));
    // These files were decrypted with another implementation, and had the keys of the validators 16 to 23.
    for (path, field, expected) in [
        (
            "keystores/keystore-16.json",
            "/pubkey",
            "97e6cb07fae9e7a05d1bc7fad7d241f58feefa7819353affbb81d1d7a210bf87abfaf538256afb11756bf3dacd21be5f",
        ),
        (
            "keystores/keystore-16.json",
            "/crypto/checksum/message",
            "cb749ed4ccc2788e9bc80c3e6293bce426be92a17dd2a8e3a6579ca909bead8c",
        ),
        (
            "prysm/direct/accounts/all-accounts.keystore.json",
            "/crypto/checksum/message",
            "283585e6a31499aeb3502c948e7e7834804a725a7fc23c0a44252fe57ee07dc8",
        ),
    ] {
        let keystore: Json = serde_json::from_slice(bytes(&keys[2], path)).unwrap();
        assert_eq!(keystore.pointer(field).unwrap(), expected, "{path}");
    }
}

#[test]
fn both_layers_get_the_same_schedule() {
    let mut settings = settings(Preset::Minimal);
    settings.forks.insert("gloas".to_owned(), Some(5));
    settings.config = parse_config("# for the test\nEJECTION_BALANCE: 31 # gwei\n\nNEW_KEY: 0x01").unwrap();
    let Genesis { network, .. } = generate(&settings).unwrap();
    let config = &serde_json::from_str::<Json>(text(&network, "genesis.json")).unwrap()["config"];
    let times =
        ["pragueTime", "osakaTime", "bpo1Time", "amsterdamTime", "bogotaTime"].map(|key| &config[key]);
    assert_eq!(json!(times), json!([0, 1_800_000_024, 1_800_000_048, 1_800_000_120, null]));
    let limits = ["osaka", "bpo1", "amsterdam"].map(|fork| &config["blobSchedule"][fork]["max"]);
    assert_eq!(json!(limits), json!([9, 15, 15]));
    let yaml = text(&network, "config.yaml");
    for lines in [
        "PRESET_BASE: minimal",
        "SLOT_DURATION_MS: 3000",
        "ELECTRA_FORK_EPOCH: 0\nELECTRA_FORK_VERSION: 0x60001337",
        "FULU_FORK_EPOCH: 1",
        "GLOAS_FORK_EPOCH: 5",
        "HEZE_FORK_EPOCH: 18446744073709551615\nHEZE_FORK_VERSION: 0x90001337",
        "IZAR_FORK_VERSION: 0xa0001337",
        "CHURN_LIMIT_QUOTIENT_GLOAS: 16",
        "CHURN_LIMIT_QUOTIENT: 32",
        "EJECTION_BALANCE: 31",
        "NEW_KEY: 0x01",
        "BLOB_SCHEDULE:\n  - EPOCH: 2\n    MAX_BLOBS_PER_BLOCK: 15",
    ] {
        assert!(yaml.contains(&format!("\n{lines}\n")), "{lines} is not in {yaml}");
    }
    assert_eq!(yaml.matches("EJECTION_BALANCE").count(), 1, "{yaml}");
}

#[test]
fn gloas_brings_the_contracts_that_its_blocks_call() {
    let mut settings = settings(Preset::Minimal);
    settings.forks.insert("gloas".to_owned(), Some(5));
    let accounts = accounts::with_system_contracts(&settings);
    let deposits = &accounts[&hex!("0000bff46984e3725691fa540a8c7589300d8282")];
    let exits = &accounts[&hex!("000064d678505ad48f8ccb093bc65613800e8282")];
    assert!(!deposits.code.is_empty() && !exits.code.is_empty());
    assert_eq!([deposits.storage.get(&[0; 32]), exits.storage.get(&[0; 32])], [None, Some(&[0xff; 32])]);
}

#[test]
fn unusable_settings_are_refused() {
    fn fork(settings: &mut Settings, name: &str, epoch: Option<u64>) {
        settings.forks.insert(name.to_owned(), epoch);
    }
    fn config(settings: &mut Settings, line: &str) {
        settings.config = parse_config(line).unwrap();
    }
    let refused = |change: fn(&mut Settings), expected: &str| {
        let mut settings = settings(Preset::Minimal);
        change(&mut settings);
        let error = generate(&settings).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    };
    refused(|it| it.chain_id = 0, "`chainId` is 0");
    refused(|it| it.gas_limit = 4_999, "`gasLimit` is 4999");
    refused(|it| it.slot_seconds = u64::MAX, "`blockTime`");
    refused(|it| it.keys_per_stake = 2, "6 validator keys, but the minimal preset needs 8");
    refused(|it| (it.stakes, it.keys_per_stake) = (vec![u32::MAX; 2], u32::MAX), "at most 16384");
    refused(|it| fork(it, "osaka", Some(1)), "unknown fork `osaka`");
    refused(|it| fork(it, "gloas", Some(0)), "the genesis can be at Fulu at most");
    refused(|it| fork(it, "gloas", Some(u64::MAX)), "too far ahead");
    refused(|it| fork(it, "heze", Some(9)), "`heze` at epoch 9, before `gloas`");
    refused(|it| it.forks.extend([("fulu".into(), Some(2)), ("gloas".into(), Some(1))]), "before `fulu`");
    refused(|it| fork(it, "fulu", Some(3)), "epoch 2, which is before the fork `fulu`");
    refused(|it| fork(it, "fulu", None), "epoch 2, which is before the fork `fulu`");
    refused(|it| fork(it, "gloas", Some(1)), "epoch 2, which is after the fork `gloas`");
    refused(|it| it.blob_schedule.push(it.blob_schedule[0]), "not after the previous entry");
    refused(|it| it.blob_schedule[0].target = 16, "no higher `target`");
    refused(|it| it.blob_schedule[0].base_fee_update_fraction = 0, "`baseFeeUpdateFraction` 0");
    refused(
        |it| it.blob_schedule = (1..7).map(|epoch| BlobLimits { epoch, ..it.blob_schedule[0] }).collect(),
        "at most 5",
    );
    refused(|it| config(it, "FULU_FORK_EPOCH: 2"), "use `forks`");
    refused(|it| config(it, "BLOB_SCHEDULE: []"), "use `blobSchedule`");
    refused(|it| config(it, "SECONDS_PER_SLOT: 2"), "remove it");
    refused(|it| config(it, "SLOTS_PER_EPOCH: 4"), "remove it");
    refused(|it| config(it, "ejection: 2"), "upper case");
    refused(|it| config(it, "EJECTION_BALANCE: [1"), "one number or word");
}

#[test]
fn unreadable_texts_are_refused() {
    let address = "ab".repeat(20);
    for (account, expected) in [
        (r#"{"balance": 1e30}"#, "`balance` is not valid"),
        (r#"{"balance": "1 ether"}"#, "`balance` is not valid"),
        (r#"{"nonce": "0x10000000000000000"}"#, "`nonce` is not valid"),
        (r#"{"code": "0x5"}"#, "`code` is not valid"),
        (r#"{"nonce": 1, "storage": {"0x1": "x"}}"#, "`storage` is not valid"),
        (r#"{"balance": "0"}"#, "is empty"),
        (r#"{"wei": 1}"#, "unknown field `wei`"),
        (r#"{"nonce": 1}, "0x12": {"nonce": 1}"#, "`0x12`, which is no address"),
        (&format!(r#"{{"nonce": 1}}, "0x{address}": {{"nonce": 2}}"#), "listed twice"),
    ] {
        let error = parse_accounts(&format!(r#"{{"{address}": {account}}}"#)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(parse_blob_schedule(r#"[{"epoch": 2}]"#).unwrap_err().problem.contains("missing field `target`"));
    assert!(parse_config("A = 1").unwrap_err().problem.contains("write `KEY: value`"));
    assert!(parse_config("A: 1\nA: 2").unwrap_err().problem.contains("twice"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn genesis_json_has_the_accounts_that_were_hashed(
        accounts in btree_map(any::<[u8; 20]>(), (any::<[u8; 32]>(), any::<u64>(), any::<Vec<u8>>(), btree_map(any::<[u8; 32]>(), any::<[u8; 32]>(), 0..3)), 0..4),
    ) {
        let accounts = accounts.into_iter().map(|(address, (balance, nonce, code, storage))| {
            (address, Account { balance, nonce, code, storage })
        });
        let settings = Settings { accounts: accounts.collect(), ..settings(Preset::Minimal) };
        let accounts = accounts::with_system_contracts(&settings);
        let json: Json = serde_json::from_str(&execution::genesis_json(&settings, &accounts)).unwrap();
        prop_assert_eq!(parse_accounts(&json["alloc"].to_string()).unwrap(), accounts);
    }
}
