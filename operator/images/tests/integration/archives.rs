//! The layouts of archives, and the names of their images.

use netsplit_images::{Error, Limits, Source};
use serde_json::json;

use crate::assert_fails;
use crate::build::{blob_path, bytes_of, descriptor, digest, gzip, image, tar, version};
use crate::lab::{Lab, tree};

#[test]
fn the_legacy_layout_may_link_repeated_layers_and_be_compressed() {
    let layer = tar().file("a", "1");
    let built = image([layer.clone(), tar().file("a", "2"), layer.clone()]);
    let config = format!("{}.json", &built.id()[7..]);
    let layers = ["1/layer.tar", "2/layer.tar", "3/layer.tar"];
    let archive = tar()
        .symlink("3/layer.tar", "../1/layer.tar")
        .file("./1/layer.tar", layer.end())
        .file("2/layer.tar", &built.blobs[1])
        .file(&config, bytes_of(&built.config))
        .file(
            "manifest.json",
            json!([{"Config": config, "RepoTags": ["chain:v1"], "Layers": layers}]).to_string(),
        )
        .end();
    for archive in [gzip(&archive), archive] {
        let lab = Lab::new();
        assert_eq!(lab.load(&archive, None).unwrap()[0].names, ["docker.io/library/chain:v1"]);
        let resolved = lab.resolve("library/chain:v1").unwrap();
        assert_eq!((resolved.source, resolved.digest), (Source::Archive, built.id()));
        assert_eq!(tree(&resolved.image.root), ["a=1"]);
    }
}

#[test]
fn dockers_manifest_takes_precedence_over_the_oci_index() {
    let built = version("1");
    let archive = built.add_to(tar()).file("index.json", r#"{"manifests": []}"#);
    let archive = archive.file("manifest.json", json!([built.manifest_entry(&[])]).to_string());
    assert_eq!(Lab::new().load(&archive.end(), None).unwrap()[0].id, built.id());
}

#[test]
fn an_image_in_both_lists_is_found_by_its_tag_and_its_digest_also_in_a_folder() {
    let built = version("1");
    let index = json!({"manifests": [descriptor(&built.manifest())]}).to_string();
    let archive = built.add_to(tar()).blob(&built.manifest()).file("index.json", index);
    let archive =
        archive.file("manifest.json", json!([built.manifest_entry(&["chain:v1"])]).to_string()).end();
    for name in ["archive.tar", "folder"] {
        let lab = Lab::new();
        lab.write("archive.tar", &archive);
        ::tar::Archive::new(&archive[..]).unpack(lab.path("folder")).unwrap();
        lab.load_from(&lab.path(name), None).unwrap();
        for image in ["chain:v1".to_owned(), format!("chain:v1@{}", digest(&built.manifest()))] {
            assert_eq!(lab.resolve(&image).unwrap().image.id, built.id(), "{image} from {name}");
        }
    }
}

#[test]
fn an_oci_archive_provides_a_name_and_a_digest() {
    let built = version("1");
    for (annotation, names) in [("localhost/chain:v1", &["localhost/chain:v1"][..]), ("v1", &[])] {
        let mut entry = descriptor(&built.manifest());
        entry["annotations"] = json!({"org.opencontainers.image.ref.name": annotation});
        let archive = built.add_to(tar()).blob(&built.manifest());
        let lab = Lab::new();
        let listed =
            lab.load(&archive.file("index.json", json!({"manifests": [entry]}).to_string()).end(), None);
        assert_eq!(listed.unwrap()[0].names, names);
        assert_eq!(lab.resolve("chain:v1").is_ok(), !names.is_empty());
        assert_eq!(
            lab.resolve(&format!("chain@{}", digest(&built.manifest()))).unwrap().image.id,
            built.id()
        );
    }
}

#[test]
fn a_given_name_replaces_the_archives_own_and_needs_a_single_image() {
    let (lab, one, two) = (Lab::new(), version("1"), version("2"));
    assert_eq!(
        lab.load(&one.saved(&["own"]), Some("our/given")).unwrap()[0].names,
        ["docker.io/our/given:latest"]
    );
    assert_fails!(lab.load(&one.saved(&[]), Some(&format!("given@{}", two.id()))), Error::InvalidName { .. });
    let manifest = json!([one.manifest_entry(&["one"]), two.manifest_entry(&["two"])]);
    let both = one.add_to(two.add_to(tar())).file("manifest.json", manifest.to_string()).end();
    assert_fails!(lab.load(&both, Some("given")), Error::Setting(_));
    assert_eq!(lab.load(&both, None).unwrap().len(), 2);
}

#[test]
fn an_image_for_another_architecture_is_refused() {
    let mut built = version("1");
    built.config["architecture"] = json!("s390x");
    assert_fails!(Lab::new().unpack(&built), Error::Architecture { available, .. } if available == &["linux/s390x"]);
}

#[test]
fn broken_archives_are_refused() {
    let (mut lab, built) = (Lab::new(), version("1"));
    let manifest = json!([built.manifest_entry(&[])]).to_string();
    let (config, layer) = (blob_path(&bytes_of(&built.config)), blob_path(&built.blobs[0]));
    let whole = built.add_to(tar().file("manifest.json", manifest));
    let on_host = lab.write("layer", &built.blobs[0]).display().to_string();
    for archive in [
        b"no archive".to_vec(),
        tar().file("bin/sh", "").end(),
        tar().file("manifest.json", "[]").end(),
        whole.clone().symlink(&layer, &on_host).end(),
        whole.clone().hard_link(&layer, &layer).end(),
    ] {
        assert_fails!(lab.load(&archive, None), Error::Invalid(_));
    }
    assert_fails!(lab.load(&whole.0[..whole.0.len() - 500], None), Error::Io { .. });
    let other = whole.clone().file(&config, format!("{} ", built.config));
    assert_fails!(lab.load(&other.end(), None), Error::Mismatch { .. });
    assert_fails!(
        lab.load(&tar().file("manifest.json", vec![b' '; 9 << 20]).end(), None),
        Error::TooLarge { .. }
    );
    lab.cache = lab.cache.clone().with_limits(Limits { bytes: 100_000, ..Limits::default() });
    assert_fails!(
        lab.load(&gzip(&whole.file("filler", vec![0; 200_000]).end()), None),
        Error::TooLarge { .. }
    );
    lab.assert_empty();
}
