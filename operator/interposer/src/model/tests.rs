use std::{cell::RefCell, collections::BTreeSet, rc::Rc};

use super::*;

const FILE: FileId = FileId { device: 1, inode: 1 };
const OTHER: FileId = FileId { device: 1, inode: 2 };
const FOLDER: FileId = FileId { device: 1, inode: 3 };
const START: Duration = Duration::from_secs(1);

type Bytes = Rc<RefCell<Vec<u8>>>;

impl Contents for Bytes {
    fn size(&self) -> Option<u64> {
        Some(self.borrow().len() as u64)
    }

    fn bytes(&self, offset: u64, length: usize) -> Option<Vec<u8>> {
        let rest = self.borrow();
        let rest = rest.get(offset as usize..).unwrap_or_default();
        Some(rest[..length.min(rest.len())].into())
    }

    /// Any page of zeros is a hole.
    fn data(&self) -> Option<Vec<Range<u64>>> {
        let file = self.borrow();
        let pages = file.chunks(PAGE as usize).zip((0..).step_by(PAGE as usize));
        let filled = pages.filter(|(page, _)| page.iter().any(|byte| *byte != 0));
        Some(filled.map(|(page, offset)| offset..offset + page.len() as u64).collect())
    }
}

/// A model and one file in memory.
struct Disk {
    model: Model<Bytes, ()>,
    file: Bytes,
}

impl Disk {
    fn new(contents: &[u8]) -> Self {
        Self { model: Model::new(Limits::default()), file: Rc::new(contents.to_vec().into()) }
    }

    fn tracked(&mut self) -> &mut Model<Bytes, ()> {
        self.model.track(FILE, self.file.clone(), START).unwrap();
        &mut self.model
    }

    fn write(&mut self, offset: usize, bytes: &[u8]) -> Result<(), Gap> {
        let end = offset + bytes.len();
        let result = self.tracked().write(FILE, offset as u64..end as u64);
        self.store(offset, bytes);
        result
    }

    fn store(&self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        let mut file = self.file.borrow_mut();
        let size = end.max(file.len());
        file.resize(size, 0);
        file[offset..end].copy_from_slice(bytes);
    }

    fn resize(&mut self, size: usize) {
        self.tracked().resize(FILE, size as u64, START).unwrap();
        self.file.borrow_mut().resize(size, 0);
    }

    fn remove(&mut self, path: &str, folder: FileId) -> Result<(), Gap> {
        let change = NameChange {
            path: path.into(),
            from: None,
            replaced: Some(()),
            replaced_bytes: 10,
            concerns: vec![folder],
        };
        self.model.change_name(change, START)
    }

    /// Returns the file's contents and the names that were restored.
    fn power_loss(&mut self, torn_seed: Option<u64>) -> (Vec<u8>, String) {
        let undo = self.model.power_loss(torn_seed);
        let mut file = self.file.borrow_mut();
        for restore in undo.files {
            file.resize(restore.size as usize, 0);
            for (offset, bytes) in restore.patches() {
                file[offset as usize..][..bytes.len()].copy_from_slice(&bytes);
            }
        }
        (file.clone(), undo.names.iter().map(|change| change.path.to_str().unwrap()).collect())
    }
}

#[test]
fn a_file_returns_exactly_to_its_last_sync() {
    for seed in 0..300 {
        let mut random = Random(seed);
        let mut synced = vec![255; 10_000];
        let mut disk = Disk::new(&synced);
        for step in 1..30 {
            let offset = random.below(20_000) as usize;
            match random.below(8) {
                0 => {
                    disk.model.sync(FILE, None);
                    assert_eq!(disk.model.memory, 0);
                    synced.clone_from(&disk.file.borrow());
                }
                1 => disk.resize(offset),
                2 => assert!(disk.power_loss(None).0 == synced, "seed {seed}"),
                _ => disk.write(offset, &vec![step; 1 + random.below(6000) as usize]).unwrap(),
            }
        }
    }
}

/// A disk behind a page cache. Unlike the model, it has the durable bytes themselves.
struct PageCache {
    durable: Vec<u8>,
    dirty: BTreeSet<usize>,
}

fn pages_of(offset: usize, length: usize) -> Range<usize> {
    offset / PAGE as usize..(offset + length).div_ceil(PAGE as usize)
}

impl PageCache {
    fn write_back(&mut self, file: &[u8], pages: Range<usize>) {
        let bytes = |page: usize| page.saturating_mul(PAGE as usize).min(file.len());
        self.durable.resize(self.durable.len().max(bytes(pages.end)), 0);
        for page in self.dirty.extract_if(pages, |_| true) {
            self.durable[bytes(page)..bytes(page + 1)].copy_from_slice(&file[bytes(page)..bytes(page + 1)]);
        }
    }
}

#[test]
fn partial_and_failed_syncs_leave_what_a_page_cache_leaves() {
    for seed in 0..300 {
        let mut random = Random(seed);
        let mut cache = PageCache { durable: vec![255; 10_000], dirty: BTreeSet::new() };
        let mut disk = Disk::new(&cache.durable);
        for step in 1..30 {
            let size = disk.file.borrow().len();
            let (offset, length) = (random.below(size as u64 + 1) as usize, 1 + random.below(9000) as usize);
            match random.below(9) {
                0 => {
                    disk.model.sync(FILE, None);
                    cache.write_back(&disk.file.borrow(), 0..usize::MAX);
                }
                1 => {
                    disk.model.fail_sync(FILE, START).unwrap();
                    cache.dirty.clear();
                }
                2 | 3 => {
                    disk.model
                        .sync_range(FILE, Path::new("f"), offset as u64..(offset + length) as u64)
                        .unwrap();
                    disk.store(offset, &vec![step; length]);
                    cache.dirty.extend(pages_of(offset, length));
                    cache.write_back(&disk.file.borrow(), pages_of(offset, length));
                }
                4 => {
                    assert!(disk.power_loss(None).0 == cache.durable, "seed {seed}, step {step}");
                    cache.dirty.clear();
                }
                _ => {
                    disk.write(offset, &vec![step; length]).unwrap();
                    cache.dirty.extend(pages_of(offset, length));
                }
            }
        }
    }
}

#[test]
fn a_mapping_keeps_only_its_synced_pages_and_needs_no_room_for_holes() {
    for seed in 0..100 {
        let mut random = Random(seed);
        let mut cache = PageCache { durable: vec![0; 100 * PAGE as usize], dirty: BTreeSet::new() };
        let mut disk = Disk::new(&cache.durable);
        disk.model = Model::new(Limits { memory: 6 * (PAGE + 80), disk: 0 });
        disk.tracked().copy(FILE).unwrap();
        for step in 1..20 {
            let (offset, length) = (random.below(20_000) as usize, 1 + random.below(4000) as usize);
            if random.coin() {
                disk.store(offset, &vec![step; length]);
                cache.dirty.extend(pages_of(offset, length));
            } else {
                disk.model.sync_range(FILE, Path::new("f"), offset as u64..(offset + length) as u64).unwrap();
                cache.write_back(&disk.file.borrow(), pages_of(offset, length));
            }
        }
        assert!(disk.power_loss(None).0 == cache.durable, "seed {seed}");
    }
}

#[test]
fn the_pages_of_a_failed_sync_are_saved_only_if_they_may_have_changed() {
    let left_after = |act: fn(&mut Disk)| {
        let mut disk = Disk::new(b"old");
        disk.write(0, b"new").unwrap();
        disk.model.fail_sync(FILE, START).unwrap();
        act(&mut disk);
        disk.model.sync_until(Duration::MAX);
        disk.power_loss(None).0
    };
    assert_eq!(left_after(|_| ()), b"old");
    assert_eq!(left_after(|disk| disk.model.keep_all()), b"new");
    assert_eq!(left_after(|disk| disk.tracked().copy(FILE).unwrap()), b"new");
    assert_eq!(left_after(|disk| [0, 3].into_iter().for_each(|size| disk.resize(size))), [0; 3]);
}

#[test]
fn a_failed_sync_brings_back_nothing_that_was_truncated() {
    let mut disk = Disk::new(b"old");
    disk.resize(0);
    disk.write(0, b"new").unwrap();
    disk.model.fail_sync(FILE, START).unwrap();
    disk.model.sync(FILE, None);
    assert_eq!(disk.power_loss(None).0, [0; 3]);
}

#[test]
fn a_torn_file_has_only_bytes_that_it_held_since_its_last_sync() {
    for seed in 0..300 {
        let mut random = Random(seed);
        let mut history = vec![vec![255; 10_000]];
        let mut disk = Disk::new(&history[0]);
        for step in 1..12 {
            let offset = random.below(15_000) as usize;
            match random.below(8) {
                0 => {
                    disk.model.sync(FILE, None);
                    history.clear();
                }
                1 => disk.model.sync(OTHER, None),
                2 | 3 => disk.resize(offset),
                _ => disk.write(offset, &vec![step; 3000]).unwrap(),
            }
            history.push(disk.file.borrow().clone());
        }
        let (left, _) = disk.power_loss(Some(seed));
        assert!(history.iter().any(|state| state.len() <= left.len()), "seed {seed}");
        for (index, byte) in left.iter().enumerate() {
            assert!(history.iter().any(|state| state.get(index) == Some(byte)), "seed {seed}, byte {index}");
        }
    }
}

#[test]
fn the_seed_selects_a_torn_append_which_never_overtakes_a_name() {
    let run = |seed| {
        let mut disk = Disk::new(b"old");
        disk.remove("a", FOLDER).unwrap();
        disk.write(3, &[1; 5000]).unwrap();
        disk.power_loss(Some(seed))
    };
    assert!((0..50).all(|seed| run(seed) == run(seed)));
    assert!((0..50).map(run).all(|(left, names)| left == b"old" || names.is_empty()));
    assert!((0..50).map(run).any(|(left, _)| (512..5000).contains(&left.len())));
    assert!((0..50).map(run).any(|(_, names)| names == "a"));
}

#[test]
fn the_rules_decide_which_names_a_sync_makes_durable() {
    for (rules, synced, restored) in
        [(NameRules::Journal, FILE, ""), (NameRules::Strict, FILE, "cba"), (NameRules::Strict, FOLDER, "c")]
    {
        let mut disk = Disk::new(b"");
        disk.model.set_rules(rules);
        for (path, folder) in [("a", OTHER), ("b", FOLDER), ("c", OTHER)] {
            disk.remove(path, folder).unwrap();
        }
        disk.model.sync(synced, None);
        assert_eq!(disk.power_loss(None).1, restored);
    }
}

#[test]
fn a_truncation_that_has_failed_never_becomes_durable() {
    let mut disk = Disk::new(b"old");
    disk.tracked().resize(FILE, 0, START).unwrap();
    disk.model.sync(OTHER, None);
    assert_eq!(disk.power_loss(None).0, b"old");
}

#[test]
fn a_file_with_an_unannounced_truncation_is_left_alone() {
    let mut disk = Disk::new(b"old");
    disk.write(3, b"new").unwrap();
    disk.file.borrow_mut().truncate(1);
    assert_eq!(disk.power_loss(None).0, b"o");
}

#[test]
fn only_old_changes_are_written_back() {
    for (time, left) in [(START / 2, b"old"), (START, b"new")] {
        let mut disk = Disk::new(b"old");
        disk.write(0, b"new").unwrap();
        disk.model.sync_until(time);
        assert_eq!(disk.power_loss(None).0, left);
    }
}

#[test]
fn a_full_log_keeps_the_change_and_frees_its_room() {
    let mut disk = Disk::new(&[1; 8192]);
    disk.model = Model::new(Limits { memory: 5000, disk: 15 });
    assert_eq!(disk.write(0, &[2; 4096]), Ok(()));
    assert_eq!(disk.write(4096, &[2; 4096]), Err(Gap::Full));
    assert_eq!(disk.write(0, &[3; 4096]), Ok(()));
    assert_eq!(["a", "b", "c"].map(|path| disk.remove(path, FOLDER)), [Ok(()), Err(Gap::Full), Ok(())]);
    assert_eq!(disk.power_loss(None), (vec![2; 8192], "c".into()));
}
