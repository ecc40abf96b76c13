//! The Prometheus server of one testnet. It is a child process of the supervisor, and never outlives it.

use std::{fs::File, io, net::Ipv4Addr, process::Stdio, time::Duration};

use anyhow::{Context as _, Result, bail};
use netsplit_host::paths::TestnetDir;
use nix::{
    sys::{
        prctl::set_pdeathsig,
        signal::{Signal, kill},
    },
    unistd::{Pid, getpid, getppid},
};
use serde_json::json;
use tokio::{
    net::TcpStream,
    process::{Child, Command},
    time::{sleep, timeout},
};

use super::program::find_prometheus;
use super::{scrape_seconds, write, write_json};

const ALERTS: &str = include_str!("../../../../charts/netsplit/alerts/rules.yaml");
const READY_DEADLINE: Duration = Duration::from_secs(45);
/// How long Prometheus may take to shut down before it is killed. Its write-ahead log preserves the data in
/// that case.
const STOP_DEADLINE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub struct Prometheus(Child);

impl Prometheus {
    /// Starts Prometheus, and returns once it answers queries. Call this on the main thread, because the
    /// parent-death signal is sent when the thread that started the child exits.
    pub async fn start(dir: &TestnetDir, nodes: usize, port: u16) -> Result<Self> {
        let root = dir.prometheus();
        let interval = format!("{}s", scrape_seconds(nodes));
        let config = json!({
            "global": { "scrape_interval": interval, "evaluation_interval": interval },
            "rule_files": ["rules.yaml"],
            "scrape_configs": [{ "job_name": "netsplit", "file_sd_configs": [{ "files": ["../targets.json"] }] }],
        });
        write_json(&root.join("prometheus.yaml"), &config)?;
        write(&root.join("rules.yaml"), ALERTS)?;
        let log_file = root.join("prometheus.log");
        let log = File::create(&log_file).with_context(|| format!("cannot create {}", log_file.display()))?;
        let program = std::path::absolute(find_prometheus()?)?;
        let mut command = Command::new(&program);
        command
            .args([
                "--config.file=prometheus.yaml",
                "--storage.tsdb.path=data",
                "--storage.tsdb.retention.size=1GB",
            ])
            // Restrict CORS, because by default any website in the user's browser could query Prometheus.
            .args([&format!("--web.listen-address=127.0.0.1:{port}"), "--web.cors.origin=none"])
            .current_dir(&root)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true);
        end_with_this_process(&mut command);
        let mut child = command.spawn().with_context(|| format!("cannot start {}", program.display()))?;
        let problem = tokio::select! {
            () = until_ready(port) => return Ok(Self(child)),
            ended = child.wait() => format!("exited immediately ({})", ended?),
            () = sleep(READY_DEADLINE) => format!("was not ready within {} s", READY_DEADLINE.as_secs()),
        };
        bail!("{} {problem}: see {}", program.display(), log_file.display())
    }

    pub async fn stop(mut self) -> Result<()> {
        if let Some(pid) = self.0.id() {
            kill(Pid::from_raw(pid.cast_signed()), Signal::SIGTERM).context("cannot end Prometheus")?;
        }
        if timeout(STOP_DEADLINE, self.0.wait()).await.is_err() {
            self.0.kill().await.context("cannot kill Prometheus")?;
        }
        Ok(())
    }
}

async fn until_ready(port: u16) {
    let ask = async || {
        netsplit_engine::http::get(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?, "/-/ready").await
    };
    while ask().await.is_err() {
        sleep(POLL).await;
    }
}

#[allow(unsafe_code, reason = "std offers no other way to make a system call in the child")]
fn end_with_this_process(command: &mut Command) {
    let parent = getpid();
    let prepare = move || {
        set_pdeathsig(Signal::SIGKILL)?;
        // The parent may have died before the signal was requested.
        if getppid() == parent { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    };
    // SAFETY: the closure runs in the forked child and only makes system calls: no allocation, no lock.
    unsafe {
        command.pre_exec(prepare);
    }
}
