//! The metadata that makes a report self-contained: when the run started, which version and spec it used, and
//! how to repeat it.

use std::{fmt::Write as _, fs, path::PathBuf};

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use netsplit_host::shell::quoted;
use netsplit_spec::{
    API_VERSION, Experiment, Matrix, MatrixRow, Origin, Override, Testnet, secrets::Secrets,
};
use serde::Serialize;
use serde_json::json;

/// The subfolder of a report that contains the spec. The spec has its own folder so that the search for
/// another experiment's testnet does not find it.
pub const FOLDER: &str = "repeat";
pub const SPEC: &str = "spec.yaml";
pub const TABLE: &str = "links.csv";
const ELSEWHERE: &str = "# Its programs are not in this folder.";
/// A longer matrix is written to its own file, because a spec has no room for the 10,000 rows that a table
/// may have.
const MOST_ROWS: usize = 200;

/// The value of `about` in `report.json`. The JSON keys are stable: add new ones, but never rename one.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct About {
    /// What `netsplit --version` prints.
    pub version: String,
    /// The start of the run in RFC 3339 format, in UTC. It is absent if the run never began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// The testnet's seed. It is a string, because many JSON parsers lose digits of a 64-bit number. It is
    /// absent if the run ended before its testnet was known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<String>,
    /// The command line of this run, without the values of secrets.
    pub command: String,
    /// The command that repeats the run when it is run in the report's folder.
    pub repeat: String,
    /// The testnet and the experiment as they were read, in YAML, with masks in place of secrets.
    pub spec: String,
    /// The CSV table of links to which `spec` refers, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
}

impl About {
    /// Describes a run. `program` is the start of a command line that targets the place where the run
    /// happened.
    pub fn of(
        program: &str,
        started_ms: u64,
        experiment: &Experiment,
        testnet: Option<&Testnet>,
    ) -> Result<Self> {
        let mut testnet = testnet.cloned();
        let table = testnet.as_mut().and_then(take_long_matrix);
        let mut spec = String::new();
        // Otherwise the repeated run would use the host's programs wherever that variable is `never`.
        let images =
            if testnet.as_ref().is_some_and(|it| it.in_images) { "NETSPLIT_IMAGES=always " } else { "" };
        let program = format!("{images}{program}");
        let mut repeat = format!("{program} run {FOLDER}/{SPEC}");
        // Relative paths in a spec that is read from standard input start at the working directory.
        if let Some(folder) = programs_folder(experiment, testnet.as_ref()) {
            repeat =
                format!("(cd {} && {program} run -) < {FOLDER}/{SPEC}", quoted(&folder.to_string_lossy()));
            // A line break in the folder's name would end the comment.
            spec =
                format!("{ELSEWHERE} In the report's:\n#   {}\n", repeat.replace(char::is_control, "\n#   "));
        }
        spec += &yaml_of(testnet.as_ref(), std::slice::from_ref(experiment))?;
        let command = command_line(testnet.as_ref(), std::slice::from_ref(experiment));
        Ok(Self {
            version: format!("netsplit {}", netsplit_version::TEXT),
            started_at: (started_ms > 0).then(|| instant(started_ms)),
            seed: testnet.map(|testnet| testnet.seed().to_string()),
            command,
            repeat,
            spec,
            table,
        })
    }
}

/// Returns the command line of this process, without the values of secrets.
pub(crate) fn command_line(testnet: Option<&Testnet>, experiments: &[Experiment]) -> String {
    let arguments = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    Masker::of(testnet, experiments).command(arguments)
}

/// Adapts a spec for a file with a different name. If the spec begins with a comment on how to run it, the
/// comment is updated.
pub fn renamed(spec: &str, name: &str) -> String {
    let Some((_, rest)) = spec.strip_prefix(ELSEWHERE).and_then(|rest| rest.split_once('\n')) else {
        return spec.to_owned();
    };
    format!("{ELSEWHERE} Here:\n{}", rest.replacen(&format!("< {FOLDER}/{SPEC}"), &format!("< {name}"), 1))
}

/// Returns a YAML file with these experiments, their testnet and its Chains. Each secret is replaced by a mask, which
/// refers to the original if that is in a file.
pub fn yaml_of(testnet: Option<&Testnet>, experiments: &[Experiment]) -> Result<String> {
    let masker = Masker::of(testnet, experiments);
    let chains = testnet.into_iter().flat_map(Testnet::chain_copies);
    let chains = chains.map(|chain| masker.document("Chain", &chain.name, chain));
    let testnet = testnet.map(|testnet| masker.document("Testnet", &testnet.name, testnet));
    let experiments =
        experiments.iter().map(|experiment| masker.document("Experiment", &experiment.name, experiment));
    let documents: Vec<String> = chains.chain(testnet).chain(experiments).collect::<Result<_>>()?;
    Ok(documents.join("---\n"))
}

/// Returns the folder at which the relative paths of programs and scripts start, if there are any such paths.
fn programs_folder<'a>(experiment: &'a Experiment, testnet: Option<&'a Testnet>) -> Option<&'a PathBuf> {
    let of_testnet = testnet.and_then(|testnet| testnet.folder.as_ref());
    of_testnet
        .or(experiment.folder.as_ref())
        .or_else(|| testnet?.chain_copies().find_map(|chain| chain.folder.as_ref()))
}

fn timestamp(unix_ms: u64) -> Timestamp {
    Timestamp::from_millisecond(unix_ms as i64).unwrap_or(Timestamp::MAX)
}

/// Formats a time like `2027-01-15T08:00:00.250Z`, as the nodes' logs do.
pub fn instant(unix_ms: u64) -> String {
    format!("{:.3}", timestamp(unix_ms))
}

/// Formats a time of day in UTC, like `08:00:00.250`.
pub fn time_of_day(unix_ms: u64) -> String {
    timestamp(unix_ms).strftime("%H:%M:%S%.3f").to_string()
}

/// Writes the inputs of a run without their secrets.
struct Masker<'a> {
    secrets: Secrets,
    origins: Vec<&'a Origin>,
}

impl<'a> Masker<'a> {
    fn of(testnet: Option<&'a Testnet>, experiments: &'a [Experiment]) -> Self {
        let of_chains = testnet.into_iter().flat_map(Testnet::chain_copies).map(|chain| &chain.origin);
        let of_experiments = experiments.iter().map(|experiment| &experiment.origin);
        Self {
            secrets: testnet.map_or_default(Secrets::of),
            origins: of_chains.chain(testnet.map(|testnet| &testnet.origin)).chain(of_experiments).collect(),
        }
    }

    fn document(&self, kind: &str, name: &str, fields: &impl Serialize) -> Result<String> {
        let mut spec = netsplit_spec::spec_of(fields).context("cannot write the spec")?;
        // Standard input and pipes cannot be read again.
        let locate = |file: &str| fs::canonicalize(file).ok().filter(|path| path.is_file());
        self.secrets.mask_with_references(&mut spec, &self.origins, &locate);
        let document =
            json!({ "apiVersion": API_VERSION, "kind": kind, "metadata": { "name": name }, "spec": spec });
        serde_saphyr::to_string(&document).context("cannot write the spec as YAML")
    }

    fn command(&self, arguments: impl Iterator<Item = String>) -> String {
        let shown = |word: String| {
            let option = if word.starts_with("--set=") { "--set=" } else { "" };
            let one = word[option.len()..].parse::<Override>();
            quoted(&one.map_or(word, |one| format!("{option}{}", self.secrets.shown(&one, &self.origins))))
        };
        ["netsplit".to_owned()].into_iter().chain(arguments.map(shown)).collect::<Vec<_>>().join(" ")
    }
}

/// Replaces a long link matrix with a reference to the file [`TABLE`], and returns the content of that file.
fn take_long_matrix(testnet: &mut Testnet) -> Option<String> {
    let matrix = testnet.links.as_mut()?.matrix.as_mut()?;
    let table = match matrix {
        Matrix::Rows(rows) if rows.len() > MOST_ROWS => csv(rows),
        _ => return None,
    };
    *matrix = Matrix::File(TABLE.to_owned());
    Some(table)
}

/// Formats the rows as CSV. Neither region names nor values need quotes.
fn csv(rows: &[MatrixRow]) -> String {
    let mut columns: Vec<&str> =
        rows.iter().flat_map(|row| row.links.fields()).map(|(name, _)| name).collect();
    columns.sort_unstable();
    columns.dedup();
    let mut text = format!("from,to,{}\n", columns.join(","));
    for row in rows {
        let value =
            |column: &&str| row.links.fields().find(|(name, _)| name == column).map(|(_, value)| value);
        let values: Vec<String> = columns.iter().map(|column| value(column).unwrap_or_default()).collect();
        writeln!(text, "{},{},{}", row.from, row.to, values.join(",")).expect("writing to a String succeeds");
    }
    text
}

#[cfg(test)]
pub mod tests {
    use std::path::Path;

    use netsplit_outcome::sample;
    use netsplit_spec::Document;

    use super::*;

    /// Returns the metadata for the sample outcomes.
    pub fn about() -> About {
        let text = "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {name: quickstart}\n\
                    spec: {seed: 18446744073709551615, consensus: {bft: {blockTime: 1s}}, \
                    nodes: [{name: a, role: validator}]}\n---\n\
                    apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: split-brain}\n\
                    spec: {testnet: quickstart, expect: [{agreement: {}}]}\n";
        let documents = netsplit_spec::parse(text, "e.yaml").unwrap();
        let [Document::Testnet(testnet), Document::Experiment(experiment)] = &documents[..] else { panic!() };
        About::of("netsplit", sample::passed().started_ms, experiment, Some(testnet)).unwrap()
    }

    fn read(file: &Path) -> Vec<Document> {
        let text = fs::read_to_string(file).unwrap();
        let named = |name: String| {
            let path = file.with_file_name(&name);
            let text = Ok(fs::read_to_string(&path).unwrap());
            (name, netsplit_spec::NamedFile { path: path.display().to_string(), text })
        };
        let files = netsplit_spec::named_files(&text).into_iter().map(named).collect();
        netsplit_spec::parse_with(&text, &file.display().to_string(), &files, &[]).unwrap()
    }

    /// Writes a report for each experiment in the file, and checks that its spec parses to the same
    /// documents.
    fn assert_repeats(file: &Path) {
        let all = read(file);
        for document in &all {
            let Document::Experiment(experiment) = document else { continue };
            let testnet = all.iter().find_map(|one| match one {
                Document::Testnet(it) if it.name == experiment.testnet => Some(it.clone()),
                _ => None,
            });
            let about = About::of("netsplit", 1, experiment, testnet.as_ref()).unwrap();
            let dir = tempfile::tempdir().unwrap();
            crate::write(dir.path(), &sample::passed(), &about, &[]).unwrap();
            let mut repeated = read(&dir.path().join(about.repeat.rsplit(' ').next().unwrap()));
            repeated.retain(|document| !matches!(document, Document::Chain(_)));
            // The report has a bundled Chain as a file, which does not say that it was bundled.
            if let (Document::Testnet(read), Some(ran)) = (&mut repeated[0], &testnet) {
                *read = read.clone().inheriting(ran);
            }
            let expected: Vec<_> =
                testnet.map(Document::Testnet).into_iter().chain([document.clone()]).collect();
            assert_eq!(repeated, expected, "{}", file.display());
        }
    }

    #[test]
    fn the_spec_of_a_report_is_read_as_the_one_that_ran() {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let examples = fs::read_dir(here.join("../../examples")).unwrap().map(|entry| entry.unwrap().path());
        let examples = examples.filter(|file| file.extension().is_some_and(|extension| extension == "yaml"));
        examples
            .chain([here.join("../cli/tests/output/every-fault.yaml")])
            .for_each(|file| assert_repeats(&file));
    }

    #[test]
    fn no_file_of_a_report_has_a_secret_and_its_spec_refers_to_the_originals() {
        let dir = tempfile::tempdir().unwrap();
        let head = "apiVersion: netsplit.dev/v1alpha1\nmetadata: {name: t}\nkind:";
        let text = format!(
            "{head} Chain\nspec: {{command: node, height: get('/'), block: {{id: height}}, auth: 'me:HIDDEN', \
             files: {{key.pem: {{from: key.pem, secret: true}}}}}}\n---\n\
             {head} Testnet\nspec: {{blockTime: 1s, chain: {{name: t}}, \
             nodes: [{{name: v, env: {{API_TOKEN: HIDDEN}}}}]}}\n---\n\
             {head} Experiment\nspec: {{testnet: t, expect: [agreement], \
             faults: [{{at: 1s, upgrade: [v], to: {{env: {{API_TOKEN: HIDDEN2}}}}}}]}}"
        );
        let file =
            dir.path().join("a folder with a long name, whose path does not fit into one line of YAML");
        fs::create_dir(&file).unwrap();
        let file = file.join("t.yaml");
        fs::write(file.with_file_name("key.pem"), "HIDDEN\nKEY\n").unwrap();
        fs::write(&file, text).unwrap();
        assert_repeats(&file);

        let [_, Document::Testnet(testnet), Document::Experiment(experiment)] = &read(&file)[..] else {
            panic!()
        };
        let about = About::of("netsplit", 1, experiment, Some(testnet)).unwrap();
        let report = dir.path().join("report");
        crate::prepare(&report, &[]).unwrap();
        crate::write(&report, &sample::failed(), &about, &[]).unwrap();
        for name in ["report.html", "report.json", "junit.xml", "repeat/spec.yaml"] {
            assert!(!fs::read_to_string(report.join(name)).unwrap().contains("HIDDEN"), "{name}");
        }
        let words = ["run", "--set", "spec.auth=a:b", "--set=spec.env.A_KEY=c", "--set", "spec.seed=1"];
        let command = Masker::of(Some(testnet), &[]).command(words.map(str::to_owned).into_iter());
        assert_eq!(
            command.replace('\'', ""),
            "netsplit run --set spec.auth=<secret> --set=spec.env.A_KEY=<secret> --set spec.seed=1"
        );
    }

    #[test]
    fn a_table_and_the_fields_of_pods_go_with_the_report() {
        for count in [3, 20] {
            let dir = tempfile::tempdir().unwrap();
            let regions: Vec<String> = (0..count).map(|n| format!("r{n}")).collect();
            let rows =
                regions.iter().flat_map(|a| regions.iter().map(move |b| format!("{a},{b},1.5ms,2%\n")));
            fs::write(
                dir.path().join("own.csv"),
                "from,to,latency,loss\n".to_owned() + &rows.collect::<String>(),
            )
            .unwrap();
            let text = format!(
                "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: 'no'}}\n\
                 spec: {{consensus: {{bft: {{blockTime: 1s}}}}, links: {{matrix: own.csv}}, \
                 labels: {{a: 'on', b: '1'}}, annotations: {{c: \"two\\n lines\"}}, \
                 nodes: [{{name: a, role: validator, count: 20, regions: [{}]}}]}}\n---\n\
                 apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: '1'}}\n\
                 spec: {{testnet: 'no', expect: [{{agreement: {{}}}}]}}\n",
                regions.join(", ")
            );
            fs::write(dir.path().join("own.yaml"), text).unwrap();
            assert_repeats(&dir.path().join("own.yaml"));
        }
    }
}
