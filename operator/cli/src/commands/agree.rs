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
    let Some(found) = interrupt.unless_asked(started_by_user(target, name)).await?? else { return Ok(None) };
    if let Some(given) = given(args, requested)? {
        return changed(target, found, &given.file, &given.testnet).await;
    }
    note_file_beside(args, &found).await?;
    Ok(Some(found))
}

/// The running testnet that [`for_run`] would take as it is; nothing is changed.
pub async fn for_dry_run(
    target: &dyn Target,
    args: &RunArgs,
    requested: &RequestedExperiment,
) -> Result<Option<Testnet>> {
    // Without a directory for testnets none runs, and a dry run needs none.
    let Ok(Some(found)) = started_by_user(target, &requested.experiment.testnet).await else {
        return Ok(None);
    };
    if given(args, requested)?.is_some() {
        return Ok(None);
    }
    eprintln!("testnet {} as it runs", found.name());
    note_file_beside(args, &found).await?;
    found.handle.current_spec().await.map(Some)
}

async fn started_by_user(target: &dyn Target, name: &str) -> Result<Option<Found>> {
    Ok(target.get(name).await?.filter(|found| found.is_alive() && !found.belongs_to_run))
}

struct Given {
    file: String,
    testnet: Testnet,
}

/// The testnet in the file of `-f`, or else in the experiment's own.
fn given(args: &RunArgs, requested: &RequestedExperiment) -> Result<Option<Given>> {
    let name = Some(requested.experiment.testnet.as_str());
    if let Some(path) = &args.file {
        let file = path.display().to_string();
        let testnet = documents::testnet(documents::read(path)?, &file, name)?;
        return Ok(Some(Given { file, testnet }));
    }
    let documents = documents::parse_at(&requested.document, &args.experiment)?;
    let testnet = documents::testnet(documents, &requested.file, name).ok();
    Ok(testnet.map(|testnet| Given { file: requested.file.clone(), testnet }))
}

/// That file was not given, and there may be several: its differences are only printed.
async fn note_file_beside(args: &RunArgs, found: &Found) -> Result<()> {
    match documents::beside(&args.experiment, found.name()) {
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

/// The running testnet once the file is applied, which may have restarted it.
async fn changed(target: &dyn Target, found: Found, file: &str, wanted: &Testnet) -> Result<Option<Found>> {
    if with_file(&found, file, wanted).await? { target.get(found.name()).await } else { Ok(Some(found)) }
}
