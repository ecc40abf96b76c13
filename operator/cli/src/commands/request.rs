//! Finds the experiments that a command line selects, and the definitions of their testnets.

use std::{
    path::{Path, PathBuf},
    rc::Rc,
};

use anyhow::{Context as _, Result};
use netsplit_cli_base::rules::Rules;
use netsplit_spec::{API_VERSION, Document, Experiment, Testnet};
use serde_json::json;

use crate::{
    cli::{ExperimentArgs, RunArgs},
    documents::{self, Reader},
    folders, overrides,
    problem::Usage,
    targets::RequestedExperiment,
};

/// One experiment, with everything that is needed to find its testnet.
pub struct Request {
    pub asked: RequestedExperiment,
    /// The path of the experiment's file.
    pub path: PathBuf,
    pub reader: Reader,
    /// The file that was passed with `-f`.
    testnet_file: Option<PathBuf>,
    /// The experiment's testnet, if the experiment's own file defines it.
    own: Option<Testnet>,
}

/// A testnet, and the file that describes it.
#[derive(Clone)]
pub struct Described {
    pub file: String,
    pub testnet: Testnet,
}

/// The result of looking for a testnet, with an optional note that says where it was found.
pub struct Located {
    pub testnet: Testnet,
    pub note: Option<String>,
}

/// The experiments that `netsplit run` was asked to run.
pub enum Selection {
    /// A single run, because the command line names one file, and either that file has one experiment or
    /// `--name` selects one.
    One(Box<Request>),
    Suite(Files),
}

/// The contents of a suite's files.
#[derive(Default)]
pub struct Files {
    pub requests: Vec<Request>,
    pub testnets: Vec<Named>,
    /// The errors from finding and reading the files.
    pub problems: Vec<String>,
}

/// A testnet in a file that the command line names.
pub struct Named {
    pub path: PathBuf,
    pub testnet: Testnet,
    /// Whether the testnet's file contains no experiment, in which case the testnet is intended for the
    /// experiments of other files.
    pub is_shared: bool,
}

/// A file with its text and its documents. Both are kept because a pipe can be read only once.
struct File<'a> {
    path: &'a Path,
    text: String,
    reader: Reader,
    documents: Vec<Document>,
}

/// Reads the files of the command line.
pub fn select(rules: Rc<dyn Rules>, args: &RunArgs) -> Result<Selection> {
    let reader = Reader { rules, set: args.set.overrides() };
    let mut files = Files::default();
    if let [path] = args.paths.as_slice()
        && args.repeat.is_none()
        && !documents::is_folder(path)
    {
        let file = File::read(path, &reader)?;
        if args.name.is_some() || file.experiments().count() < 2 {
            let one =
                documents::experiment(file.documents.clone(), &documents::name(path), args.name.as_deref())?;
            return Ok(Selection::One(Box::new(file.request(one, args.file.as_deref())?)));
        }
        files.add(&file, args)?;
        return Ok(Selection::Suite(files));
    }
    let expanded = folders::expand(&args.paths);
    files.problems.extend(expanded.problems.into_iter().map(|Usage(text)| text));
    for path in &expanded.files {
        if let Err(error) = File::read(path, &reader).and_then(|file| files.add(&file, args)) {
            files.problems.push(format!("{error:#}"));
        }
    }
    files.keep_wanted(args);
    Ok(Selection::Suite(files))
}

/// Reads the one experiment of a command that runs it many times.
pub fn one(args: &ExperimentArgs, reader: &Reader) -> Result<Request> {
    let file = File::read(&args.path, reader)?;
    let experiment =
        documents::experiment(file.documents.clone(), &documents::name(&args.path), args.name.as_deref())?;
    file.request(experiment, args.file.as_deref())
}

/// Wraps an experiment that was generated or modified, and so has no file. `file` is the name of its source
/// in messages.
pub fn generated(experiment: Experiment, file: &str) -> Result<RequestedExperiment> {
    Ok(RequestedExperiment { document: document_of(&experiment)?, experiment, file: file.to_owned() })
}

impl Files {
    fn add(&mut self, file: &File<'_>, args: &RunArgs) -> Result<()> {
        for experiment in file.experiments() {
            self.requests.push(file.request(experiment.clone(), args.file.as_deref())?);
        }
        let is_shared = file.experiments().next().is_none();
        let named =
            |testnet: &Testnet| Named { path: file.path.to_owned(), testnet: testnet.clone(), is_shared };
        self.testnets.extend(file.testnets().map(named));
        Ok(())
    }

    /// Keeps only the experiments that `--name` selects. Records a problem if none is left, unless an invalid
    /// file may be the reason.
    fn keep_wanted(&mut self, args: &RunArgs) {
        let names: Vec<String> = self.requests.iter().map(|one| one.asked.experiment.name.clone()).collect();
        self.requests.retain(|one| args.name.as_ref().is_none_or(|name| *name == one.asked.experiment.name));
        if self.requests.is_empty() && self.problems.is_empty() {
            let paths: Vec<String> = args.paths.iter().map(|path| documents::name(path)).collect();
            let which = args.name.as_ref().map(|name| format!(" `{name}`"));
            let hint = args.name.as_ref().map(|name| netsplit_spec::typo_hint(name, &names));
            self.problems.push(format!(
                "there is no experiment{} in {}{}",
                which.unwrap_or_default(),
                paths.join(", "),
                hint.unwrap_or_default()
            ));
        }
    }
}

impl<'a> File<'a> {
    fn read(path: &'a Path, reader: &Reader) -> Result<Self> {
        let text = documents::text(path)?;
        let documents = documents::parse_at(&text, path, reader)?;
        Ok(Self { path, text, reader: reader.clone(), documents })
    }

    fn experiments(&self) -> impl Iterator<Item = &Experiment> {
        self.documents.iter().filter_map(|document| match document {
            Document::Experiment(experiment) => Some(experiment),
            Document::Testnet(_) | Document::Chain(_) => None,
        })
    }

    fn testnets(&self) -> impl Iterator<Item = &Testnet> {
        self.documents.iter().filter_map(|document| match document {
            Document::Testnet(testnet) => Some(testnet),
            Document::Experiment(_) | Document::Chain(_) => None,
        })
    }

    fn request(&self, experiment: Experiment, testnet_file: Option<&Path>) -> Result<Request> {
        // The supervisor parses this text and does not know about overrides, so they must already be applied.
        // It cannot restore masked secrets either.
        let is_complete = self.reader.set.is_empty() && !netsplit_spec::secrets::may_have_masks(&self.text);
        let document = if is_complete { self.text.clone() } else { document_of(&experiment)? };
        Ok(Request {
            own: self.testnets().find(|testnet| testnet.name == experiment.testnet).cloned(),
            asked: RequestedExperiment { experiment, document, file: documents::name(self.path) },
            path: self.path.to_owned(),
            testnet_file: testnet_file.map(Path::to_owned),
            reader: self.reader.clone(),
        })
    }
}

fn document_of(experiment: &Experiment) -> Result<String> {
    let spec = netsplit_spec::spec_of(experiment).context("cannot write the experiment as JSON")?;
    let metadata = json!({ "name": experiment.name });
    Ok(json!({ "apiVersion": API_VERSION, "kind": "Experiment", "metadata": metadata, "spec": spec })
        .to_string())
}

impl Request {
    /// Returns the name of the experiment's testnet.
    pub fn testnet(&self) -> &str {
        &self.asked.experiment.testnet
    }

    /// Returns the testnet from the file passed with `-f`, or otherwise from the experiment's own file.
    pub fn given(&self) -> Result<Option<Described>> {
        let Some(path) = &self.testnet_file else {
            return Ok(self.own.clone().map(|testnet| Described { file: self.asked.file.clone(), testnet }));
        };
        let file = documents::name(path);
        let testnet = documents::testnet(documents::read(path, &self.reader)?, &file, Some(self.testnet()))?;
        Ok(Some(Described { file, testnet }))
    }

    /// Finds the experiment's testnet. Prefers the [given](Self::given) testnet, then one in a sibling file
    /// of the experiment, and then one of the `named` testnets. Adds the `interpose` that the faults need.
    pub fn locate(&self, named: &[Named]) -> Result<Located> {
        let name = self.testnet();
        if let Some(Described { file, testnet }) = self.given()? {
            let is_own = self.testnet_file.is_none();
            let unused =
                is_own.then(|| documents::conflicting_sibling(&self.path, &testnet, &self.reader)).flatten();
            let note = unused.map(|other| {
                format!(
                    "note: {file} has its own testnet `{name}`; `-f {}` selects the other one",
                    other.display()
                )
            });
            return Ok(Located { testnet: testnet.started_for(&self.asked.experiment), note });
        }
        let Some(Described { file, testnet }) = self.in_other_file(named)? else {
            return Err(Usage(format!(
                "{} needs testnet `{name}`, which is not up and is neither in this file nor in a YAML file beside \
                 it: name its file with -f",
                self.asked.file
            ))
            .into());
        };
        let testnet = testnet.started_for(&self.asked.experiment);
        Ok(Located { testnet, note: Some(format!("testnet {name} from {file}")) })
    }

    /// Looks for the experiment's testnet in the sibling files of the experiment, and then among the `named` ones.
    pub fn in_other_file(&self, named: &[Named]) -> Result<Option<Described>> {
        let name = self.testnet();
        let named: Vec<&Named> = named.iter().filter(|one| one.testnet.name == name).collect();
        let first_named = || named.first().map(|one| (one.path.clone(), one.testnet.clone()));
        let beside = documents::beside(&self.path, name, &self.reader)?;
        // Different directories of a suite may each define their own testnet with the same name.
        let is_settled = beside.as_ref().is_some_and(|(_, it)| named.iter().any(|one| one.testnet == *it));
        let may_be_meant = |one: &&&Named| !is_settled && (one.is_shared || beside.is_none());
        let rivals: Vec<&&Named> = named.iter().filter(may_be_meant).collect();
        let file = &self.asked.file;
        let Some((path, testnet)) = beside.or_else(first_named) else { return Ok(None) };
        if let Some(other) = rivals.iter().find(|one| one.testnet != testnet) {
            return Err(Usage(format!(
                "{file} needs testnet `{name}`, which differs between {} and {}: name its file with -f",
                path.display(),
                other.path.display()
            ))
            .into());
        }
        Ok(Some(Described { file: path.display().to_string(), testnet }))
    }

    /// Returns the testnet to start when this experiment is run outside a suite.
    pub fn find_testnet(&self) -> Result<Testnet> {
        let Located { testnet, note } = self.locate(&[])?;
        if let Some(note) = note {
            eprintln!("{note}");
        }
        self.ensure_overrides_used(Some(&testnet))?;
        Ok(testnet)
    }

    /// Checks that every override has an effect when this experiment is run outside a suite. `None` means
    /// that a running testnet is used unchanged.
    pub fn ensure_overrides_used(&self, testnet: Option<&Testnet>) -> Result<(), Usage> {
        if testnet.is_none() {
            overrides::ensure_none_for(&self.reader.set, self.testnet())?;
        }
        let mut origins = testnet.map_or_default(overrides::origins);
        origins.push(&self.asked.experiment.origin);
        overrides::ensure_used(&self.reader.set, &origins)
    }

    /// Validates the experiment against this testnet. The error lists each problem with its line.
    pub fn validate(&self, testnet: &Testnet) -> Result<netsplit_spec::ValidExperiment, Usage> {
        netsplit_spec::validate(&self.asked.experiment, testnet)
            .map_err(|problems| Usage(problems.to_string()))
    }
}
