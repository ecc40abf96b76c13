//! Writes everything that the judge is given in a run to a file, so that a test can replay the run.
//!
//! This needs the `recording` feature, which no release enables.

use std::{
    env,
    fs::{self, File},
    io::{self, BufWriter, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};
use netsplit_plan::experiment::{
    Observed, Verdict,
    recording::{Aim, Line},
};
use netsplit_spec::ValidExperiment;

/// The folder for the recordings. Nothing is recorded without it.
const FOLDER: &str = "NETSPLIT_TEST_RECORDINGS";
/// How many milliseconds to keep recording after the verdict.
const AFTER: &str = "NETSPLIT_TEST_RECORD_AFTER";
/// The variables that can name the test. The first one that is set counts.
const LABELS: [&str; 2] = ["NETSPLIT_TEST_LABEL", "NEXTEST_TEST_NAME"];
/// The buffer holds many steps, because each write blocks the task that drives the run.
const BUFFER_BYTES: usize = 256 << 10;

pub(crate) struct Recording {
    path: PathBuf,
    file: BufWriter<File>,
    /// How long to keep recording after the verdict.
    pub after_verdict: Duration,
}

impl Recording {
    /// Begins the recording of a run, or returns `None` if no test has asked for one.
    pub fn begin(valid: &ValidExperiment, started_ms: u64) -> Result<Option<Self>> {
        if !cfg!(feature = "recording") {
            return Ok(None);
        }
        let Some(folder) = env::var_os(FOLDER).filter(|folder| !folder.is_empty()) else { return Ok(None) };
        let after_ms = variable(AFTER)
            .map_or(Ok(0), |text| text.parse())
            .with_context(|| format!("{AFTER} must be a number of milliseconds"))?;
        let folder = Path::new(&folder);
        let (path, file) = create(folder, &valid.name, started_ms)
            .with_context(|| format!("cannot create a recording in {}", folder.display()))?;
        let mut recording = Self {
            path,
            file: BufWriter::with_capacity(BUFFER_BYTES, file),
            after_verdict: Duration::from_millis(after_ms),
        };
        let label = LABELS.into_iter().find_map(variable).unwrap_or_default();
        recording.write(&Line::Start { label, now_ms: started_ms, experiment: Box::new(valid.clone()) })?;
        Ok(Some(recording))
    }

    pub fn add_step(&mut self, now_ms: u64, aims: Vec<Aim>, observed: &Observed) -> Result<()> {
        self.write(&Line::Step { now_ms, aims, observed: Box::new(observed.clone()) })
    }

    /// Adds the verdict and flushes, so that the recording is usable even if the process is killed later.
    pub fn add_verdict(&mut self, verdict: &Verdict) -> Result<()> {
        self.write(&Line::Verdict(Box::new(verdict.clone())))?;
        self.flush()
    }

    /// Writes the buffered lines. Dropping the recording does so too, but ignores errors.
    pub fn flush(&mut self) -> Result<()> {
        self.file.flush().with_context(|| self.failure())
    }

    fn write(&mut self, line: &Line) -> Result<()> {
        serde_json::to_writer(&mut self.file, line).with_context(|| self.failure())?;
        self.file.write_all(b"\n").with_context(|| self.failure())
    }

    fn failure(&self) -> String {
        format!("cannot write the recording {}", self.path.display())
    }
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Creates a file with a new name. The name ends with a counter, because processes in different PID
/// namespaces can have the same ID.
fn create(folder: &Path, experiment: &str, started_ms: u64) -> io::Result<(PathBuf, File)> {
    fs::create_dir_all(folder)?;
    let name = experiment.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let mut counter = 0_u32;
    loop {
        let path = folder.join(format!("{name}-{}-{started_ms}-{counter}.jsonl", std::process::id()));
        match File::create_new(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => counter += 1,
            created => return created.map(|file| (path, file)),
        }
    }
}
