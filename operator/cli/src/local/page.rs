//! Finds the addresses of a local testnet's live page, Prometheus and Grafana.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
};

use anyhow::Result;
use netsplit_host::{paths::TestnetDir, shell::quoted};
use netsplit_proto::control::GetPageRequest;

use super::client::Client;
use crate::{problem, targets::Page};

/// The directory in which Grafana's Linux packages install it.
const PACKAGE_HOME: &str = "/usr/share/grafana";
/// The directory in which those packages install the bundled plugins. Since Grafana 13.2, the Prometheus data
/// source is one of them.
const PACKAGE_PLUGINS: &str = "/var/lib/grafana/plugins-bundled";

pub async fn find(dir: &TestnetDir, mut client: Client) -> Result<Page> {
    let served = client.get_page(GetPageRequest {}).await.map_err(problem::from_status)?.into_inner();
    let connect = super::client::loopback(format!("127.0.0.1:{}", served.port));
    let url = |port| format!("http://127.0.0.1:{port}/");
    let is_observed = served.prometheus_port != 0;
    let settings = std::path::absolute(dir.grafana_settings())?;
    let home = grafana_home(&std::env::var_os("PATH").unwrap_or_default());
    Ok(Page {
        targets_file: Some(std::path::absolute(dir.targets_file())?.display().to_string()),
        prometheus: is_observed.then(|| url(served.prometheus_port)),
        grafana: is_observed.then(|| url(served.grafana_port)),
        grafana_command: is_observed.then(|| grafana_command(&home, Path::new(PACKAGE_PLUGINS), &settings)),
        ..Page::new(url(served.port), Some(served.token), dir.name.clone(), connect)
    })
}

/// Returns the home directory of the `grafana` on this `PATH`, or the packages' default if there is none.
fn grafana_home(path: &OsStr) -> PathBuf {
    let programs =
        std::env::split_paths(path).filter_map(|folder| folder.join("grafana").canonicalize().ok());
    let prefixes = programs.filter_map(|program| Some(program.parent()?.parent()?.to_owned()));
    let mut homes = prefixes.flat_map(|prefix| [prefix.join("share/grafana"), prefix]);
    homes.find(|home| home.join("conf/defaults.ini").is_file()).unwrap_or_else(|| PACKAGE_HOME.into())
}

/// Returns the shell command that starts Grafana. It names the binary directly if possible, because the
/// packages' wrapper script splits paths at spaces, and is in `/usr/sbin`, which may not be on a user's
/// `PATH`.
fn grafana_command(home: &Path, package_plugins: &Path, settings: &Path) -> String {
    let own = home.join("bin/grafana");
    let program = if own.is_file() { shell_word(&own) } else { "grafana".to_owned() };
    let command =
        format!("{program} server --homepath {} --config {}", shell_word(home), shell_word(settings));
    // Some packages move the plugins out of the directory in which Grafana looks by default.
    if package_plugins.is_dir() && !home.join("data/plugins-bundled").is_dir() {
        return format!("{command} cfg:default.paths.bundled_plugins={}", shell_word(package_plugins));
    }
    command
}

fn shell_word(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        os::unix::fs::symlink,
        process::{Command, Stdio},
    };

    use super::*;

    /// Installs a fake Grafana whose program prints its arguments.
    fn install(home: &Path) {
        fs::create_dir_all(home.join("bin")).unwrap();
        fs::create_dir_all(home.join("conf")).unwrap();
        fs::write(home.join("conf/defaults.ini"), "").unwrap();
        // Let another process write the file. If this process had it open for writing, a process that a
        // concurrent test forks could inherit the descriptor, and executing the file would fail.
        let write = r#"printf '#!/bin/sh\nprintf "%%s|" "$@"\n' >"$0" && chmod +x "$0""#;
        assert!(
            Command::new("sh").args(["-c", write]).arg(home.join("bin/grafana")).status().unwrap().success()
        );
    }

    fn typed(line: &str) -> String {
        let ended = Command::new("sh").args(["-c", line]).stderr(Stdio::inherit()).output().unwrap();
        String::from_utf8(ended.stdout).unwrap()
    }

    #[test]
    fn the_line_starts_the_grafana_of_an_archive_whatever_its_folder_is_called() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        let home = root.join("Ann's grafana");
        install(&home);
        symlink(home.join("bin/grafana"), root.join("grafana")).unwrap();
        let found = grafana_home(root.as_os_str());
        let line = grafana_command(&found, &root.join("none"), Path::new("/my $HOME/grafana.ini"));
        assert_eq!(
            typed(&line),
            format!("server|--homepath|{}|--config|/my $HOME/grafana.ini|", home.display())
        );
    }

    #[test]
    fn the_line_names_the_plugins_that_a_package_has_moved() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        let home = root.join("share/grafana");
        install(&home);
        fs::create_dir(root.join("sbin")).unwrap();
        fs::write(root.join("sbin/grafana"), "a wrapper").unwrap();
        assert_eq!(grafana_home(root.join("sbin").as_os_str()), home);

        let arguments = || typed(&grafana_command(&home, &root, Path::new("/grafana.ini")));
        assert!(arguments().ends_with(&format!("|cfg:default.paths.bundled_plugins={}|", root.display())));
        fs::create_dir_all(home.join("data/plugins-bundled")).unwrap();
        assert!(arguments().ends_with("|--config|/grafana.ini|"));
    }

    #[test]
    fn without_a_grafana_the_line_is_that_of_the_packages() {
        assert_eq!(grafana_home(OsStr::new("/nowhere")), Path::new(PACKAGE_HOME));
        let nowhere = Path::new("/nowhere");
        let line = grafana_command(nowhere, nowhere, Path::new("/grafana.ini"));
        assert_eq!(line, "grafana server --homepath /nowhere --config /grafana.ini");
    }
}
