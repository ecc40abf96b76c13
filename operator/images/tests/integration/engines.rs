//! The local engines, played by scripts.

use std::fs;
use std::time::Duration;

use netsplit_images::{Engine, Error, Source};
use serde_json::{Value, json};

use crate::assert_fails;
use crate::build::{Built, digest, version};
use crate::lab::Lab;
use crate::server::Store;

fn script(lab: &Lab, name: &str, body: &str) -> Engine {
    Engine { program: lab.script(name, body), timeout: Duration::from_mins(1), ..Engine::docker() }
}

/// Adds an engine that has one image, and describes it like this for any name.
fn add_engine(lab: &mut Lab, built: &Built, inspected: &Value) {
    lab.write("engine.inspect", json!([inspected]).to_string());
    lab.write("engine.save", built.saved(&[]));
    lab.sources.engines.push(script(lab, "engine", r#"echo "$2 $3" >>"$0.log"; cat "$0.$2""#));
}

fn calls(lab: &Lab) -> Vec<String> {
    fs::read_to_string(lab.path("engine.log")).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn an_image_is_saved_once_even_if_its_id_is_not_that_of_its_configuration() {
    let (mut lab, built) = (Lab::new(), version("1"));
    let (id, pushed) = (digest(b"containerd"), digest(b"pushed"));
    let digests = [format!("other@{}", digest(b"other")), format!("our/chain@{pushed}")];
    add_engine(
        &mut lab,
        &built,
        &json!({"Id": id, "RepoTags": ["our/chain:latest"], "RepoDigests": digests}),
    );
    for _ in 0..2 {
        let resolved = lab.resolve("our/chain").unwrap();
        assert_eq!(
            (resolved.image.id, resolved.digest, resolved.source),
            (built.id(), pushed.clone(), Source::Docker)
        );
    }
    for name in [format!("our/chain@{pushed}"), format!("our/chain@{}", built.id()), built.id()] {
        assert_eq!(lab.resolve(&name).unwrap().source, Source::Cache);
    }
    assert_eq!(calls(&lab), ["inspect our/chain:latest", &format!("save {id}"), "inspect our/chain:latest"]);
}

#[test]
fn an_incomplete_copy_is_pulled_by_its_digest_even_if_the_tag_has_moved() {
    let (mut lab, built) = (Lab::with_registries(), version("1"));
    let store = Store::of(&built);
    store.push(&version("2"));
    let server = store.serve();
    let (name, pushed) = (server.name(), digest(&built.manifest()));
    add_engine(
        &mut lab,
        &built,
        &json!({"Id": pushed, "RepoTags": [name], "RepoDigests": [format!("{name}@{pushed}")]}),
    );
    let manifest = json!([built.manifest_entry(&[])]).to_string();
    lab.write("engine.save", crate::build::tar().file("manifest.json", manifest).end());
    assert_eq!(lab.resolve(&name).unwrap().image.id, built.id());
    assert!(lab.warnings().contains("is pulled again: the archive lacks its file"));
}

#[test]
fn an_engines_loose_match_is_not_accepted() {
    let (mut lab, built) = (Lab::new(), version("1"));
    add_engine(&mut lab, &built, &json!({"Id": built.id(), "RepoTags": ["a.test/their/chain:latest"]}));
    assert_fails!(lab.resolve("chain"), Error::NotFound(_));
}

#[test]
fn a_tag_on_which_an_engine_and_an_archive_disagree_is_refused() {
    let (mut lab, built) = (Lab::new(), version("1"));
    add_engine(&mut lab, &built, &json!({"Id": built.id(), "RepoTags": ["chain:latest"]}));
    lab.load(&built.saved(&["chain"]), None).unwrap();
    assert_eq!(lab.resolve("chain").unwrap().image.id, built.id());
    lab.load(&version("2").saved(&["chain"]), None).unwrap();
    let why = lab.resolve("chain").unwrap_err().reason().to_string();
    assert!(why.contains("docker rmi chain") && why.contains(&version("2").id()), "{why}");
    lab.cache.remove(&version("2").id()).unwrap();
    assert_eq!(lab.resolve("chain").unwrap().image.id, built.id());
}

#[test]
fn a_loaded_image_takes_precedence_over_the_registry() {
    let (lab, server) = (Lab::with_registries(), Store::of(&version("1")).serve());
    lab.load(&version("2").saved(&[]), Some(&server.name())).unwrap();
    assert_eq!(lab.resolve(&server.name()).unwrap().image.id, version("2").id());
    assert!(server.requests().is_empty());
}

#[test]
fn engines_that_are_missing_or_lack_the_image_are_skipped_and_named_in_the_error() {
    let (mut lab, built) = (Lab::new(), version("1"));
    let podman = script(&lab, "other", "echo 'Error: chain: image not known' >&2; exit 125");
    lab.sources.engines = vec![
        Engine { program: lab.path("missing"), ..Engine::podman() },
        script(&lab, "empty", "echo 'Error response from daemon: No such image: chain' >&2; exit 1"),
        Engine { source: Source::Podman, ..podman },
    ];
    assert_eq!(
        lab.resolve("chain").unwrap_err().to_string(),
        "cannot get the image chain (podman is not installed; docker does not have it; podman does not have it)"
    );
    add_engine(&mut lab, &built, &json!({"Id": built.id(), "RepoTags": ["localhost/chain:latest"]}));
    assert_eq!(lab.resolve("chain").unwrap().digest, built.id());
}

#[test]
fn an_engine_without_an_answer_is_skipped_only_for_a_name_with_a_digest() {
    for (body, timeout, words) in [
        ("echo 'permission denied' >&2; exit 1", Duration::from_mins(1), "said \"permission denied\""),
        ("exec sleep 600", Duration::from_millis(50), "did not answer"),
    ] {
        let (mut lab, built) = (Lab::new(), version("1"));
        lab.sources.engines = vec![Engine { timeout, ..script(&lab, "broken", body) }];
        add_engine(&mut lab, &built, &json!({"Id": built.id(), "RepoTags": ["chain:latest"]}));
        let why = lab.resolve("chain").unwrap_err().reason().to_string();
        assert!(why.starts_with("docker may have an image of that name") && why.contains(words), "{why}");
        assert_eq!(lab.resolve(&format!("chain@{}", built.id())).unwrap().image.id, built.id());
    }
}

#[test]
fn a_failed_save_or_another_architecture_ends_the_search() {
    let (mut lab, built) = (Lab::new(), version("1"));
    add_engine(&mut lab, &built, &json!({"Id": built.id()}));
    fs::remove_file(lab.path("engine.save")).unwrap();
    assert_fails!(lab.resolve(&built.id()), Error::Engine(_));
    lab.write(
        "engine.inspect",
        json!([{"Id": built.id(), "Os": "linux", "Architecture": "s390x"}]).to_string(),
    );
    assert_fails!(lab.resolve(&built.id()), Error::Architecture { .. });
}
