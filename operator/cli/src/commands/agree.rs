//! Applies a file to a running testnet.

use anyhow::Result;
use netsplit_engine::changes;
use netsplit_spec::Testnet;

use crate::{
    cli::RunArgs,
    documents,
    shutdown::Interrupt,
    targets::{Found, RequestedExperiment, Target},
};

/// Applies a file to a running testnet and prints the differences; returns whether there were any. Fails with
/// the command to use if a running testnet cannot take them.
pub async fn with_file(found: &Found, file: &str, wanted: &Testnet) -> Result<bool> {
    let differences = changes::between(&found.handle.current_spec().await?, wanted);
    if differences.is_empty() {
        return Ok(false);
    }
    found.handle.change(file, wanted, &differences).await?;
    eprintln!("changed testnet `{}` as {file} says: {}", found.name(), changes::list(&differences));
    Ok(true)
}

/// The running testnet of an experiment, if a user has started it. The given files are applied to it first,
/// since the verdict is about them. A signal waits for such a change, which may restart the testnet.
pub async fn for_run(
    target: &dyn Target,
    args: &RunArgs,
    requested: &RequestedExperiment,
    interrupt: &Interrupt,
) -> Result<Option<Found>> {
    let name = requested.experiment.testnet.as_str();
    let found = interrupt.unless_asked(target.get(name)).await??;
    let found = found.filter(|found| found.is_alive() && !found.belongs_to_run);
    let Some(found) = found else { return Ok(None) };
    if let Some(file) = &args.file {
        let path = file.display().to_string();
        let wanted = documents::testnet(documents::read(file)?, &path, Some(name))?;
        return changed(target, found, &path, &wanted).await;
    }
    let documents = documents::parse_at(&requested.document, &args.experiment)?;
    if let Ok(wanted) = documents::testnet(documents, &requested.file, Some(name)) {
        return changed(target, found, &requested.file, &wanted).await;
    }
    if let Ok(Some((path, other))) = documents::beside(&args.experiment, name) {
        // This file was not given, and there may be several: its differences are only printed.
        let differences = changes::between(&found.handle.current_spec().await?, &other);
        if !differences.is_empty() {
            eprintln!(
                "note: {0} differs from the running testnet: {1}; `netsplit up -f {0}` applies it",
                path.display(),
                changes::list(&differences)
            );
        }
    }
    Ok(Some(found))
}

/// The running testnet once the file is applied, which may have restarted it.
async fn changed(target: &dyn Target, found: Found, file: &str, wanted: &Testnet) -> Result<Option<Found>> {
    if with_file(&found, file, wanted).await? { target.get(found.name()).await } else { Ok(Some(found)) }
}
