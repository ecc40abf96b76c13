//! Applies a file to a running testnet.

use anyhow::{Context as _, Result};
use netsplit_engine::changes;
use netsplit_spec::Testnet;

use super::request::{Described, Request};
use crate::{
    documents,
    shutdown::Interrupt,
    targets::{Found, Target},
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

/// Returns the running testnet of an experiment, if a user has started it. The given files are applied to it
/// first, since the verdict is about them. A signal waits for such a change, which may restart the testnet.
pub async fn for_run(target: &dyn Target, request: &Request, interrupt: &Interrupt) -> Result<Option<Found>> {
    let found = interrupt.unless_asked(started_by_user(target, request.testnet())).await??;
    let Some(found) = found else { return Ok(None) };
    let given = request.given()?;
    request.ensure_overrides_used(given.as_ref().map(|given| &given.testnet))?;
    if !request.overrides.is_empty() {
        // A supervisor gets the experiment as it was changed, and could name no line of its file.
        let current = found.handle.current_spec().await?;
        request.validate(given.as_ref().map_or(&current, |given| &given.testnet))?;
    }
    settled(target, found, request, given.as_ref()).await
}

/// Does the same as [`for_run`], for a testnet that ran when a suite was checked.
pub async fn again(
    target: &dyn Target,
    request: &Request,
    given: Option<&Described>,
    interrupt: &Interrupt,
) -> Result<Found> {
    let gone = || format!("testnet `{}` ran when the suite began, and runs no more", request.testnet());
    let found =
        interrupt.unless_asked(started_by_user(target, request.testnet())).await??.with_context(gone)?;
    settled(target, found, request, given).await?.with_context(gone)
}

async fn settled(
    target: &dyn Target,
    found: Found,
    request: &Request,
    given: Option<&Described>,
) -> Result<Option<Found>> {
    if let Some(given) = given {
        return changed(target, found, &given.file, &given.testnet).await;
    }
    note_file_beside(request, &found).await?;
    Ok(Some(found))
}

/// Returns the running testnet that [`for_run`] would take as it is; nothing is changed.
pub async fn for_dry_run(target: &dyn Target, request: &Request) -> Result<Option<Testnet>> {
    // Without a directory for testnets none runs, and a dry run needs none.
    let Ok(Some(found)) = started_by_user(target, request.testnet()).await else {
        return Ok(None);
    };
    if request.given()?.is_some() {
        return Ok(None);
    }
    request.ensure_overrides_used(None)?;
    eprintln!("testnet {} as it runs", found.name());
    note_file_beside(request, &found).await?;
    found.handle.current_spec().await.map(Some)
}

/// Returns the testnet of that name, if it runs and does not end with another run.
pub async fn started_by_user(target: &dyn Target, name: &str) -> Result<Option<Found>> {
    Ok(target.get(name).await?.filter(|found| found.is_alive() && !found.belongs_to_run))
}

/// That file was not given, and there may be several: its differences are only printed.
async fn note_file_beside(request: &Request, found: &Found) -> Result<()> {
    match documents::beside(&request.path, found.name(), &request.overrides) {
        Ok(None) => {}
        Ok(Some((path, other))) => {
            let differences = changes::between(&found.handle.current_spec().await?, &other);
            if !differences.is_empty() {
                eprintln!(
                    "note: {0} differs from the running testnet: {1}; `netsplit up -f {0}` applies it",
                    path.display(),
                    changes::list(&differences)
                );
            }
        }
        Err(error) => eprintln!("note: the running testnet is used as it is; {error:#}"),
    }
    Ok(())
}

/// Returns the running testnet once the file is applied, which may have restarted it.
async fn changed(target: &dyn Target, found: Found, file: &str, wanted: &Testnet) -> Result<Option<Found>> {
    if with_file(&found, file, wanted).await? { target.get(found.name()).await } else { Ok(Some(found)) }
}
