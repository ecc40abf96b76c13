//! Checks that programs can start in a container, before a testnet or an upgrade depends on them.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use netsplit_backend::Refusal;
use netsplit_container::image_root::{self, remove_layers};
use serde::{Deserialize, Serialize};

use super::{Container, Site, overlay::Change};
use crate::{preflight, wire::Opening};

/// The timeout of a trial, which copies the overlay and runs the image's dynamic loader for each program.
const TIMEOUT: Duration = Duration::from_mins(2);

/// A program with the variables of the command that runs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriedProgram {
    pub name: String,
    pub environment: Vec<(String, String)>,
}

/// The reason why a trial has failed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum TrialFailure {
    /// This machine cannot run any image.
    Machine(Refusal),
    /// The container cannot be built, or a program of its overlay would not run.
    Container(String),
    /// The program at this index cannot start.
    Program { index: usize, why: String },
}

/// What the trial's sandbox is asked.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Trial {
    container: Container,
    programs: Vec<TriedProgram>,
    scratch: PathBuf,
}

/// Mounts a container in a sandbox of its own, and checks that these programs and those of its overlay can start in
/// it. None is run.
pub async fn try_container(container: Container, programs: Vec<TriedProgram>) -> Result<(), TrialFailure> {
    let no_scratch = |error| {
        let missing = format!("netsplit cannot check an image in a temporary folder ({error})");
        TrialFailure::Machine(Refusal::new(missing, "set TMPDIR to a folder that you can write to"))
    };
    let scratch = tempfile::Builder::new().prefix("netsplit-trial-").tempdir().map_err(no_scratch)?;
    let trial = Trial { container, programs, scratch: scratch.path().to_owned() };
    let answer =
        preflight::ask::<Result<(), TrialFailure>>(Opening::ContainerTrial(Box::new(trial)), TIMEOUT).await;
    answer.map_err(TrialFailure::Machine)?.and(remove_layers(scratch.path()).map_err(no_scratch))
}

impl Trial {
    /// Runs the trial. The sandbox calls this.
    pub(crate) fn run(&self) -> Result<(), TrialFailure> {
        let folder = self.scratch.join("node");
        let site = Site { layer: self.scratch.join("layer"), folder, ..Site::default() };
        let root = fs::create_dir(&site.folder).and_then(|()| self.container.mount(site));
        let root = root.map_err(|error| self.unless_machine(TrialFailure::Container(error.to_string())))?;
        let added: Vec<&Path> = self.container.overlay.iter().map(|file| Path::new(&file.path)).collect();
        let entry = root.entry();
        for (index, TriedProgram { name, environment }) in self.programs.iter().enumerate() {
            let checked = entry
                .check_not_shadowed(name, environment, &added)
                .and_then(|()| entry.check_program_with(name, environment));
            checked.map_err(|why| self.unless_machine(TrialFailure::Program { index, why }))?;
        }
        // A script may start the programs of the overlay without any command naming them.
        let environment = self.programs.first().map_or_default(|one| one.environment.as_slice());
        for file in self.container.overlay.iter().filter(|file| file.is_program()) {
            let is_named = self.programs.iter().any(|program| program.name == file.path);
            // The image's scripts cannot know a path that the image lacks, so they find the file only by its name.
            let name = file.path.rsplit('/').next().filter(|_| file.change == Change::Adds && !is_named);
            let checked = name
                .map_or(Ok(()), |name| entry.check_not_shadowed(name, environment, &added))
                .and_then(|()| entry.check_program_with(&file.path, environment));
            checked.map_err(|why| self.unless_machine(TrialFailure::Container(why)))?;
        }
        Ok(())
    }

    /// Blames the machine instead, if it cannot run an empty image either.
    fn unless_machine(&self, failure: TrialFailure) -> TrialFailure {
        of_machine(&self.scratch).map_or_else(TrialFailure::Machine, |()| failure)
    }
}

/// Checks that this machine can run an image at all. It works below the folder `scratch`.
pub(crate) fn of_machine(scratch: &Path) -> Result<(), Refusal> {
    image_root::trial(scratch).map_err(|error| {
        Refusal::new(
            format!("this machine cannot run a node in an image ({error})"),
            "load the kernel module with `sudo modprobe overlay`, and use Linux 5.11 or newer unless you are root; \
             or pass `--images never` to run this machine's programs",
        )
    })
}
