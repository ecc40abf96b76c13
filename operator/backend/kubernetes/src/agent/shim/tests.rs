//! Tests of how the agent installs the shim, and of the commands that it sends to it.

use netsplit_shim_protocol::Answer;
use tokio::net::UnixListener;

use super::*;

const LEASE: Duration = Duration::from_secs(30);

fn version(sequence: u64) -> Version {
    Version { term: 1, sequence }
}

fn status(suspension: Option<ProcessFault>) -> Status {
    Status {
        state: State::Running,
        pid: Some(7),
        paused: false,
        suspension,
        left: Duration::ZERO,
        restarts: 0,
        upgrade: 0,
    }
}

/// The shim's end of the socket.
struct Listener(UnixListener);

impl Listener {
    async fn connected(&self) -> BufReader<UnixStream> {
        BufReader::new(self.0.accept().await.unwrap().0)
    }
}

async fn answer(stream: &mut BufReader<UnixStream>, suspension: Option<ProcessFault>) -> Request {
    let mut line = String::new();
    stream.read_line(&mut line).await.unwrap();
    stream.write_all(&to_line(&Answer::Ok(status(suspension)))).await.unwrap();
    Request::from_line(line.as_bytes()).unwrap()
}

#[tokio::test]
async fn the_shim_gets_the_suspension_of_the_newest_table_and_no_command_before_the_first() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("socket");
    let mut shim = NodeShim::follow(socket.clone());
    assert_eq!(shim.status(), None);
    let listener = Listener(UnixListener::bind(&socket).unwrap());
    let mut stream = listener.connected().await;
    assert_eq!(answer(&mut stream, None).await, Request::Status);
    shim.changed().await;
    assert_eq!(shim.status(), Some(status(None)));

    shim.apply(version(5), Some((ProcessFault::Killed, LEASE)));
    let Request::Suspend { fault, lease } = answer(&mut stream, Some(ProcessFault::Killed)).await else {
        panic!("a hold")
    };
    assert!(fault == ProcessFault::Killed && lease <= LEASE && lease > LEASE / 2, "{fault:?} {lease:?}");
    shim.changed().await;
    assert_eq!(shim.status().unwrap().suspension, Some(fault));
    // This table is from an earlier leader.
    shim.apply(version(4), None);
    let again = answer(&mut stream, Some(fault)).await;
    assert!(matches!(again, Request::Suspend { .. }), "{again:?}");
    shim.apply(version(6), None);
    assert_eq!(answer(&mut stream, None).await, Request::Free);

    // A new shim gets the same command at once.
    drop(stream);
    let mut stream = listener.connected().await;
    assert_eq!(answer(&mut stream, None).await, Request::Free);
    shim.changed().await;
}

#[tokio::test]
async fn an_expired_suspension_does_not_begin_again() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("socket");
    let listener = Listener(UnixListener::bind(&socket).unwrap());
    let mut shim = NodeShim::follow(socket);
    shim.apply(version(1), Some((ProcessFault::Paused, Duration::from_millis(250))));
    let mut stream = listener.connected().await;
    let mut suspensions = 0;
    loop {
        match answer(&mut stream, None).await {
            Request::Suspend { .. } => suspensions += 1,
            request => {
                assert_eq!(request, Request::Status);
                break;
            }
        }
    }
    assert!(suspensions > 0, "no hold was sent");
    // Once a table has been applied, `give_up_waiting` does not release the node.
    shim.give_up_waiting();
    assert_eq!(answer(&mut stream, None).await, Request::Status);
}

#[tokio::test]
async fn a_node_without_a_table_in_time_is_free() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("socket");
    let listener = Listener(UnixListener::bind(&socket).unwrap());
    let shim = NodeShim::follow(socket);
    let mut stream = listener.connected().await;
    assert_eq!(answer(&mut stream, None).await, Request::Status);
    shim.give_up_waiting();
    assert_eq!(answer(&mut stream, None).await, Request::Free);
}

/// A restarted agent finds the program in use, and perhaps a link that the node has put in its place.
#[test]
fn the_program_can_be_installed_again() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let program = from.path().join("netsplit-keeper");
    fs::write(&program, "one").unwrap();
    install(&program, to.path()).unwrap();
    fs::write(&program, "two").unwrap();
    let elsewhere = from.path().join("elsewhere");
    fs::write(&elsewhere, "untouched").unwrap();
    std::os::unix::fs::symlink(&elsewhere, to.path().join("netsplit-keeper.new")).unwrap();
    install(&program, to.path()).unwrap();
    let installed = to.path().join("netsplit-keeper");
    assert_eq!(fs::read_to_string(&installed).unwrap(), "two");
    assert_eq!(fs::metadata(&installed).unwrap().permissions().mode() & 0o777, 0o755);
    assert_eq!(fs::read_to_string(&elsewhere).unwrap(), "untouched");
    install(&from.path().join("missing"), to.path()).unwrap_err();
}
