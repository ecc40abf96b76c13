//! How layers are flattened, and what a hostile layer cannot do.

use std::fs;
use std::os::unix::fs::MetadataExt;

use netsplit_images::{Error, Limits};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use tar::{EntryType, Header};

use crate::assert_fails;
use crate::build::{Built, MTIME, Tar, gzip, image, image_of_bytes, tar, version};
use crate::lab::{Lab, tree};

fn flatten(layers: impl IntoIterator<Item = Tar>) -> Vec<String> {
    let lab = Lab::new();
    tree(&lab.unpack(&image(layers)).unwrap().root)
}

#[test]
fn whiteouts_delete_files_and_folders_even_as_hard_links() {
    let lower = tar().file("a", "").file("b/c", "").file("d", "").symlink("e", "d");
    let upper = tar().file(".wh.a", "").hard_link(".wh.b", ".wh.a").file(".wh.e", "").file("x/.wh.never", "");
    assert_eq!(flatten([lower, upper]), ["d="]);
}

#[test]
fn whiteouts_spare_their_own_layer_in_any_order() {
    let lower = tar().file("a/old", "").file("a/sub/old", "").file("keep", "").symlink("via", "a");
    let files = |layer: Tar| layer.file("a/new", "").file("via/sub/new", "");
    for whiteout in ["a/.wh..wh..opq", "via/.wh..wh..opq", ".wh.a"] {
        for upper in [files(tar().file(whiteout, "")), files(tar()).file(whiteout, "")] {
            assert_eq!(
                flatten([lower.clone(), upper]),
                ["a/new=", "a/sub/new=", "keep=", "via->a"],
                "{whiteout}"
            );
        }
    }
}

#[test]
fn a_whiteout_does_not_follow_the_link_that_replaced_its_folder() {
    let lower = tar().file("lib/a", "old").file("usr/lib/a", "kept");
    let upper = tar().symlink("lib", "usr/lib").file("lib/.wh.a", "");
    assert_eq!(flatten([lower, upper]), ["lib->usr/lib", "usr/lib/a=kept"]);
}

#[test]
fn an_entry_replaces_one_of_any_type_and_leaves_its_other_names_alone() {
    let lower = tar().file("a/x", "").file("b", "").file("c", "old").hard_link("d", "c").symlink("e", "d");
    let upper = tar().file("a", "1").folder("b").file("c", "2").file("e", "3").folder("f");
    assert_eq!(flatten([lower.symlink("f", "b"), upper]), ["a=1", "b/", "c=2", "d=old", "e=3", "f/"]);
}

#[test]
fn links_keep_their_text_and_resolve_inside_the_root() {
    let lower = tar().symlink("x/bin", "/nix/store").symlink("x/up", "../../../nix/./store");
    let upper = tar().file("x/bin/a", "1").hard_link("x/up/b", "/x/bin/a").file("../c", "2");
    let expected =
        ["c=2", "nix/store/a=1", "nix/store/b=1", "x/bin->/nix/store", "x/up->../../../nix/./store"];
    assert_eq!(flatten([lower, upper]), expected);
}

#[test]
fn the_caller_owns_everything_and_special_files_and_bits_are_dropped() {
    let layer = tar()
        .entry(EntryType::Directory, "closed", 0o2050, "", b"")
        .entry(EntryType::Regular, "closed/su", 0o6111, "", b"12345")
        .hard_link("closed/again", "closed/su")
        .entry(EntryType::Directory, "tmp", 0o1777, "", b"")
        .entry(EntryType::Char, "null", 0o666, "", b"")
        .hard_link("null2", "null")
        .entry(EntryType::Fifo, "pipe", 0o666, "", b"");
    let lab = Lab::new();
    let root = lab.unpack(&image([layer])).unwrap().root;
    assert_eq!(tree(&root), ["closed/again=12345", "closed/su=12345", "tmp/"]);
    let [folder, file, tmp] =
        ["closed", "closed/su", "tmp"].map(|path| fs::metadata(root.join(path)).unwrap());
    assert_eq!([&folder, &file, &tmp].map(|metadata| metadata.mode() & 0o7777), [0o750, 0o711, 0o1777]);
    assert_eq!((file.uid(), file.nlink(), file.mtime()), (nix::unistd::geteuid().as_raw(), 2, MTIME as i64));
    assert_eq!(lab.cache.list().unwrap()[0].bytes, 5);
}

#[test]
fn compression_is_detected_and_may_have_several_frames() {
    let layer = tar().file("a", "1").file("b", "2").end();
    let (first, second) = layer.split_at(700);
    let zstd = |bytes: &[u8]| compress_to_vec(bytes, CompressionLevel::Fastest);
    let skippable = b"\x50\x2a\x4d\x18\x03\0\0\0abc".to_vec();
    for blob in [
        layer.clone(),
        [gzip(first), gzip(second)].concat(),
        [skippable.clone(), zstd(first), zstd(second), skippable].concat(),
    ] {
        let built = Built { blobs: vec![blob], ..image_of_bytes(std::slice::from_ref(&layer)) };
        assert_eq!(tree(&Lab::new().unpack(&built).unwrap().root), ["a=1", "b=2"]);
    }
}

#[test]
fn a_layer_may_be_empty_lack_its_padding_or_have_more() {
    let unpadded = tar().file("a", "1").0[..513].to_vec();
    let padded = [tar().file("b", "2").end(), vec![0; 1 << 20]].concat();
    let built = image_of_bytes(&[vec![], unpadded, padded]);
    assert_eq!(tree(&Lab::new().unpack(&built).unwrap().root), ["a=1", "b=2"]);
}

#[test]
fn layers_must_be_those_that_the_configuration_lists() {
    let lab = Lab::new();
    assert_fails!(lab.unpack(&Built { blobs: version("2").blobs, ..version("1") }), Error::Mismatch { .. });
    assert_fails!(lab.unpack(&Built { blobs: vec![], ..version("1") }), Error::Invalid(_));
    lab.assert_empty();
}

#[test]
fn malformed_entries_are_refused() {
    let pax = |layer: Tar, record: &str| layer.entry(EntryType::XHeader, "x", 0, "", record.as_bytes());
    let lab = Lab::new();
    for (layer, reason) in [
        (tar().file(".wh...", ""), "must name a file"),
        (tar().folder("a").file("a/.wh.", ""), "must name a file"),
        (tar().symlink("a", "a").file("a/b", ""), "symbolic links"),
        (tar().file("a", "").file("a/b", ""), "Not a directory"),
        (tar().hard_link("a", "missing"), "not a file"),
        (tar().file(&"a/".repeat(300), ""), "too long"),
        (pax(tar(), &"x".repeat(2 << 20)).file("a", ""), "headers of an entry"),
        (pax(tar(), "22 GNU.sparse.major=1\n").file("a", ""), "sparse"),
    ] {
        assert_fails!(lab.unpack(&image([layer])), Error::Invalid(text) if text.contains(reason));
        lab.assert_empty();
    }
}

#[test]
fn the_size_and_the_number_of_files_are_limited() {
    let mut lab = Lab::new();
    lab.cache = lab.cache.clone().with_limits(Limits { bytes: 100_000, files: 4 });
    let mut sparse = Header::new_gnu();
    sparse.set_path("sparse").unwrap();
    sparse.set_entry_type(EntryType::GNUSparse);
    sparse.set_mode(0o644);
    sparse.set_size(0);
    let gnu = sparse.as_gnu_mut().unwrap();
    gnu.set_real_size(200_000);
    gnu.sparse[0].set_offset(200_000);
    gnu.sparse[0].set_length(0);
    let large = tar().file("a", vec![0; 60_000]);
    for built in [
        image([large.clone(), large.clone()]),
        image_of_bytes(&[vec![0; 200_000]]),
        image([tar().raw(sparse, b"")]),
        image([tar().file("a/b/c/d/e", "")]),
        image(vec![tar().file("a", ""); 5]),
    ] {
        assert_fails!(lab.unpack(&built), Error::TooLarge { .. });
        lab.assert_empty();
    }
    lab.unpack(&image([large.file("b/c/d", "")])).unwrap();
}

/// Random entries refer to the test's own folder `outside`, directly and through each other.
#[test]
fn no_path_link_or_whiteout_reaches_outside_the_root() {
    let lab = Lab::new();
    fs::create_dir(lab.path("outside")).unwrap();
    let victim = lab.write("outside/victim", "intact");
    let outside = lab.path("outside").display().to_string();
    let state = || {
        let (file, folder) = (fs::metadata(&victim).unwrap(), fs::metadata(&outside).unwrap());
        (tree(outside.as_ref()), file.nlink(), file.mode(), file.modified().unwrap(), folder.mode())
    };
    let before = state();
    // While an image is unpacked, its root is five levels below the lab.
    let starts = ["", "", "", "a/", "b/", "a/b/", &format!("{outside}/"), "../../../../../outside/"];
    let names = ["a", "b", "victim"];
    let mut unpacked = 0;
    for seed in 0..300 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut layer = || {
            (0..4).fold(tar(), |layer, _| {
                let [start, name, from, to] = [&starts[..], &names, &starts, &["a", "b", "victim", "."]]
                    .map(|choices| *choices.choose(&mut random).unwrap());
                let (path, target) = (format!("{start}{name}"), format!("{from}{to}"));
                match random.random_range(0..12) {
                    0..4 => layer.symlink(&path, &target),
                    4..8 => layer.entry(EntryType::Regular, &path, 0o777, "", b"changed"),
                    8 => layer.hard_link(&path, &target),
                    9 => layer.entry(EntryType::Directory, &path, 0o711, "", b""),
                    10 => layer.file(&format!("{start}.wh.{name}"), ""),
                    _ => layer.file(&format!("{start}.wh..wh..opq"), ""),
                }
            })
        };
        match lab.unpack(&image([layer(), layer()])) {
            Ok(_) => unpacked += 1,
            Err(error) => assert!(matches!(error.reason(), Error::Invalid(_)), "seed {seed}: {error:?}"),
        }
        assert_eq!(state(), before, "seed {seed}");
    }
    assert!(unpacked > 60, "only {unpacked} images were valid");
}
