//! The entry point of the container that leads a setup ceremony in a pod.

use std::{collections::BTreeMap, io, net::IpAddr, path::Path};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use netsplit_backend_kubernetes::setup::in_pod::{self, CommandContainer};
use netsplit_ceremony::{CeremonyJob, CommandRunner};
use netsplit_chain_api::CeremonyCommand;

/// Runs the ceremony, and then offers its result at the pod's address until the pod is deleted.
pub async fn run(address: IpAddr, max_bytes: usize) -> Result<()> {
    match result(max_bytes).await {
        Ok(result) => in_pod::offer_result(address, result).await.context("cannot offer the result"),
        Err(error) => {
            let why = format!("{error:#}");
            in_pod::report_failure(&why).with_context(|| format!("cannot report that {why}"))?;
            Err(error)
        }
    }
}

async fn result(max_bytes: usize) -> Result<Vec<u8>> {
    let job = CeremonyJob::decode(&in_pod::read_job().context("`setup` cannot read its steps")?)?;
    let mut containers = Containers(BTreeMap::new());
    for (number, image) in job.ceremony.images().into_iter().enumerate() {
        let container = CommandContainer::connect(number).await;
        let container =
            container.with_context(|| format!("`setup` cannot reach the container of {image}"))?;
        containers.0.insert(image.to_owned(), container);
    }
    let root = Path::new(in_pod::WORK_FOLDER).join("ceremony");
    job.run(&root, &mut containers).await?;
    Ok(CeremonyJob::encode_result(&job.result(&root, max_bytes)?)?)
}

/// The container of each image.
struct Containers(BTreeMap<String, CommandContainer>);

#[async_trait]
impl CommandRunner for Containers {
    /// Quotes the template, because the arguments may contain keys, and the text goes into the status.
    async fn run(&mut self, command: &CeremonyCommand, folder: &Path) -> io::Result<()> {
        eprintln!("running {command}");
        let container = command.image.as_ref().and_then(|image| self.0.get_mut(image));
        let container = container.ok_or_else(|| io::Error::other("it has no image"))?;
        container.run(folder, &command.words, &command.environment).await
    }
}
