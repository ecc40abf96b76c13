//! The live page of a testnet on this machine, and the Prometheus and Grafana beside it.

use anyhow::{Result, bail};
use netsplit_proto::control::GetPageRequest;

use super::client::Client;
use crate::{paths::TestnetDir, problem, targets::Page};

pub async fn find(dir: &TestnetDir, mut client: Client) -> Result<Page> {
    let served = match client.get_page(GetPageRequest {}).await {
        Ok(answer) => answer.into_inner(),
        Err(status) if status.code() == tonic::Code::Unimplemented => {
            bail!(
                "an older netsplit runs this testnet: `netsplit stop {0}`, then `netsplit start {0}`",
                dir.name
            )
        }
        Err(status) => return Err(problem::from_status(status)),
    };
    let connect = super::client::loopback(format!("127.0.0.1:{}", served.port));
    let url = |port| format!("http://127.0.0.1:{port}/");
    let is_observed = served.prometheus_port != 0;
    let settings = std::path::absolute(dir.grafana_settings())?.display().to_string().replace('\'', r"'\''");
    Ok(Page {
        targets_file: Some(std::path::absolute(dir.targets_file())?.display().to_string()),
        prometheus: is_observed.then(|| url(served.prometheus_port)),
        grafana: is_observed.then(|| url(served.grafana_port)),
        grafana_command: is_observed
            .then(|| format!("grafana-server --homepath /usr/share/grafana --config '{settings}'")),
        ..Page::new(url(served.port), Some(served.token), dir.name.clone(), connect)
    })
}
