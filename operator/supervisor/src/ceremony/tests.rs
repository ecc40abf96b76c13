use std::{io, os::unix::fs::PermissionsExt as _};

use async_trait::async_trait;
use netsplit_chain_api::{CeremonyCommand, CeremonyStep};
use tempfile::TempDir;

use super::*;

/// Runs commands without isolation, and counts them.
struct Counting(u32);

#[async_trait]
impl CommandRunner for Counting {
    async fn run(&mut self, command: &CeremonyCommand, folder: &Path) -> io::Result<()> {
        self.0 += 1;
        let mut shell = tokio::process::Command::new("sh");
        let status = shell.arg("-ec").args(&command.words).current_dir(folder).status().await?;
        if status.success() { Ok(()) } else { Err(io::Error::other("it failed")) }
    }
}

struct Search {
    folder: TempDir,
    cache: CeremonyCache,
}

impl Search {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), cache: CeremonyCache::new().unwrap() }
    }

    fn write(&self, path: &str, text: &str) {
        let file = self.folder.path().join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, text).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Prepares a new testnet. In the script, `@` stands for the folder around it.
    fn setup(&self, script: &str) -> Setup {
        let around = self.folder.path();
        let dir = TestnetDir::at(&around.join("net")).unwrap();
        if dir.root.exists() {
            fs::remove_dir_all(&dir.root).unwrap();
        }
        fs::create_dir_all(dir.nodes()).unwrap();
        let input = ArtifactFile { path: "input".into(), bytes: Vec::<u8>::new().into(), mode: 0o600 };
        let words = vec![script.replace('@', around.to_str().unwrap())];
        let steps = vec![
            CeremonyStep::Write(input),
            CeremonyStep::Run(CeremonyCommand { words, ..Default::default() }),
        ];
        let ceremony = Ceremony { folders: Vec::new(), steps, patches: Vec::new() };
        Setup {
            job: CeremonyJob::new(ceremony, &[]),
            dir,
            search: vec![around.join("bin")],
            containers: Vec::new(),
        }
    }

    async fn reuses(&self, setup: Setup) -> bool {
        let mut runner = Counting(0);
        setup.result(Some(&self.cache), &mut runner).await.unwrap();
        runner.0 == 0
    }
}

#[tokio::test]
async fn a_reused_ceremony_leaves_the_same_files_folders_and_permissions() {
    let search = Search::new();
    let script = "mkdir -p a/empty; head -c 9 /dev/urandom >a/key; chmod 400 a/key; chmod 777 a; rm input";
    let output = || CeremonyJob::pack(&search.folder.path().join("net/setup"), usize::MAX).unwrap();
    assert!(!search.reuses(search.setup(script)).await);
    let first = output();
    assert!(search.reuses(search.setup(script)).await);
    assert_eq!(output(), first);
    assert!(!search.reuses(search.setup("true")).await);
}

#[tokio::test]
async fn a_ceremony_runs_again_when_a_program_or_a_named_file_changes() {
    let search = Search::new();
    let script = "true --genesis=@/genesis '@/folder'";
    for path in ["genesis", "folder/deep/file", "bin/tool"] {
        for text in ["old", "newer"] {
            search.write(path, text);
            assert!(!search.reuses(search.setup(script)).await, "{path} is {text}");
            assert!(search.reuses(search.setup(script)).await, "{path} is still {text}");
        }
    }
}

#[tokio::test]
async fn a_ceremony_in_images_runs_again_when_a_digest_changes() {
    let search = Search::new();
    let source = search.folder.path().join("build");
    for (digest, build) in [("old", "old"), ("new", "old"), ("new", "newer")] {
        search.write("build", build);
        let overlay = vec![netsplit_backend_local::OverlayFile::read("/bin/node", &source, None).unwrap()];
        let container = Container { digest: digest.to_owned(), overlay, ..Container::default() };
        let setup = || Setup { containers: vec![container.clone()], ..search.setup("true") };
        assert!(!search.reuses(setup()).await, "{digest} with {build}");
        assert!(search.reuses(setup()).await, "still {digest} with {build}");
    }
}

#[tokio::test]
async fn a_ceremony_that_uses_the_time_is_not_reused() {
    let search = Search::new();
    search.write("now.sh", "date");
    for _ in 0..2 {
        assert!(!search.reuses(search.setup("echo $(date +%s) >now")).await);
        assert!(!search.reuses(search.setup("sh @/now.sh >now")).await);
        let with_genesis = search.setup("true");
        fs::write(with_genesis.dir.genesis_file(), "").unwrap();
        assert!(!search.reuses(with_genesis).await);
    }
}

#[tokio::test]
async fn a_ceremony_that_fails_or_writes_elsewhere_is_not_kept() {
    let search = Search::new();
    for _ in 0..2 {
        search.setup("touch half; false").result(Some(&search.cache), &mut Counting(0)).await.unwrap_err();
        assert!(!search.reuses(search.setup("mkdir ../nodes/a")).await);
        assert!(!search.reuses(search.setup("touch @/net/other")).await);
    }
}
