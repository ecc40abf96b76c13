//! Everything that Grafana needs to show a testnet: the chart's dashboards, and its Prometheus.

use anyhow::Result;
use serde_json::json;

use super::{scrape_seconds, write, write_json};
use crate::paths::TestnetDir;

macro_rules! dashboards {
    ($($file:literal),*) => { [$(($file, include_str!(concat!("../../../../../charts/netsplit/dashboards/", $file)))),*] };
}

const DASHBOARDS: [(&str, &str); 6] =
    dashboards!["overview.json", "consensus.json", "links.json", "node.json", "experiment.json", "load.json"];

pub fn provision(dir: &TestnetDir, nodes: usize, prometheus_port: u16, port: u16) -> Result<()> {
    let root = std::path::absolute(dir.grafana())?;
    for (file, text) in DASHBOARDS {
        write(&root.join("dashboards").join(file), text)?;
    }
    let source = json!({
        "name": "netsplit", "uid": "netsplit", "type": "prometheus", "access": "proxy", "isDefault": true,
        "url": format!("http://127.0.0.1:{prometheus_port}"),
        "jsonData": { "timeInterval": format!("{}s", scrape_seconds(nodes)) },
    });
    let folder = root.display();
    let provider = json!({ "name": "netsplit", "type": "file", "allowUiUpdates": true, "options": { "path": format!("{folder}/dashboards") } });
    write_json(
        &root.join("provisioning/datasources/netsplit.yaml"),
        &json!({ "apiVersion": 1, "datasources": [source] }),
    )?;
    write_json(
        &root.join("provisioning/dashboards/netsplit.yaml"),
        &json!({ "apiVersion": 1, "providers": [provider] }),
    )?;
    let settings = format!(
        "\
[paths]
data = {folder}/data
logs = {folder}/logs
plugins = {folder}/plugins
provisioning = {folder}/provisioning

[server]
http_addr = 127.0.0.1
http_port = {port}

[auth.anonymous]
enabled = true

[dashboards]
default_home_dashboard_path = {folder}/dashboards/overview.json
"
    );
    write(&dir.grafana_settings(), &settings)
}
