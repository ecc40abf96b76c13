//! Brings the folder of a search from any earlier release into the current format, when it is read.

use std::{io, path::Path};

use anyhow::Result;
use netsplit_explore::Search;
use netsplit_spec::secrets::Secrets;
use serde_json::Value;

use super::{
    bug_report,
    folder::{REPORT, of_finding},
};

/// Migrates a stored subject. Earlier releases stored its secrets, and whether the search had crash points and the
/// Chain's checks.
pub(super) fn subject(subject: &mut Value, secrets: &Secrets) {
    secrets.mask(subject);
    if let Some(Value::Object(settings)) = subject.get_mut("settings") {
        settings.remove("is_systematic");
    }
}

/// Reads the stored search of the folder `dir`.
pub(super) fn search(stored: Value, dir: &Path) -> Result<Search> {
    let mut search = Search::from_stored(stored)?;
    // Earlier releases recorded the programs only in a finding's report, which the user may have removed.
    for finding in search.findings.iter_mut().filter(|finding| finding.programs.is_empty()) {
        let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
        match bug_report::Run::read(&dir.join(of_finding(finding.number)).join(REPORT)) {
            Ok(run) => finding.programs = super::programs(&run.outcome),
            Err(error) if error.downcast_ref().is_some_and(is_missing) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(search)
}
