//! `netsplit validate`: reports all errors in files, without using or starting a testnet.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    rc::Rc,
};

use anyhow::Result;
use netsplit_cli_base::rules::Rules;
use netsplit_spec::{Document, Experiment, Origin, Problem, Testnet};
use serde::Serialize;
use serde_json::json;

use crate::{
    checks,
    cli::ValidateArgs,
    documents::{self, Reader, of_file},
    folders, overrides,
    problem::Usage,
};

/// The result for one file. The field names are the keys of `--json`, so do not rename them.
#[derive(Serialize)]
struct Checked {
    file: String,
    /// The file's documents, such as `Testnet/quickstart`. The list is empty if the file cannot be read.
    documents: Vec<String>,
    problems: Vec<Problem>,
}

pub fn run(rules: Rc<dyn Rules>, args: &ValidateArgs) -> Result<()> {
    let reader = Reader { rules, set: args.set.overrides() };
    let folders::Expanded { files, problems } = folders::expand(&args.files);
    if !problems.is_empty() {
        let problems: Vec<String> = problems.into_iter().map(|Usage(text)| text).collect();
        return Err(Usage(problems.join("\n")).into());
    }
    let read: Vec<_> = files.iter().map(|path| read(path, &reader)).collect();
    let given: Vec<&Document> = read.iter().flatten().flatten().collect();
    let checked: Vec<Checked> =
        files.iter().zip(&read).map(|(path, read)| check(path, read, &given, &reader)).collect();
    let wrong = checked.iter().filter(|file| !file.problems.is_empty()).count();
    if wrong == 0 && !reader.set.is_empty() {
        overrides::ensure_used(&reader.set, &origins(&files, &read, &reader).iter().collect::<Vec<_>>())?;
    }
    if args.json {
        println!("{:#}", json!({ "valid": wrong == 0, "files": checked }));
    } else {
        for Checked { file, documents, problems } in &checked {
            if problems.is_empty() {
                println!("{file} is valid: {}", documents.join(", "));
            }
            for problem in problems {
                eprintln!("{problem}");
            }
        }
    }
    match checked.as_slice() {
        _ if wrong == 0 => Ok(()),
        [only] => Err(Usage(format!("{} is not valid", only.file)).into()),
        all => Err(Usage(format!("not valid: {wrong} of {} files", all.len())).into()),
    }
}

type Read = Result<Vec<Document>, Vec<Problem>>;

/// Returns the origin of each document, including those loaded from sibling files.
fn origins(files: &[PathBuf], read: &[Read], reader: &Reader) -> Vec<Origin> {
    let of_testnet = |testnet: &Testnet| overrides::origins(testnet).into_iter().cloned().collect::<Vec<_>>();
    let mut origins = Vec::new();
    for (path, own) in files.iter().zip(read) {
        for document in own.iter().flatten() {
            match document {
                Document::Testnet(testnet) => origins.extend(of_testnet(testnet)),
                Document::Chain(chain) => origins.push(chain.origin.clone()),
                Document::Experiment(experiment) => {
                    origins.push(experiment.origin.clone());
                    if let Ok(Some((_, testnet))) = documents::beside(path, &experiment.testnet, reader) {
                        origins.extend(of_testnet(&testnet));
                    }
                }
            }
        }
    }
    origins
}

fn read(path: &Path, reader: &Reader) -> Read {
    let text = documents::text(path).map_err(|error| vec![of_file(path, format!("{error:#}"))])?;
    documents::check_at(&text, path, reader)
}

fn check(path: &Path, read: &Read, given: &[&Document], reader: &Reader) -> Checked {
    let rules = &*reader.rules;
    let mut checked = Checked { file: documents::name(path), documents: Vec::new(), problems: Vec::new() };
    let own = match read {
        Ok(own) => own,
        Err(problems) => return Checked { problems: problems.clone(), ..checked },
    };
    for document in own {
        match document {
            Document::Testnet(testnet) => {
                let name = format!("Testnet/{}", testnet.name);
                let refusal = chain_error(testnet).or_else(|| rules.refusal(testnet));
                // Images cannot be read from a chain that has errors.
                let placement =
                    if refusal.is_none() { placement_problems(rules, path, testnet) } else { Vec::new() };
                // The problem names its document, and so do some of the errors.
                let refusal = refusal.map(|why| why.trim_start_matches(&format!("{name}: ")).to_owned());
                checked
                    .problems
                    .extend(refusal.map(|why| Problem { document: name.clone(), ..of_file(path, why) }));
                checked.problems.extend(checks::load_script_problem(rules, testnet));
                checked.problems.extend(placement);
                checked.documents.push(name);
            }
            Document::Chain(chain) => {
                checked.documents.push(format!("Chain/{}", chain.name));
                // Use a default testnet only if no given testnet uses the Chain, because its templates may
                // depend on the nodes of its own testnet.
                let uses_chain =
                    |one: &&Document| matches!(one, Document::Testnet(it) if it.chain.as_str() == chain.name);
                if !given.iter().any(uses_chain) {
                    let trial = crate::chains::trial(chain);
                    let mistake =
                        trial.map_or_else(|error| Some(format!("{error:#}")), |it| chain_error(&it));
                    checked.problems.extend(mistake.map(|why| of_file(path, why)));
                }
            }
            Document::Experiment(experiment) => {
                checked.documents.push(format!("Experiment/{}", experiment.name));
                // If the testnet is in the same file, parsing has already validated the experiment against
                // it, within the limits for one file.
                let own_testnet = own.iter().find_map(|one| match one {
                    Document::Testnet(it) if it.name == experiment.testnet => Some(it),
                    _ => None,
                });
                checked.problems.extend(match own_testnet {
                    Some(testnet) => experiment_problems(rules, experiment, testnet),
                    None => against_its_testnet(path, experiment, given.iter().copied(), reader),
                });
            }
        }
    }
    // A testnet's problem is found again with each of its experiments.
    let mut seen = BTreeSet::new();
    checked.problems.retain(|problem| seen.insert(problem.to_string()));
    checked
}

/// Returns why `--images`, its images or an `overlay` rule a testnet out. Its other programs are checked with its
/// experiments.
fn placement_problems(rules: &dyn Rules, path: &Path, testnet: &Testnet) -> Vec<Problem> {
    let has_overlay = testnet.nodes.iter().any(|group| !group.software.overlay.is_empty());
    match rules.resolve(testnet.clone(), None) {
        Err(Usage(why)) => vec![of_file(path, why)],
        Ok(testnet) if !testnet.in_images && !has_overlay => Vec::new(),
        Ok(testnet) => {
            let unfit = netsplit_spec::fits(rules.runtime(&testnet), &testnet, None).err();
            unfit.iter().flat_map(netsplit_spec::Problems::iter).cloned().collect()
        }
    }
}

fn experiment_problems(rules: &dyn Rules, experiment: &Experiment, testnet: &Testnet) -> Vec<Problem> {
    // A refusal is reported with the testnet.
    let decided = rules.resolve(testnet.clone(), None);
    checks::problems(rules, experiment, decided.as_ref().unwrap_or(testnet))
}

/// Returns the first error in a template or an expression of the testnet's chain.
fn chain_error(testnet: &Testnet) -> Option<String> {
    crate::chains::validate(testnet).err().map(|mistake| mistake.to_string())
}

/// Validates an experiment against its testnet. Uses the testnet that `run` would find in a sibling file, or
/// otherwise the first testnet with that name among the `known` documents.
fn against_its_testnet<'a>(
    path: &Path,
    experiment: &Experiment,
    mut known: impl Iterator<Item = &'a Document>,
    reader: &Reader,
) -> Vec<Problem> {
    let name = &experiment.testnet;
    let problems =
        |testnet: &Testnet| match netsplit_spec::validate(experiment, &testnet.started_for(experiment)) {
            Ok(_) => experiment_problems(&*reader.rules, experiment, testnet),
            Err(problems) => problems.iter().cloned().collect(),
        };
    let is_it =
        |document: &&Document| matches!(document, Document::Testnet(testnet) if testnet.name == *name);
    let why = match documents::beside(path, name, reader) {
        Ok(Some((_, testnet))) => return problems(&testnet),
        Ok(None) => match known.find(is_it) {
            Some(Document::Testnet(testnet)) => return problems(testnet),
            _ => "no file in the same directory defines it: pass its file too".to_owned(),
        },
        Err(error) => format!("{error:#}"),
    };
    vec![of_file(path, format!("Experiment/{} needs testnet `{name}`, but {why}", experiment.name))]
}
