//! Tests the shim with real programs, which are shells that log their starts and signals.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

#[path = "shim/containers.rs"]
mod containers;
#[cfg(target_arch = "x86_64")]
#[path = "shim/interposed.rs"]
mod interposed;

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    os::unix::{fs::PermissionsExt as _, net::UnixStream, process::ExitStatusExt as _},
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use netsplit_shim_protocol::{
    ProcessFault, Request, State, Status,
    launch::{Launch, Sidecar},
    script::{self, Script},
    to_line,
};
use nix::{
    sys::{
        signal::{Signal, kill, killpg},
        stat::Mode,
    },
    unistd::{Pid, mkfifo},
};
use tempfile::TempDir;

/// The time limit for a single step, far above what it takes on an idle machine.
const LIMIT: Duration = Duration::from_secs(10);
const LONG: Duration = Duration::from_mins(1);

/// Returns a script that waits for SIGTERM, and then runs `on_term`. It waits without a child process,
/// because during `vfork` SIGSTOP would stop the child and leave the shell waiting rather than stopped.
fn waiting(on_term: &str) -> String {
    format!("trap '{on_term}' TERM; exec 3<>still; echo start >> log; while :; do read line <&3; done")
}

/// Returns a script that logs SIGTERM and exits.
fn graceful() -> String {
    waiting("echo term >> log; exit 0")
}

struct Fixture {
    folder: TempDir,
    shim: Child,
}

impl Fixture {
    /// Starts a shim whose node is a shell that runs this script.
    fn new(script: &str) -> Self {
        Self::program("sh", &["-c", script])
    }

    fn program(program: &str, arguments: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        // Reading from it blocks for ever.
        mkfifo(&folder.path().join("still"), Mode::S_IRWXU).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_netsplit-keeper"));
        command.arg("--socket").arg(folder.path().join("socket")).arg("--").arg(program).args(arguments);
        command.env(netsplit_shim_protocol::launch::CONTAINERS_VARIABLE, folder.path().join("sidecars"));
        let shim = command.current_dir(&folder).stderr(Stdio::piped()).spawn().unwrap();
        Self { folder, shim }
    }

    /// Works like [`Self::new`], and also makes the shim start the script.
    fn started(script: &str) -> Self {
        let fixture = Self::new(script);
        assert_eq!(fixture.send(Request::Free).state, State::Running);
        fixture
    }

    fn connect(&self) -> BufReader<UnixStream> {
        let socket = self.folder.path().join("socket");
        let stream = until("the shim listens", || UnixStream::connect(&socket).ok());
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        BufReader::new(stream)
    }

    fn send(&self, request: Request) -> Status {
        let mut stream = self.connect();
        stream.get_mut().write_all(&to_line(&request)).unwrap();
        answer(&mut stream).unwrap()
    }

    fn suspend(&self, fault: ProcessFault, lease: Duration) -> Status {
        self.send(Request::Suspend { fault, lease })
    }

    fn until(&self, what: &str, is_so: impl Fn(&Status) -> bool) -> Status {
        until(what, || Some(self.send(Request::Status)).filter(&is_so))
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    fn until_logged(&self, text: &str) {
        until(&format!("the log is {text:?}, not {:?}", self.log()), || (self.log() == text).then_some(()));
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.shim.id().cast_signed()), signal).unwrap();
    }

    /// Waits for the shim to exit, and returns its exit status and its standard error.
    fn ended(mut self) -> (ExitStatus, String) {
        let status = until("the shim ends", || self.shim.try_wait().unwrap());
        let mut said = String::new();
        std::io::Read::read_to_string(&mut self.shim.stderr.take().unwrap(), &mut said).unwrap();
        (status, said)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        // The shim may have exited already. Its program exits with it.
        self.shim.kill().ok();
        self.shim.wait().unwrap();
    }
}

fn answer(stream: &mut BufReader<UnixStream>) -> std::io::Result<Status> {
    let mut line = String::new();
    stream.read_line(&mut line).unwrap();
    Status::from_line(line.as_bytes())
}

fn until<T>(what: &str, found: impl FnMut() -> Option<T>) -> T {
    netsplit_testkit::until_some(what, LIMIT, found)
}

fn exists(pid: Option<u32>) -> bool {
    fs::exists(format!("/proc/{}", pid.unwrap())).unwrap()
}

#[test]
fn a_killed_node_stays_down_until_its_lease_ends() {
    let fixture = Fixture::started(&graceful());
    fixture.until_logged("start\n");
    let before = fixture.suspend(ProcessFault::Killed, Duration::from_millis(1_500));
    let killed = fixture.until("it is killed", |status| status.state == State::Killed(9));
    assert_eq!((killed.suspension, killed.restarts), (Some(ProcessFault::Killed), 0));
    assert!(!exists(before.pid));
    let renewed = Instant::now();
    assert_eq!(fixture.suspend(ProcessFault::Killed, Duration::from_millis(1_500)).state, State::Killed(9));
    let freed = fixture.until("it runs again", |status| status.state == State::Running);
    assert!(renewed.elapsed() >= Duration::from_millis(1_500), "{:?}", renewed.elapsed());
    assert_eq!((freed.suspension, freed.restarts), (None, 1));
    assert_ne!(freed.pid, before.pid);
    fixture.until_logged("start\nstart\n");
    fixture.signal(Signal::SIGTERM);
    let (_, said) = fixture.ended();
    assert!(said.contains("the lease of a fault (Killed) was not renewed: the node runs again"), "{said}");
}

#[test]
fn a_paused_node_is_stopped_and_goes_on_when_its_lease_ends() {
    let fixture = Fixture::started(&graceful());
    let before = fixture.suspend(ProcessFault::Paused, Duration::from_millis(500));
    let paused = fixture.until("it is stopped", |status| status.paused);
    assert_eq!(
        (paused.state, paused.suspension, paused.pid),
        (State::Running, Some(ProcessFault::Paused), before.pid)
    );
    let freed = fixture.until("it goes on", |status| !status.paused);
    assert_eq!((freed.suspension, freed.restarts, freed.pid), (None, 0, before.pid));
}

/// The status must show when another process has resumed a paused node, so a renewal must not pause it again.
#[test]
fn a_renewal_does_not_pause_a_node_that_was_resumed_from_outside() {
    let fixture = Fixture::started(&graceful());
    fixture.suspend(ProcessFault::Paused, LONG);
    let pid = fixture.until("it is stopped", |status| status.paused).pid.unwrap();
    killpg(Pid::from_raw(pid.cast_signed()), Signal::SIGCONT).unwrap();
    fixture.until("it goes on", |status| !status.paused);
    assert!(!fixture.suspend(ProcessFault::Paused, LONG).paused);
    thread::sleep(Duration::from_millis(50));
    assert!(!fixture.send(Request::Status).paused);
}

#[test]
fn a_restart_shuts_the_node_down_gracefully_and_keeps_it_down() {
    let fixture = Fixture::started(&graceful());
    fixture.until_logged("start\n");
    fixture.suspend(ProcessFault::Ended, LONG);
    let ended = fixture.until("it ends", |status| status.state == State::Exited(0));
    assert_eq!(ended.suspension, Some(ProcessFault::Ended));
    fixture.until_logged("start\nterm\n");
    assert_eq!(fixture.send(Request::Free).state, State::Running);
    fixture.until_logged("start\nterm\nstart\n");
}

#[test]
fn an_interrupted_shutdown_ends_with_a_kill_before_the_grace_period() {
    let fixture = Fixture::started(&waiting(""));
    fixture.until_logged("start\n");
    let began = Instant::now();
    fixture.suspend(ProcessFault::Interrupted { after_ms: 200 }, LONG);
    fixture.until("it is killed", |status| status.state == State::Killed(9));
    assert!((200..5_000).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
}

/// Normally the agent sets the fault that makes the node exit. Here, the test ends the node itself.
#[test]
fn a_node_that_fails_by_itself_is_kept_down_and_one_that_has_not_yet_failed_is_restarted() {
    let fixture = Fixture::started(&graceful());
    fixture.until_logged("start\n");
    let pid = fixture.suspend(ProcessFault::Failed, LONG).pid.unwrap();
    assert_eq!(fixture.send(Request::Status).state, State::Running, "it is sent no signal");
    kill(Pid::from_raw(pid.cast_signed()), Signal::SIGTERM).unwrap();
    let ended = fixture.until("it ends", |status| status.state == State::Exited(0));
    assert_eq!(ended.suspension, Some(ProcessFault::Failed));
    assert_eq!(fixture.send(Request::Free).state, State::Running);
    fixture.until_logged("start\nterm\nstart\n");
    fixture.suspend(ProcessFault::Failed, LONG);
    fixture.send(Request::Free);
    fixture.until_logged("start\nterm\nstart\nterm\nstart\n");
}

#[test]
fn a_node_that_ignores_sigterm_is_killed_before_it_is_restarted() {
    let fixture = Fixture::started(&waiting(""));
    fixture.until_logged("start\n");
    let began = Instant::now();
    fixture.suspend(ProcessFault::Ended, LONG);
    let freed = fixture.send(Request::Free);
    assert_eq!((freed.state, freed.suspension), (State::Running, None), "it has not ended yet");
    fixture.until_logged("start\nstart\n");
    assert!(began.elapsed() >= Duration::from_secs(5), "{:?}", began.elapsed());
    assert_eq!(fixture.send(Request::Status).restarts, 1);
}

#[test]
fn a_node_starts_after_the_first_request_and_not_while_it_is_kept_down() {
    let fixture = Fixture::new(&graceful());
    assert_eq!(fixture.send(Request::Status).state, State::Starting);
    let suspended = fixture.suspend(ProcessFault::Killed, LONG);
    assert_eq!((suspended.state, suspended.pid), (State::Starting, None));
    // This is longer than the shim waits for a first request.
    thread::sleep(Duration::from_millis(3_200));
    assert_eq!((fixture.send(Request::Status).state, fixture.log()), (State::Starting, String::new()));
    // If another fault pauses the node instead, it gets a process, which is stopped.
    fixture.suspend(ProcessFault::Paused, LONG);
    let paused = fixture.until("it is stopped", |status| status.paused);
    assert_eq!((paused.state, paused.restarts), (State::Running, 0));
    assert!(!fixture.send(Request::Free).paused);
    fixture.until_logged("start\n");
}

#[test]
fn a_node_starts_without_a_request_from_its_agent() {
    let fixture = Fixture::new(&graceful());
    fixture.until_logged("start\n");
    fixture.signal(Signal::SIGTERM);
    let (status, said) = fixture.ended();
    assert_eq!(status.code(), Some(0), "it is the program's exit code");
    assert!(said.contains("no request from the pod's agent: starting the node without it"), "{said}");
}

#[test]
fn the_shim_passes_sigterm_on_and_exits_with_the_nodes_code() {
    let fixture = Fixture::started(&waiting("echo term >> log; exit 7"));
    fixture.until_logged("start\n");
    // A stopped process handles no SIGTERM before it is resumed.
    fixture.suspend(ProcessFault::Paused, LONG);
    fixture.until("it is stopped", |status| status.paused);
    fixture.signal(Signal::SIGTERM);
    assert_eq!(fixture.ended().0.code(), Some(7));

    assert_eq!(Fixture::started("exit 3").ended().0.code(), Some(3));
    let killed = Fixture::started("kill -KILL $$").ended().0;
    assert_eq!((killed.code(), killed.signal()), (Some(137), None));

    let fixture = Fixture::started(&graceful());
    fixture.suspend(ProcessFault::Killed, LONG);
    fixture.until("it is killed", |status| status.state == State::Killed(9));
    fixture.signal(Signal::SIGTERM);
    assert_eq!(fixture.ended().0.code(), Some(137));
}

#[test]
fn a_missing_program_and_one_that_cannot_start_are_reported() {
    let (status, said) = Fixture::program("no-such-program", &[]).ended();
    assert_eq!(status.code(), Some(127));
    assert!(said.contains("the image has no program no-such-program: put it at /no-such-program"), "{said}");

    // This program exists, but cannot be run.
    let folder = tempfile::tempdir().unwrap();
    let program: PathBuf = folder.path().join("program");
    fs::write(&program, "#!/no/such/shell\n").unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let fixture = Fixture::program(program.to_str().unwrap(), &[]);
    let mut stream = fixture.connect();
    writeln!(stream.get_mut(), "free").unwrap();
    let (status, said) = fixture.ended();
    assert_eq!(status.code(), Some(126), "{said}");
    assert!(said.contains("cannot start"), "{said}");
}

#[test]
fn a_launcher_exits_with_127_only_if_a_program_is_missing() {
    let code = |launch: Launch| {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("launch"), launch.encode()).unwrap();
        let mut launcher = Command::new(env!("CARGO_BIN_EXE_netsplit-keeper"));
        launcher.args(["--launch", "launch"]).current_dir(&folder).output().unwrap().status.code()
    };
    let words = |program: &str| vec![program.to_owned()];
    let node = |program: &str| Launch { command: words(program), ..Launch::default() };
    let sidecar = Sidecar { name: "app".to_owned(), command: words("no-such-program"), ..Sidecar::default() };
    assert_eq!(code(node("no-such-program")), Some(127));
    assert_eq!(code(Launch { sidecars: vec![sidecar], ..node("true") }), Some(127));
    assert_eq!(code(Launch { init: vec![words("no-such-program")], ..node("true") }), Some(127));
    assert_eq!(code(Launch { init: vec![words("false")], ..node("true") }), Some(126));
    assert_eq!(code(node("./launch")), Some(126), "the file is not executable");
}

#[test]
fn malformed_requests_and_idle_clients_do_not_disturb_others() {
    let fixture = Fixture::started(&graceful());
    let mut garbage = fixture.connect();
    garbage.get_mut().write_all(b"\xff\x00\n{\"Suspend\":{}}\n\"Free\"").unwrap();
    assert!(answer(&mut garbage).unwrap_err().to_string().starts_with("malformed request"));
    assert!(answer(&mut garbage).unwrap_err().to_string().starts_with("malformed request"));
    // The third line has not ended yet, and other requests are answered meanwhile.
    fixture.suspend(ProcessFault::Paused, LONG);
    fixture.until("it is stopped", |status| status.paused);
    garbage.get_mut().write_all(b"\n").unwrap();
    assert_eq!(answer(&mut garbage).unwrap().state, State::Running);
    fixture.until("it goes on", |status| !status.paused);

    // A client whose line is too long is disconnected.
    let mut endless = fixture.connect();
    endless.get_mut().write_all(&[b'x'; 4_096]).ok();
    let gone = until("it is disconnected", || match endless.read_line(&mut String::new()) {
        Ok(0) | Err(_) => Some(true),
        Ok(_) => None,
    });
    assert!(gone);
    // Idle connections do not keep others out.
    let idle: Vec<_> = (0..20).map(|_| fixture.connect()).collect();
    assert_eq!(fixture.send(Request::Status).state, State::Running);
    drop(idle);
}

#[test]
fn orphans_of_a_node_are_reaped() {
    // The inner shell is an orphan once its parent has ended.
    let fixture =
        Fixture::started("(sh -c 'sleep 0.3; echo orphan >> log' &) ; while :; do sleep 0.05; done");
    fixture.until_logged("orphan\n");
    let shim = fixture.shim.id();
    let children = || {
        let list = fs::read_to_string(format!("/proc/{shim}/task/{shim}/children")).unwrap();
        list.split_whitespace().count()
    };
    until("only the node is left", || (children() == 1).then_some(()));
}

/// Starts a script inside the node, and returns its connection and the process that it has left in the
/// background.
fn start_script(fixture: &Fixture) -> (UnixStream, Pid) {
    let text = "setsid sleep 600 & echo of the script >&2; echo $! >background; wait";
    let script = Script { words: ["sh", "-c", text].map(str::to_owned).to_vec(), environment: Vec::new() };
    let mut connection = UnixStream::connect(fixture.folder.path().join(script::SOCKET)).unwrap();
    connection.set_read_timeout(Some(LIMIT)).unwrap();
    connection.write_all(&script.encode()).unwrap();
    let file = fixture.folder.path().join("background");
    let background = until("the script runs", || fs::read_to_string(&file).ok()?.trim().parse().ok());
    (connection, Pid::from_raw(background))
}

#[test]
fn a_script_outlives_a_kill_of_the_node_but_not_its_client() {
    let fixture = Fixture::started(&graceful());
    let (connection, background) = start_script(&fixture);
    fixture.suspend(ProcessFault::Killed, LONG);
    fixture.until("the node is down", |status| status.state != State::Running);
    let restarted = fixture.send(Request::Free);
    kill(background, None).unwrap();
    drop(connection);
    until("the script's child is gone", || kill(background, None).err());
    assert_eq!(fixture.send(Request::Status), restarted);
}

#[test]
fn a_script_has_no_exit_code_if_the_container_stops() {
    let fixture = Fixture::started(&graceful());
    let (mut connection, _) = start_script(&fixture);
    fixture.signal(Signal::SIGTERM);
    let mut events = Vec::new();
    std::io::Read::read_to_end(&mut connection, &mut events).unwrap();
    let events = String::from_utf8_lossy(&events);
    assert!(
        events.contains("of the script") && events.contains("stopped before it had finished"),
        "{events}"
    );
    assert!(!fixture.ended().1.contains("of the script"));
}
