//! Reads files, and finds the testnet or the experiment that a command refers to.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    fs::File,
    io::{IsTerminal as _, Read},
    path::{Path, PathBuf},
    rc::Rc,
    sync::{Arc, OnceLock},
};

use anyhow::{Context as _, Result};
use netsplit_cli_base::rules::{ChainLookup, Rules};
use netsplit_spec::{
    Declaration, Document, Experiment, Files, MAX_NAMED_BYTES, NamedFile, Overrides, Problem, Problems,
    Testnet, text::decode,
};

use crate::problem::Usage;

/// The maximum size of one file.
const MAX_BYTES: usize = 1 << 20;

/// The path that stands for standard input.
const STANDARD_INPUT: &str = "-";

/// What decides how a command reads its files.
#[derive(Clone)]
pub struct Reader {
    /// The target's rules, which find a Chain that is in no file.
    pub rules: Rc<dyn Rules>,
    pub set: Overrides,
}

/// Returns a problem of a whole file.
pub fn of_file(path: &Path, message: String) -> Problem {
    Problem {
        file: name(path),
        line: None,
        column: None,
        document: String::new(),
        path: String::new(),
        message,
    }
}

/// Returns the name of a file for use in messages.
pub fn name(path: &Path) -> String {
    if path.as_os_str() == STANDARD_INPUT { "standard input".to_owned() } else { path.display().to_string() }
}

/// Returns whether the path is a directory. `-` always means standard input, even if a directory has that
/// name.
pub fn is_folder(path: &Path) -> bool {
    path.as_os_str() != STANDARD_INPUT && path.is_dir()
}

/// Reads and parses all documents of a file.
pub fn read(path: &Path, reader: &Reader) -> Result<Vec<Document>> {
    parse_at(&text(path)?, path, reader)
}

/// Reads the text of a file in any supported encoding. `-` means standard input.
pub fn text(path: &Path) -> Result<String> {
    if path.as_os_str() == STANDARD_INPUT {
        return standard_input();
    }
    let text = File::open(path).map_err(|error| {
        let is_missing = error.kind() == std::io::ErrorKind::NotFound;
        if is_missing { format!("{error} ({})", crate::examples::advice(path)) } else { error.to_string() }
    });
    let text = text.and_then(read_text);
    text.map_err(|why| Usage(format!("cannot read {}: {why}", path.display())).into())
}

/// Returns the text of standard input. It can be read only once, so the text is cached for every `-` on the
/// command line.
fn standard_input() -> Result<String> {
    static TEXT: OnceLock<String> = OnceLock::new();
    if let Some(text) = TEXT.get() {
        return Ok(text.clone());
    }
    let input = std::io::stdin();
    if input.is_terminal() {
        eprintln!("reading standard input: paste the file, then press Ctrl-D on a line of its own");
    }
    let text = read_text(input).map_err(|why| Usage(format!("cannot read standard input: {why}")))?;
    if text.trim().is_empty() {
        let message = "standard input is empty: `-` reads a file from it, as in `cat FILE | netsplit run -`";
        return Err(Usage(message.to_owned()).into());
    }
    Ok(TEXT.get_or_init(|| text).clone())
}

/// Parses all documents in a file's text, and loads the files that they refer to. The error lists all
/// problems.
pub fn parse_at(text: &str, path: &Path, reader: &Reader) -> Result<Vec<Document>> {
    check_at(text, path, reader).map_err(|problems| {
        Usage(problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("\n")).into()
    })
}

/// Does the same as [`parse_at`], but returns the problems individually.
pub fn check_at(text: &str, path: &Path, reader: &Reader) -> Result<Vec<Document>, Vec<Problem>> {
    let mut documents = parse_with_chains(text, path, reader)?;
    let declarations = documents.iter_mut().flat_map(|document| match document {
        Document::Chain(declaration) => vec![declaration],
        Document::Testnet(testnet) => {
            testnet.declaration.iter_mut().chain(&mut testnet.group_declarations).collect()
        }
        Document::Experiment(_) => Vec::new(),
    });
    for declaration in declarations.filter(|declaration| declaration.runs_a_path()) {
        Arc::make_mut(declaration).folder = std::path::absolute(folder(path)).ok();
    }
    for document in &mut documents {
        match document {
            Document::Testnet(it) if it.runs_a_path() => it.folder = std::path::absolute(folder(path)).ok(),
            Document::Experiment(it) if it.runs_a_path() => {
                it.folder = std::path::absolute(folder(path)).ok();
            }
            _ => {}
        }
    }
    Ok(documents)
}

/// Parses a text with the Chains that it refers to. They come from sibling files, or else from the cluster,
/// whose Chains take precedence over the bundled ones as they do for the operator.
fn parse_with_chains(
    text: &str,
    path: &Path,
    Reader { rules, set }: &Reader,
) -> Result<Vec<Document>, Vec<Problem>> {
    let list = |problems: Problems| problems.iter().cloned().collect::<Vec<_>>();
    let mut missing = set.named_chains(text);
    let mut chains = chains_beside(&missing, path, set).map_err(list)?;
    let mut unavailable = Vec::new();
    missing.retain(|wanted| chains.iter().all(|chain| chain.name != *wanted));
    for wanted in missing {
        match rules.stored_chain(&wanted) {
            Some(ChainLookup::Found(chain)) => chains.push(chain),
            Some(ChainLookup::Invalid(why)) => return Err(vec![of_file(path, why)]),
            Some(ChainLookup::Unavailable(why)) => unavailable.push((format!("chain `{wanted}`"), why)),
            None => {}
        }
    }
    set.parse(text, &name(path), &named_files(text, path, set), &chains).map_err(|problems| {
        let mut problems = list(problems);
        for problem in problems.iter_mut().filter(|problem| problem.path.ends_with(".chain.name")) {
            if let Some((_, why)) = unavailable.iter().find(|(chain, _)| problem.message.contains(chain)) {
                problem.message = format!("{}; {why}", problem.message);
            }
        }
        problems
    })
}

/// Loads from sibling files the Chains that a file refers to but does not define. They take precedence over
/// the bundled chains. If the file that defines such a Chain has errors, they are reported, because skipping
/// the file would run a different chain.
fn chains_beside(
    named: &BTreeSet<String>,
    file: &Path,
    set: &Overrides,
) -> Result<Vec<Arc<Declaration>>, Problems> {
    let mut found = Vec::new();
    for wanted in named {
        // If the directory cannot be listed, no Chain is found, and the parser reports the chain as unknown.
        for path in neighbours(file, wanted).unwrap_or_default() {
            let Ok(text) = text(&path) else { continue };
            if !netsplit_spec::declared_chains(&text).contains(wanted) {
                continue;
            }
            let read = set.parse(&text, &name(&path), &named_files(&text, &path, set), &[])?;
            found.extend(chains(read).filter(|chain| chain.name == *wanted));
            break;
        }
    }
    Ok(found)
}

fn chains(documents: Vec<Document>) -> impl Iterator<Item = Arc<Declaration>> {
    documents.into_iter().filter_map(|document| match document {
        Document::Chain(declaration) => Some(declaration),
        Document::Testnet(_) | Document::Experiment(_) => None,
    })
}

/// Returns the only Chain of a file.
pub fn chain(documents: Vec<Document>, file: &str) -> Result<Arc<Declaration>> {
    pick(chains(documents).map(|chain| (chain.name.clone(), chain)).collect(), "chain", file, None)
}

/// Reads the files that the documents refer to, relative to the directory of `path`.
fn named_files(text: &str, path: &Path, set: &Overrides) -> Files {
    let mut bytes = 0;
    let file = |name: String| {
        let path = folder(path).join(&name);
        let text = if name == STANDARD_INPUT {
            Err("standard input is for whole documents: save the table to a file, and write its name"
                .to_owned())
        } else if bytes > MAX_NAMED_BYTES {
            Err(too_many_bytes())
        } else {
            File::open(&path).map_err(|error| error.to_string()).and_then(read_text)
        };
        bytes += text.as_ref().map_or(0, String::len);
        let text = if bytes > MAX_NAMED_BYTES { Err(too_many_bytes()) } else { text };
        (name, NamedFile { path: path.display().to_string(), text })
    };
    set.named_files(text).into_iter().map(file).collect()
}

fn too_many_bytes() -> String {
    format!(
        "the tables that one file refers to may have at most {} MiB together: split the file",
        MAX_NAMED_BYTES >> 20
    )
}

/// Reads one byte more than is accepted, so that a file that is too large is reported as such.
fn read_text(from: impl Read) -> Result<String, String> {
    let mut bytes = Vec::new();
    from.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    decode(&bytes).map(String::from).map_err(|error| error.to_string())
}

/// Returns the directory that contains a file.
pub fn folder(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns the file's testnet with this name, or its only testnet if `name` is `None`.
pub fn testnet(documents: Vec<Document>, file: &str, name: Option<&str>) -> Result<Testnet> {
    let all = documents.into_iter().filter_map(|document| match document {
        Document::Testnet(testnet) => Some((testnet.name.clone(), testnet)),
        Document::Experiment(_) | Document::Chain(_) => None,
    });
    pick(all.collect(), "testnet", file, name)
}

/// Returns the file's experiment with this name, or its only experiment if `name` is `None`.
pub fn experiment(documents: Vec<Document>, file: &str, name: Option<&str>) -> Result<Experiment> {
    let all = documents.into_iter().filter_map(|document| match document {
        Document::Experiment(experiment) => Some((experiment.name.clone(), experiment)),
        Document::Testnet(_) | Document::Chain(_) => None,
    });
    pick(all.collect(), "experiment", file, name)
}

fn pick<T>(mut all: Vec<(String, T)>, kind: &str, file: &str, name: Option<&str>) -> Result<T> {
    let names: Vec<String> = all.iter().map(|(name, _)| name.clone()).collect();
    let place = match name {
        Some(name) => names.iter().position(|other| other == name).ok_or_else(|| {
            Usage(format!("{file} contains no {kind} `{name}`{}", netsplit_spec::typo_hint(name, &names)))
        })?,
        None if names.len() == 1 => 0,
        None if names.is_empty() => return Err(Usage(format!("{file} contains no {kind}")).into()),
        None => {
            return Err(Usage(format!(
                "{file} contains several {kind}s: choose one of {}",
                names.join(", ")
            ))
            .into());
        }
    };
    Ok(all.swap_remove(place).1)
}

/// Returns the entries of a directory, sorted by name.
pub fn entries(dir: &Path) -> Result<Vec<PathBuf>> {
    let paths = std::fs::read_dir(dir).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = paths.with_context(|| format!("cannot list {}", dir.display()))?;
    paths.sort();
    Ok(paths)
}

/// Returns whether the path has the extension of a YAML or JSON file.
pub fn has_known_extension(path: &Path) -> bool {
    let is_known =
        |extension: &OsStr| ["yaml", "yml", "json"].iter().any(|known| extension.eq_ignore_ascii_case(known));
    path.extension().is_some_and(is_known)
}

/// Returns whether the path has the extension `json`.
pub fn is_json(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("json"))
}

/// Returns the YAML and JSON files in the directory of `file`. Files whose stem is `name` come first.
fn neighbours(file: &Path, name: &str) -> Result<Vec<PathBuf>> {
    let mut paths = entries(folder(file))?;
    paths.retain(|path| has_known_extension(path) && path.is_file());
    let has_its_name = |path: &Path| path.file_stem().is_some_and(|stem| stem == name);
    paths.sort_by_key(|path| (!has_its_name(path), is_json(path)));
    Ok(paths)
}

/// Looks for a testnet in the YAML and JSON files next to `file`, starting with the files that are named
/// after it. Files that do not parse are skipped, because they may be unrelated. The exception is a file that
/// appears to define the testnet, whose errors are returned if the file is named after the testnet or if no
/// other file defines it.
pub fn beside(file: &Path, name: &str, reader: &Reader) -> Result<Option<(PathBuf, Testnet)>> {
    let set = &reader.set;
    let mut broken = None;
    for path in neighbours(file, name)? {
        let Ok(text) = text(&path) else { continue };
        match parse_at(&text, &path, reader) {
            Ok(documents) => {
                if let Ok(testnet) = testnet(documents, "", Some(name)) {
                    return Ok(Some((path, testnet)));
                }
            }
            Err(error) if text.contains("Testnet") && text.contains(name) => {
                let options = Vec::from_iter(set.options()).join(" and ");
                let changed = if set.is_empty() { String::new() } else { format!(" with {options}") };
                let error = error.context(format!("{}{changed} has errors", path.display()));
                if path.file_stem().is_some_and(|stem| stem == name) {
                    return Err(error);
                }
                broken.get_or_insert(error);
            }
            Err(_) => {}
        }
    }
    broken.map_or(Ok(None), Err)
}

/// Returns the sibling file that is named after the testnet, if its definition of the testnet differs from
/// `used`.
pub fn conflicting_sibling(file: &Path, used: &Testnet, reader: &Reader) -> Option<PathBuf> {
    let path = folder(file).join(format!("{}.yaml", used.name));
    let other = testnet(read(&path, reader).ok()?, "", Some(&used.name)).ok()?;
    (other != *used).then_some(path)
}
