//! The means by which the container that leads a ceremony reaches its job, the other containers and the
//! operator.

use std::{
    fs,
    io::{self, ErrorKind},
    net::IpAddr,
    path::Path,
    time::Duration,
};

use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, UnixStream},
};

use super::{
    secrets::{KEY_ENTRY, part_entry},
    transfer,
};
use crate::config::{AGENT_PORT, SHIM_FOLDER};

/// The hidden command of `netsplit` that leads the ceremony.
pub const COMMAND: &str = "__setup";
/// The folder that all containers share.
pub const WORK_FOLDER: &str = "/netsplit-setup";
pub(crate) const JOB_FOLDER: &str = "/netsplit-job";
const CONNECT_EVERY: Duration = Duration::from_millis(20);
/// The maximum length of a failure's text. The kubelet would cut off the beginning of a long one.
const MAX_FAILURE_BYTES: usize = 2_000;

/// Returns the socket of the container for the job's image with this index.
pub(crate) fn socket(number: usize) -> String {
    format!("{SHIM_FOLDER}/commands-{number}")
}

pub fn read_job() -> io::Result<Vec<u8>> {
    let parts = (0..).map(|number| Path::new(JOB_FOLDER).join(part_entry(number)));
    Ok(parts.take_while(|part| part.exists()).map(fs::read).collect::<io::Result<Vec<_>>>()?.concat())
}

/// Offers the result at the pod's address until the operator deletes the pod.
pub async fn offer_result(address: IpAddr, result: Vec<u8>) -> io::Result<()> {
    let key = fs::read(Path::new(JOB_FOLDER).join(KEY_ENTRY))?;
    let key = key.try_into().map_err(|_| io::Error::other("the job's key is malformed"))?;
    let message = transfer::seal(&key, result)?;
    transfer::offer(TcpListener::bind((address, AGENT_PORT)).await?, message).await
}

/// Leaves a text for the pod's status, from which the operator copies it into that of the Testnet.
pub fn report_failure(why: &str) -> io::Result<()> {
    fs::write("/dev/termination-log", &why[..why.floor_char_boundary(MAX_FAILURE_BYTES)])
}

/// A container that runs commands. It exits when this value is dropped.
#[derive(Debug)]
pub struct CommandContainer(BufReader<UnixStream>);

impl CommandContainer {
    /// Waits for the container of the job's image with this index. There is no deadline, because the operator
    /// reports a container that cannot start.
    pub async fn connect(number: usize) -> io::Result<Self> {
        loop {
            match UnixStream::connect(socket(number)).await {
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {
                    tokio::time::sleep(CONNECT_EVERY).await;
                }
                stream => return Ok(Self(BufReader::new(stream?))),
            }
        }
    }

    /// Runs a command. The error contains neither its arguments nor its output.
    pub async fn run(
        &mut self,
        folder: &Path,
        words: &[String],
        environment: &[(String, String)],
    ) -> io::Result<()> {
        self.0.write_all(&netsplit_shim_protocol::setup::request(folder, words, environment)).await?;
        let mut reply = String::new();
        self.0.read_line(&mut reply).await?;
        match reply.strip_suffix('\n') {
            Some("") => Ok(()),
            why => Err(io::Error::other(why.unwrap_or("its container has exited"))),
        }
    }
}
