use std::{io, path::Path};

use async_trait::async_trait;
use netsplit_patch::{Edit, Format};
use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

use netsplit_chain_api::{ArtifactFile, Ceremony, CeremonyCommand, CeremonyStep, FilePatch};

use super::*;

/// Does what a command's first argument says.
struct Mock;

#[async_trait]
impl CommandRunner for Mock {
    async fn run(&mut self, command: &CeremonyCommand, folder: &Path) -> io::Result<()> {
        match command.words[1].as_str() {
            "hang" => std::future::pending().await,
            "fail" => Err(io::Error::other("exit code 7")),
            _ => std::fs::write(folder.join("g"), r#"{"n": 0}"#),
        }
    }
}

fn file(path: &str, bytes: &[u8]) -> ArtifactFile {
    ArtifactFile { path: path.into(), bytes: bytes.to_vec().into(), mode: 0o600 }
}

fn job(program: &str, argument: &str) -> CeremonyJob {
    let command = CeremonyCommand {
        words: vec![program.to_owned(), argument.to_owned()],
        template: "it".to_owned(),
        image: Some(program.to_owned()),
        hint: Some("try again".to_owned()),
        ..CeremonyCommand::default()
    };
    let edits = vec![Edit::Set("n".parse().unwrap(), "1".to_owned())];
    let patch = FilePatch { place: program.to_owned(), path: "g".into(), format: Format::Json, edits };
    let ceremony = Ceremony {
        folders: vec!["a".into(), "b".into()],
        steps: vec![CeremonyStep::Run(command), CeremonyStep::Copy { from: "g".into(), to: "b/g".into() }],
        patches: vec![Vec::new(), vec![patch]],
    };
    CeremonyJob { ceremony, nodes: vec![("a".into(), vec![file("k", b"A")]), ("b".into(), Vec::new())] }
}

#[tokio::test]
async fn each_node_gets_its_own_patched_files_within_a_common_limit() {
    let root = tempfile::tempdir().unwrap();
    let job = job("node", "x");
    job.run(root.path(), &mut Mock).await.unwrap();
    let result = job.result(root.path(), 300).unwrap();
    assert_eq!(result[0], [file("k", b"A")]);
    assert!(matches!(&result[1][..], [genesis] if genesis.bytes.contains(&b'1')), "{result:?}");
    let error = job.result(root.path(), 200).unwrap_err().to_string();
    assert!(error.contains("for all nodes together"), "{error}");
}

#[tokio::test]
async fn an_empty_folder_is_in_the_result_with_its_mode() {
    use std::os::unix::fs::DirBuilderExt as _;
    let root = tempfile::tempdir().unwrap();
    let job = job("node", "x");
    job.run(root.path(), &mut Mock).await.unwrap();
    std::fs::DirBuilder::new().mode(0o700).create(root.path().join("a/empty")).unwrap();
    let folder = ArtifactFile { mode: 0o40700, ..file("empty", b"") };
    assert_eq!(job.result(root.path(), 500).unwrap()[0], [file("k", b"A"), folder]);
}

#[tokio::test(start_paused = true)]
async fn a_command_that_fails_or_hangs_is_named_with_its_hint() {
    let root = tempfile::tempdir().unwrap();
    for (argument, why) in [("fail", "exit code 7"), ("hang", "it did not end within 300s")] {
        let error = job("node", argument).run(root.path(), &mut Mock).await.unwrap_err();
        assert_eq!(error.to_string(), format!("`it` of `setup` has failed: {why}\nhint: try again"));
    }
}

#[tokio::test]
async fn an_alternative_runs_only_after_a_failure() {
    let root = tempfile::tempdir().unwrap();
    let run = async |first: &str, second: &str| {
        let mut job = job("node", first);
        let words = vec!["node".to_owned(), second.to_owned()];
        let fallback = CeremonyCommand { words, template: "other".to_owned(), ..CeremonyCommand::default() };
        job.ceremony.steps.insert(1, CeremonyStep::Fallback(fallback));
        job.run(root.path(), &mut Mock).await.map_err(|error| error.to_string())
    };
    assert_eq!((run("x", "fail").await, run("fail", "x").await), (Ok(()), Ok(())));
    let error = run("fail", "fail").await.unwrap_err();
    assert!(
        error.ends_with("7\nits alternative `other` has failed too: exit code 7\nhint: try again"),
        "{error}"
    );
}

#[tokio::test]
async fn a_merge_keeps_the_other_values_and_a_replacement_applies_everywhere() {
    let root = tempfile::tempdir().unwrap();
    let mut job = job("node", "x");
    job.ceremony.steps = vec![
        CeremonyStep::Write(file("g", br#"{"a": {"list": ["old"], "n": 1, "kept": "old"}}"#)),
        CeremonyStep::Write(file("more", br#"{"a": {"list": [2], "n": 18446744073709551616}, "b": null}"#)),
        CeremonyStep::Merge { from: "more".into(), to: "g".into() },
        CeremonyStep::Replace { file: "g".into(), text: "old".to_owned(), by: "new".to_owned() },
    ];
    job.run(root.path(), &mut Mock).await.unwrap();
    let merged = std::fs::read_to_string(root.path().join("g")).unwrap().replace(char::is_whitespace, "");
    assert_eq!(merged, r#"{"a":{"list":["new",2],"n":18446744073709551616,"kept":"new"},"b":null}"#);
}

#[tokio::test]
async fn addresses_get_the_prefix_of_one_in_another_file() {
    let address = |prefix, byte| {
        bech32::encode::<bech32::Bech32>(bech32::Hrp::parse(prefix).unwrap(), &[byte; 20]).unwrap()
    };
    let list = |prefix| format!("[\"{}\", cosmos1typo, 1000]\né{}", address(prefix, 1), address(prefix, 2));
    let genesis = format!(r#"{{"a": ["{}", "{}", "secret"]}}"#, address("other", 3), address("my_1", 3));
    let root = tempfile::tempdir().unwrap();
    let run = async |key: &str| {
        let mut job = job("node", "x");
        job.ceremony.steps = vec![
            CeremonyStep::Write(file("list", list("cosmos").as_bytes())),
            CeremonyStep::Write(file("g", genesis.as_bytes())),
            CeremonyStep::Bech32 { file: "list".into(), prefix_from: "g".into(), key: key.parse().unwrap() },
        ];
        job.run(root.path(), &mut Mock).await
    };
    run("a.1").await.unwrap();
    assert_eq!(std::fs::read_to_string(root.path().join("list")).unwrap(), list("my_1"));
    for key in ["a.2", "b"] {
        let error = format!("{:?}", run(key).await.unwrap_err());
        assert!(error.contains("read an address from g") && !error.contains("secret"), "{error}");
    }
}

#[test]
fn what_clusters_store_is_the_same_in_every_release_and_for_every_program() {
    let result = CeremonyJob::encode_result(&[vec![file("k", b"A")]]).unwrap();
    assert_eq!(result, b"\x01\x01\x01k\x01A\x80\x03");
    let hashed = b"\x02\x01a\x01\x01k\x01A\x80\x03\x01b\x00\x02\x01a\x01b\
                   \x03run\x00\x01\x01\x01x\x00\x04copy\x01g\x03b/g\
                   \x04node\x04node\x05patch\x01g\x00\x01\x00\x01\x01n\x011";
    for program in ["old", "new"] {
        assert_eq!(job(program, "x").fingerprint().unwrap(), blake3::hash(hashed).to_string());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn only_whole_jobs_and_results_are_decoded(text: String, bytes in vec(any::<u8>(), 0..300), end: usize) {
        let job = job("node", &text);
        prop_assert_eq!(&CeremonyJob::decode(&job.encode().unwrap()).unwrap(), &job);
        let result = vec![vec![file(&text, &bytes)], Vec::new()];
        let encoded = CeremonyJob::encode_result(&result).unwrap();
        prop_assert_eq!(CeremonyJob::decode_result(&encoded).unwrap(), result);
        prop_assert!(CeremonyJob::decode_result(&encoded[..end % encoded.len()]).is_err());
    }
}
