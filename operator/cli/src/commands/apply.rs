//! Applies a file to a running testnet.

use anyhow::{Context as _, Result};
use netsplit_engine::changes;
use netsplit_spec::Testnet;

use super::request::{Described, Request};
use crate::{
    cli::Place,
    documents,
    images::choice,
    shutdown::Interrupt,
    targets::{Found, Target},
};

/// Applies a file to a running testnet, prints the differences, and returns whether there were any. If they
/// cannot be applied while the testnet runs, the error names the command to use instead.
pub async fn with_file(found: &Found, file: &str, wanted: &Testnet) -> Result<bool> {
    let differences = crate::chains::differences(&found.handle.current_spec().await?, wanted)?;
    if differences.is_empty() {
        return Ok(false);
    }
    found.handle.change(file, wanted, &differences).await?;
    eprintln!("changed testnet `{}` as {file} says: {}", found.name(), changes::list(&differences));
    Ok(true)
}

/// Returns an experiment's testnet if a user has already started it. A testnet definition from `-f` or from
/// the experiment's own file is applied first, because the verdict must be about that definition. A signal
/// does not interrupt this change, which may restart the testnet.
pub async fn for_run(target: &dyn Target, request: &Request, interrupt: &Interrupt) -> Result<Option<Found>> {
    let found = interrupt.unless_signalled(started_by_user(target, request.testnet())).await??;
    let Some(found) = found else { return Ok(None) };
    ensure_same_images(target, &found).await?;
    let given = given_for(request, &found).await?;
    request.ensure_overrides_used(given.as_ref().map(|given| &given.testnet))?;
    if !request.overrides.is_empty() {
        // Validate here: the supervisor receives the experiment with the overrides applied, so its errors
        // could not name a line of the file.
        let current = found.handle.current_spec().await?;
        request.validate(given.as_ref().map_or(&current, |given| &given.testnet))?;
    }
    with_given_file(target, found, request, given.as_ref()).await
}

/// Fails if `--images` contradicts the way in which a testnet on this machine is running.
pub async fn ensure_same_images(target: &dyn Target, found: &Found) -> Result<()> {
    if target.kind() == Place::Machine && choice::is_explicit() {
        choice::ensure_same(&found.handle.current_spec().await?)?;
    }
    Ok(())
}

/// Returns the definition that a run applies to a running testnet, if it has one. It never switches `interpose`
/// off, because `run --keep` may have switched it on for the same file.
pub async fn given_for(request: &Request, found: &Found) -> Result<Option<Described>> {
    let Some(mut given) = request.given()? else { return Ok(None) };
    let current = found.handle.current_spec().await?;
    given.testnet.interpose = given.testnet.interpose.with(current.interpose);
    given.testnet.in_images = current.in_images;
    Ok(Some(given))
}

/// Does the same as [`for_run`], for a testnet that was running when its suite was checked.
pub async fn for_suite_run(
    target: &dyn Target,
    request: &Request,
    given: Option<&Described>,
    interrupt: &Interrupt,
) -> Result<Found> {
    let gone =
        || format!("testnet `{}` was running when the suite began, but has stopped", request.testnet());
    let found =
        interrupt.unless_signalled(started_by_user(target, request.testnet())).await??.with_context(gone)?;
    with_given_file(target, found, request, given).await?.with_context(gone)
}

async fn with_given_file(
    target: &dyn Target,
    found: Found,
    request: &Request,
    given: Option<&Described>,
) -> Result<Option<Found>> {
    if let Some(given) = given {
        return changed(target, found, &given.file, &given.testnet).await;
    }
    note_file_beside(target, request, &found).await?;
    Ok(Some(found))
}

/// Returns the spec of the running testnet if [`for_run`] would use it unchanged. Changes nothing.
pub async fn for_dry_run(target: &dyn Target, request: &Request) -> Result<Option<Testnet>> {
    // Ignore errors: if the state directory is unusable then no testnet is running, and a dry run does not
    // need one.
    let Ok(Some(found)) = started_by_user(target, request.testnet()).await else {
        return Ok(None);
    };
    if request.given()?.is_some() {
        return Ok(None);
    }
    request.ensure_overrides_used(None)?;
    eprintln!("testnet {} is running, so its current spec is used", found.name());
    note_file_beside(target, request, &found).await?;
    found.handle.current_spec().await.map(Some)
}

/// Returns the testnet with this name if it is running and does not belong to another `netsplit run`.
pub async fn started_by_user(target: &dyn Target, name: &str) -> Result<Option<Found>> {
    Ok(target.get(name).await?.filter(|found| found.is_alive() && !found.belongs_to_run))
}

/// Prints how a sibling file's definition of the testnet differs from the running testnet. The differences
/// are not applied, because the user did not name that file and there may be several.
async fn note_file_beside(target: &dyn Target, request: &Request, found: &Found) -> Result<()> {
    match documents::beside(&request.path, found.name(), &request.overrides) {
        Ok(None) => {}
        Ok(Some((path, other))) => {
            let differences = changes::between(&found.handle.current_spec().await?, &other);
            if !differences.is_empty() {
                eprintln!(
                    "note: {0} differs from the running testnet: {1}; `{2} up -f {0}` applies it",
                    path.display(),
                    changes::list(&differences),
                    target.command()
                );
            }
        }
        Err(error) => eprintln!("note: the running testnet is used as it is; {error:#}"),
    }
    Ok(())
}

/// Applies the file and returns the running testnet. The testnet is looked up again after a change, which may
/// have restarted it.
async fn changed(target: &dyn Target, found: Found, file: &str, wanted: &Testnet) -> Result<Option<Found>> {
    if with_file(&found, file, wanted).await? { target.get(found.name()).await } else { Ok(Some(found)) }
}
