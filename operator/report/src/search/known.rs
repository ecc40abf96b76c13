//! Reads and writes the file of `--known`, which lists the findings that a team has accepted.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Read as _,
    path::Path,
};

use anyhow::{Context as _, Result};
use netsplit_explore::{Search, Signature, Stage};
use netsplit_host::Usage;
use netsplit_plan::experiment::Reason;

use super::folder;

pub(crate) const FILE: &str = "known.yaml";
pub(crate) const FIRST_LINE: &str = "# The findings that `netsplit explore --known` accepts.";
/// Each failure is compared with every entry, and a search has at most 50 findings.
const MOST_BYTES: usize = 256 << 10;
/// The number of unmatched entries that are shown outside `explore.json`.
const SHOWN: usize = 5;

/// Reads the entries for a search whose report goes to the folder `report`.
pub fn read(file: &Path, report: &Path) -> Result<Vec<Signature>, Usage> {
    let refusal = |why: String| Usage(format!("cannot use --known {}: {why}", file.display()));
    let mut bytes = Vec::new();
    File::open(file)
        .and_then(|opened| opened.take(MOST_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| refusal(error.to_string()))?;
    if bytes.len() > MOST_BYTES {
        let most = MOST_BYTES >> 10;
        return Err(refusal(format!("it is larger than {most} KiB: remove entries, or merge them with `*`")));
    }
    let text = String::from_utf8(bytes).map_err(|error| refusal(format!("{error}: save it as UTF-8")))?;
    let [given, written] = [file, &report.join(folder::known_file())].map(|path| fs::canonicalize(path).ok());
    if given.is_some() && given == written {
        return Err(refusal("the search adds each new finding to this file: use a copy of it".to_owned()));
    }
    parse(&text).map_err(refusal)
}

fn parse(text: &str) -> Result<Vec<Signature>, String> {
    let entries: Option<Vec<Signature>> = serde_saphyr::from_str(text).map_err(|error| {
        format!(
            "{error}\nwrite a list of entries such as `- {{reason: NodeExited, message: \"*no space*\"}}`"
        )
    })?;
    let entries = entries.unwrap_or_default();
    for (number, entry) in (1..).zip(&entries) {
        let is_unknown =
            matches!(serde_json::from_value(entry.reason.as_str().into()), Ok(Reason::Other(_)) | Err(_));
        let unknown =
            is_unknown.then(|| format!("`{}` is no reason code: copy it from the report", entry.reason));
        if let Some(problem) = unknown.or_else(|| entry.problem()) {
            return Err(format!("entry {number}: {problem}"));
        }
    }
    Ok(entries)
}

/// Returns a file with the entries that the search was given, followed by those that would accept its other findings.
/// An entry that has a replacement is left out.
pub(super) fn render(search: &Search) -> Result<String> {
    let mut entries: Vec<&Signature> = search.known_entries().map(|(entry, _)| entry).collect();
    let replaced = replaced(search);
    entries.retain(|entry| !replaced.contains(entry));
    let seen =
        search.findings.iter().filter(|one| one.stage != Stage::Dismissed).flat_map(|one| &one.signatures);
    let new: BTreeSet<&Signature> =
        seen.filter(|own| !entries.iter().any(|entry| entry.accepts(own))).collect();
    entries.extend(new);
    let list = serde_saphyr::to_string(&entries).context("cannot write the findings as YAML")?;
    Ok(format!("{FIRST_LINE} In a text, `*` stands for anything.\n{list}"))
}

/// Returns the entries that have matched no failure.
pub(super) fn unmatched(search: &Search) -> impl Iterator<Item = &Signature> {
    let replaced = replaced(search);
    let entries = search.known_entries().filter(|(_, has_matched)| !has_matched).map(|(entry, _)| entry);
    entries.filter(move |entry| !replaced.contains(entry))
}

fn replaced(search: &Search) -> BTreeSet<&Signature> {
    search.replacements().map(|(old, _)| old).collect()
}

/// Describes the first few entries that have matched no failure, and counts the others.
pub(super) fn unmatched_summary(search: &Search) -> impl Iterator<Item = String> {
    let more = unmatched(search).count().checked_sub(SHOWN).filter(|more| *more > 0);
    let more = more.map(|more| format!("{more} more, which {} lists under `unmatched`", folder::JSON));
    unmatched(search).take(SHOWN).map(ToString::to_string).chain(more)
}

/// Says how to replace each entry that lacks the function of a Go panic, or the last line of another crash.
pub(super) fn replacements(search: &Search) -> impl Iterator<Item = String> {
    search.replacements().map(|(old, new)| {
        format!(
            "this known entry does not tell one crash from another, so it accepts none: {old}\n  \
             if it means the following crash, replace it with:\n  - {}",
            serde_json::json!(new)
        )
    })
}

#[cfg(test)]
mod tests {
    use proptest::{option, prelude::*};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_written_file_is_read_as_it_was(message in option::of("[ -~é]{1,200}"), folder in "[*.a1/#: -]{1,6}") {
            let entry = Signature {
                reason: "NodeExited".to_owned(),
                message,
                check: None,
                phase: Some("join".to_owned()),
                folder: Some(folder),
            };
            let mut search = Search::default();
            search.accept(vec![entry.clone()]);
            prop_assert_eq!(parse(&render(&search).unwrap()).unwrap(), [entry]);
        }
    }

    #[test]
    fn many_entries_are_summarized_and_too_many_are_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let with = |count: usize| {
            fs::write(&file, "- {reason: Fork}\n".repeat(count)).unwrap();
            read(file.path(), Path::new("report"))
        };
        let mut search = Search::default();
        search.accept(with(1_000).unwrap());
        let lines: Vec<String> = unmatched_summary(&search).collect();
        assert!(lines.len() == SHOWN + 1 && lines[SHOWN].starts_with("995 more"), "{lines:?}");
        assert!(with(20_000).unwrap_err().0.contains("larger than 256 KiB"));
    }

    #[test]
    fn a_mistake_is_named_and_a_file_may_be_empty() {
        for text in ["", "# none\n", &render(&Search::default()).unwrap()] {
            assert_eq!(parse(text), Ok(Vec::new()), "{text}");
        }
        for (text, expected) in [
            ("- {reason: Fork}\n- {reason: Split}", "entry 2: `Split` is no reason code"),
            ("- {reason: Fork, phase: boot, folder: data}", "`boot` is no phase"),
            ("- {reason: Fork, phase: join}", "both a `phase` and a `folder`"),
            ("- {reason: Fork, path: data}", "path"),
            ("reason: Fork", "write a list"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
