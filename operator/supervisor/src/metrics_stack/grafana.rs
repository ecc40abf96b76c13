//! Writes the files that Grafana needs to show a testnet: its settings, the Helm chart's dashboards, and the
//! data source for the testnet's Prometheus.

use std::{fs, io, path::Path};

use anyhow::{Context as _, Result};
use netsplit_host::paths::TestnetDir;
use netsplit_web::Token;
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
    let password = password(&root.join("password"))?;
    let password = password.reveal();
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

[security]
admin_password = {password}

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

/// Returns the password of `admin`, and generates it the first time. It must not change, because Grafana reads it only
/// when it creates its database. Only the owner can enter the testnet's folder.
fn password(file: &Path) -> Result<Token> {
    let stored = match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        read => Token::read(&read.with_context(|| format!("cannot read {}", file.display()))?),
    };
    let password = stored.unwrap_or_else(Token::random);
    write(file, &format!("{}\n", password.reveal()))?;
    Ok(password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_testnet_has_its_own_password_and_keeps_it() {
        let folder = tempfile::tempdir().unwrap();
        let of = |name: &str| password(&folder.path().join(name)).unwrap().reveal().to_owned();
        assert_eq!(of("one"), of("one"));
        assert_ne!(of("one"), of("other"));
    }
}
