//! Measures what it costs to run nodes in their images. The image is served by a registry on the loopback interface.

use std::{fs, path::Path, process::Command, time::Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use netsplit_e2e::Registry;

use crate::{
    chains::start_clock_nodes,
    harness::{Harness, checked_output},
    report::{Goal, Row, progress, quantile},
};

/// The size of the image's files before compression.
const IMAGE_BYTES: u64 = 200_000_000;
/// The folders whose files fill the image, in this order. They have programs and libraries of all sizes.
const FILLING: [&str; 2] = ["/usr/bin", "/usr/lib"];
/// The size above which a file is left out, so that the image has many files, as a real one does.
const LARGEST_FILE: u64 = 2_000_000;
/// The rounds of `up` for each round of the plan. One takes only tens of milliseconds.
const UPS_PER_ROUND: usize = 5;

pub fn rows(harness: &Harness, rounds: usize) -> [Row; 2] {
    let up = Row::new(
        "`up` of four nodes from a cached image, against the host's programs",
        "x",
        Goal::AtMost,
        1.1,
    );
    let first = Row::new("first use of an image of 200 MB, against skopeo and umoci", "x", Goal::AtMost, 1.0);
    progress("building an image of 200 MB");
    let (_registry, image) = match serve_image() {
        Ok(served) => served,
        Err(error) => return [up, first].map(|row| row.failed(&error)),
    };
    let measured =
        [(up, ups(harness, &image, UPS_PER_ROUND * rounds)), (first, first_uses(harness, &image, rounds))];
    measured.map(|(row, seconds)| match seconds {
        Ok(seconds) => {
            let median =
                |side: usize| quantile(&seconds.iter().map(|pair| pair[side]).collect::<Vec<_>>(), 0.5);
            let [ours, theirs] = [0, 1].map(|side| median(side).unwrap_or_default());
            eprintln!("{}: {ours:.3} s against {theirs:.3} s", row.measure);
            row.median_of(seconds.iter().map(|[ours, theirs]| ours / theirs).collect())
        }
        Err(error) => row.failed(&error),
    })
}

/// Pushes an image that has this program at the same path as the host, and returns its name.
fn serve_image() -> Result<(Registry, String)> {
    let (program, filling) = (std::env::current_exe()?, tempfile::tempdir()?);
    let mut missing = IMAGE_BYTES.saturating_sub(program.metadata()?.len());
    for folder in FILLING {
        fill(Path::new(folder), &filling.path().join(&folder[1..]), &mut missing)?;
    }
    ensure!(missing == 0, "{FILLING:?} have too few files to fill the image");
    // The helpers of the scenarios panic if they fail, and have then printed the reason.
    let pushed = std::panic::catch_unwind(|| {
        let files =
            [(program.as_path(), format!(".{}", program.display())), (filling.path(), "filling".to_owned())];
        let registry = Registry::open();
        let image = registry.push("large", &files, "").name;
        (registry, image)
    });
    pushed.map_err(|_| anyhow!("cannot build and serve the image: run `make setup-images`"))
}

/// Copies regular files from one tree to another, until no bytes are `missing`.
fn fill(from: &Path, to: &Path, missing: &mut u64) -> Result<()> {
    fs::create_dir_all(to)?;
    let entries = fs::read_dir(from).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut entries = entries.with_context(|| format!("cannot list {}", from.display()))?;
    entries.sort_by_key(fs::DirEntry::path);
    for entry in entries {
        let (about, target) = (entry.metadata()?, to.join(entry.file_name()));
        if *missing == 0 {
            break;
        } else if about.is_dir() {
            fill(&entry.path(), &target, missing)?;
        } else if about.is_file() && about.len() <= LARGEST_FILE {
            let copied = fs::copy(entry.path(), target);
            *missing = missing
                .saturating_sub(copied.with_context(|| format!("cannot copy {}", entry.path().display()))?);
        }
    }
    Ok(())
}

/// Returns a harness with this mode of `--images`, whose cache of images is below `folder`. Its `PATH` has no
/// programs, so that the user's Docker and podman are not asked.
fn with_cache(harness: &Harness, mode: &str, folder: &Path) -> Result<Harness> {
    let below = |name: &str| folder.join(name).display().to_string();
    harness.with_env(vec![
        ("NETSPLIT_IMAGES", mode.to_owned()),
        ("NETSPLIT_IMAGE_CACHE", below("cache")),
        ("PATH", below("no-programs")),
    ])
}

/// Returns the seconds of `up` in the image and on the host, for each round.
fn ups(harness: &Harness, image: &str, rounds: usize) -> Result<Vec<[f64; 2]>> {
    progress("`up` in an image and on the host");
    let folder = tempfile::tempdir()?;
    let up = |mode: &str| -> Result<f64> {
        let harness = with_cache(harness, mode, folder.path())?;
        let testnet = start_clock_nodes(&harness, 4, &format!("image: '{image}'"))?;
        Ok(testnet.up.as_secs_f64())
    };
    // The first start fills the cache.
    up("always")?;
    (0..rounds).map(|_| Ok([up("always")?, up("never")?])).collect()
}

/// Returns the seconds that netsplit and the two other programs need to fetch and unpack the image, for each round.
fn first_uses(harness: &Harness, image: &str, rounds: usize) -> Result<Vec<[f64; 2]>> {
    progress("the first use of that image");
    let round = || -> Result<[f64; 2]> {
        let folder = tempfile::tempdir()?;
        let harness = with_cache(harness, "always", folder.path())?;
        let began = Instant::now();
        harness.run(&["images", "pull", image])?;
        let ours = began.elapsed();
        let run = |program: &str, arguments: &[&str]| {
            let mut command = Command::new(program);
            command.args(arguments).current_dir(folder.path());
            checked_output(command, None)
        };
        let began = Instant::now();
        run(
            "skopeo",
            &["copy", "--quiet", "--src-tls-verify=false", &format!("docker://{image}"), "oci:copy:it"],
        )?;
        let rootless = format!("--rootless={}", !nix::unistd::geteuid().is_root());
        run("umoci", &["unpack", &rootless, "--image", "copy:it", "bundle"])?;
        Ok([ours, began.elapsed()].map(|took| took.as_secs_f64()))
    };
    (0..rounds).map(|_| round()).collect()
}
