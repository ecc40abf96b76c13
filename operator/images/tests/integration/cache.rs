//! Listing and removal, and processes that share a cache.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;
use std::{env, fs, thread};

use netsplit_images::{Cache, Error, Progress};

use crate::assert_fails;
use crate::build::{Built, image, tar, version};
use crate::lab::{Lab, tree};

const PATIENCE: Duration = Duration::from_mins(1);

#[test]
fn reading_creates_nothing() {
    let lab = Lab::new();
    lab.assert_empty();
    assert!(lab.cache.open(&version("1").id()).unwrap().is_none());
    assert_fails!(lab.cache.open("../x"), Error::InvalidName { .. });
    assert_fails!(lab.cache.remove("chain"), Error::NotCached(_));
    assert_fails!(lab.resolve("chain"), Error::NotFound(_));
    assert!(!lab.cache.folder().exists());
}

#[test]
fn an_image_stays_until_its_last_tag_is_removed() {
    let lab = Lab::new();
    lab.load(&version("1").saved(&["chain:v1", "chain:v2"]), None).unwrap();
    lab.cache.remove("chain:v1").unwrap();
    assert_fails!(lab.resolve("chain:v1"), Error::NotFound(_));
    assert_eq!(lab.cache.find("chain:v2").unwrap().len(), 1);
    lab.cache.remove("chain:v2").unwrap();
    assert_eq!(lab.cache.list().unwrap(), []);
}

#[test]
fn an_image_is_removed_by_name_or_id_unless_it_is_open() {
    let (lab, built) = (Lab::new(), version("1"));
    let other = lab.load(&version("2").saved(&["other"]), None).unwrap();
    for key in ["chain:v1", &built.id(), &built.id()[7..19], &format!("chain@{}", built.id())] {
        let listed = lab.load(&built.saved(&["chain:v1"]), None).unwrap();
        let open = lab.cache.open(&built.id()).unwrap().unwrap();
        assert_fails!(lab.cache.remove(key), Error::InUse(_));
        assert_eq!(tree(&open.root), ["version=1"]);
        drop(open);
        assert_eq!(lab.cache.remove(key).unwrap(), listed);
        assert_eq!((lab.cache.list().unwrap(), lab.leftovers()), (other.clone(), 0));
        assert_fails!(lab.resolve("chain:v1"), Error::NotFound(_));
    }
}

#[test]
fn concurrent_loads_keep_all_names() {
    let lab = Lab::new();
    let archive = lab.write("archive", version("1").saved(&[]));
    thread::scope(|scope| {
        for index in 0..8 {
            let (lab, archive) = (&lab, &archive);
            scope.spawn(move || lab.cache.load(archive, Some(&format!("chain:{index}")), &lab.seen).unwrap());
        }
    });
    assert_eq!(lab.cache.list().unwrap()[0].names.len(), 8);
    let steps = lab.seen.steps.lock().unwrap();
    assert_eq!(steps.iter().filter(|(_, total)| total.is_some()).count(), 1, "it is unpacked once");
}

/// Calls a function at each step and for each piece of a layer.
struct Hook<F>(F);

impl<F: Fn() + Sync> Progress for Hook<F> {
    fn begin(&self, _: &str, _: Option<u64>) {
        self.0();
    }

    fn advance(&self, _: u64) {
        self.0();
    }

    fn warn(&self, _: &str) {}
}

const CHILD: &str = "NETSPLIT_TEST_UNPACK_IN";

fn two_layers() -> Built {
    image([tar().file("first", "1"), tar().file("second", "2")])
}

/// Starts this test again as another process, which stops between two layers until its input is closed.
fn start_unpacking(lab: &Lab) -> Child {
    lab.write("shared", two_layers().saved(&[]));
    let mut child = Command::new(env::current_exe().unwrap())
        .args(["--exact", "--nocapture", "cache::another_process_may_finish_an_image_or_be_killed"])
        .env(CHILD, lab.path(""))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    assert!(
        BufReader::new(child.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap().ends_with("halfway"))
    );
    child
}

fn unpack_as_child(folder: &Path) {
    let root = folder.join("cache/unfinished-images").join(&two_layers().id()[7..]).join("image/root");
    let hook = Hook(|| {
        if root.join("first").exists() {
            println!("halfway");
            std::io::stdin().read_line(&mut String::new()).unwrap();
        }
    });
    Cache::at(folder.join("cache")).load(&folder.join("shared"), None, &hook).unwrap();
}

#[test]
fn another_process_may_finish_an_image_or_be_killed() {
    if let Some(folder) = env::var_os(CHILD) {
        return unpack_as_child(folder.as_ref());
    }
    let id = two_layers().id();
    for is_killed in [false, true] {
        let lab = Lab::new();
        let mut child = start_unpacking(&lab);
        lab.cache.sweep().unwrap();
        assert!(lab.cache.open(&id).unwrap().is_none() && lab.leftovers() == 1);
        let (sender, calls) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(|| {
                lab.cache.load(&lab.path("shared"), None, &Hook(|| sender.send(()).unwrap())).unwrap()
            });
            // The first step is to wait for the child.
            calls.recv_timeout(PATIENCE).unwrap();
            if is_killed {
                child.kill().unwrap();
            }
            assert_eq!(child.wait().unwrap().success(), !is_killed);
        });
        assert_eq!(calls.try_recv().is_ok(), is_killed, "the work is only repeated after a kill");
        assert_eq!(tree(&lab.cache.open(&id).unwrap().unwrap().root), ["first=1", "second=2"]);
        assert_eq!(lab.leftovers(), 0);
    }
}

#[test]
fn the_leftovers_of_a_killed_process_are_swept() {
    let lab = Lab::new();
    let mut child = start_unpacking(&lab);
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(lab.leftovers(), 1);
    assert_fails!(lab.cache.remove("chain"), Error::NotCached(_));
    lab.assert_empty();
}

#[test]
fn a_damaged_image_can_still_be_removed() {
    let (lab, built) = (Lab::new(), version("1"));
    let root = lab.unpack(&built).unwrap().root;
    fs::write(root.with_file_name("config.json"), "").unwrap();
    assert_fails!(lab.cache.open(&built.id()), Error::Invalid(_));
    lab.cache.remove(&built.id()).unwrap();
    lab.unpack(&built).unwrap();
}
