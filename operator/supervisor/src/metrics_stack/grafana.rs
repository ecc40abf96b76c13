//! Writes the files that Grafana needs to show a testnet: its settings, the Helm chart's dashboards, and the
//! data source for the testnet's Prometheus.

use anyhow::Result;
use netsplit_host::paths::TestnetDir;
use serde_json::json;

use super::{scrape_seconds, write, write_json};

macro_rules! dashboards {
    ($($file:literal),*) => { [$(($file, include_str!(concat!("../../../../charts/netsplit/dashboards/", $file)))),*] };
}

const DASHBOARDS: [(&str, &str); 6] =
    dashboards!["overview.json", "consensus.json", "links.json", "node.json", "experiment.json", "load.json"];

/// The setting with which each panel and query of the dashboards declares a scrape interval of 5 s.
const INTERVAL: &str = r#""interval": "5s""#;

pub fn provision(dir: &TestnetDir, nodes: usize, prometheus_port: u16, port: u16) -> Result<()> {
    let root = std::path::absolute(dir.grafana())?;
    let interval = format!("{}s", scrape_seconds(nodes));
    for (file, text) in DASHBOARDS {
        let text = text.replace(INTERVAL, &format!(r#""interval": "{interval}""#));
        write(&root.join("dashboards").join(file), &text)?;
    }
    let source = json!({
        "name": "netsplit", "uid": "netsplit", "type": "prometheus", "access": "proxy", "isDefault": true,
        "url": format!("http://127.0.0.1:{prometheus_port}"),
        "jsonData": { "timeInterval": interval },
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

[plugins]
# An update that may not write the folder of the plugins unloads the data source for Prometheus.
preinstall_auto_update = false

[dashboards]
default_home_dashboard_path = {folder}/dashboards/overview.json
"
    );
    write(&dir.grafana_settings(), &settings)
}
