//! The launcher and the subreaper, which start a node's processes in its containers.

use std::{
    fs,
    io::Write as _,
    os::{
        fd::OwnedFd,
        unix::{net::UnixStream, process::CommandExt as _},
    },
    path::PathBuf,
    process::{Child, Command, ExitStatus},
    time::SystemTime,
};

use netsplit_container::image_root::{FOLDER_VARIABLE, Layout, Root};
use netsplit_interposer::frame;
use netsplit_launcher::{control, subreaper::WITH_LAUNCH_FILE};
use netsplit_shim_protocol::{
    ProcessFault,
    exits::{self, Exit},
    launch::{Launch, MAIN_PROCESS, RECORDS, Sidecar},
    launch_error::LaunchError,
    processes::{self, Suspension},
    script::{Event, MAX_EVENT_BYTES, Script},
};
use netsplit_testkit::{until, until_some};
use nix::{
    sys::stat::Mode,
    unistd::{Pid, mkfifo},
};

use crate::lab::{LIMIT, Lab, as_root_and_as_user, shell, variables};

/// Returns a script that runs `first`, waits without a child process, and runs `on_term` at SIGTERM.
fn waiting(first: &str, on_term: &str) -> Vec<String> {
    shell(&format!("trap '{on_term}' TERM; exec 3<>still; {first}; while :; do read x <&3; done"))
}

fn records(lab: &Lab) -> PathBuf {
    lab.folder.join(RECORDS)
}

/// Mounts and publishes a container, whose variable `IMAGE` is `image`.
fn publish(lab: &Lab, container: &str, image: &str) -> Root {
    let environment = variables(&[("IMAGE", image)]);
    let root = Root::mount(&Layout { user: (1025, 1025), environment, ..lab.layout(image) }).unwrap();
    root.entry().publish(&lab.scratch.join("entries"), container).unwrap();
    root
}

fn shim(lab: &Lab) -> Command {
    let mut command = lab.shim();
    command.current_dir(&lab.folder).env(FOLDER_VARIABLE, lab.scratch.join("entries")).env("IMAGE", "host");
    command
}

struct Node<'a> {
    lab: &'a Lab,
    launcher: Child,
}

impl<'a> Node<'a> {
    fn start(lab: &'a Lab, launch: &Launch) -> Self {
        if !lab.folder.join("still").exists() {
            mkfifo(&lab.folder.join("still"), Mode::S_IRWXU).unwrap();
        }
        fs::write(lab.scratch.join("launch"), launch.encode()).unwrap();
        let log = fs::File::create(lab.scratch.join("log")).unwrap();
        let mut command = shim(lab);
        command
            .args(["--launch", "../launch"])
            .process_group(0)
            .env(processes::FOLDER_VARIABLE, records(lab));
        Self { lab, launcher: command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap() }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.lab.scratch.join("log")).unwrap()
    }

    fn until_logged(&self, text: &str) {
        until(text, LIMIT, || self.log().contains(text));
    }

    fn ended(&mut self) -> ExitStatus {
        until_some("the launcher exits", LIMIT, || self.launcher.try_wait().unwrap())
    }

    fn stop(&mut self) -> Vec<Exit> {
        control::stop(Pid::from_raw(self.launcher.id().cast_signed())).unwrap();
        self.ended();
        exits::decode(&exits::read(&records(self.lab)).unwrap()).unwrap()
    }
}

impl Drop for Node<'_> {
    fn drop(&mut self) {
        // A failing test shows this.
        println!("{}", self.log());
        self.launcher.kill().unwrap();
        self.launcher.wait().unwrap();
    }
}

/// Runs a script inside the node, and returns its output or the reason why it did not run.
fn run_script(lab: &Lab, words: Vec<String>) -> Result<String, String> {
    let (mut ours, theirs) = UnixStream::pair().unwrap();
    ours.set_read_timeout(Some(LIMIT)).unwrap();
    ours.write_all(&Script { words, environment: Vec::new() }.encode()).unwrap();
    let arguments = ["--script", WITH_LAUNCH_FILE, "../launch"];
    assert!(shim(lab).args(arguments).stdin(OwnedFd::from(theirs)).status().unwrap().success());
    let mut output = Vec::new();
    loop {
        match frame::read(&ours, MAX_EVENT_BYTES).unwrap() {
            Event::Output(bytes) => output.extend(bytes),
            Event::NotRun(why) => return Err(why),
            Event::Finished => return Ok(String::from_utf8(output).unwrap()),
            Event::Started | Event::Exited(_) => {}
        }
    }
}

#[test]
fn each_process_runs_in_its_container_and_a_restarted_sidecar_in_its_new_one() {
    as_root_and_as_user(|lab| {
        lab.link("usr/local/bin/chaind", "/bin/sh");
        lab.put("made", 0o644, "");
        let _roots = [publish(lab, MAIN_PROCESS, "main"), publish(lab, "app", "app1")];
        let report = waiting("echo $IMAGE has $(cat /made).", "exit 3");
        let sidecar = |name: &str, image: Option<&str>| Sidecar {
            name: name.to_owned(),
            command: report.clone(),
            image: image.map(str::to_owned),
            init: vec![shell(&format!("echo {name} >>/made; printf prepared >&2"))],
            port: None,
        };
        let launch = Launch {
            init: vec![shell("echo init >>/made")],
            sidecars: vec![sidecar("plain", None), sidecar("app", Some("app:1"))],
            command: [&["chaind".to_owned()], &report[1..]].concat(),
            environment: variables(&[("NETSPLIT_ISOLATE_HOME", "1")]),
            ..Launch::default()
        };
        let mut node = Node::start(lab, &launch);
        node.until_logged("[sidecar plain] prepared\n[sidecar app] prepared\n");
        node.until_logged("[sidecar plain] main has init plain.\n");
        node.until_logged("[sidecar app] app1 has app.\n");
        until("the node runs", LIMIT, || node.log().lines().any(|line| line == "main has init plain."));
        let script = run_script(lab, shell("echo $IMAGE $(cat /made) $NETSPLIT_PROGRAM"));
        assert_eq!(script.unwrap(), "main init plain /usr/local/bin/chaind\n");
        assert!(run_script(lab, vec!["cp".into()]).unwrap_err().contains("the image has no such program"));
        assert!(!records(lab).join("passwd").exists());

        let until_time = SystemTime::now() + 3 * LIMIT;
        let ended = Suspension { process: "app".into(), fault: ProcessFault::Ended, until: until_time };
        processes::write_suspensions(&records(lab), &[ended]).unwrap();
        until("the sidecar exits", LIMIT, || !exits::read(&records(lab)).unwrap().is_empty());
        let _upgraded = publish(lab, "app", "app2");
        processes::write_suspensions(&records(lab), &[]).unwrap();
        node.until_logged("[sidecar app] app2 has .\n");
        let exits = node.stop();
        let codes: Vec<_> = exits.iter().map(|exit| (exit.process.as_str(), exit.status.code())).collect();
        assert_eq!(codes, ["app", "node", "app", "plain"].map(|name| (name, Some(3))));
    });
}

#[test]
fn nothing_runs_on_the_host_if_the_entry_or_the_program_is_missing() {
    as_root_and_as_user(|lab| {
        let touch = ["touch", "ran"].map(str::to_owned).to_vec();
        let launch = Launch { command: touch.clone(), ..Launch::default() };
        let failure = || {
            let mut node = Node::start(lab, &launch);
            (node.ended().code().unwrap() as u8, node.log())
        };
        let (code, log) = failure();
        assert!(
            code == LaunchError::NOT_STARTED && log.contains("cannot find the container of `node`"),
            "{log}"
        );
        assert!(run_script(lab, touch).unwrap_err().starts_with("cannot find the container of `node`"));
        let _root = publish(lab, MAIN_PROCESS, "main");
        let (code, log) = failure();
        assert!(code == LaunchError::NOT_FOUND && log.contains("the image has no such program"), "{log}");
        assert!(!lab.folder.join("ran").exists());
    });
}

#[test]
fn a_shutdown_finds_the_exit_of_a_child_and_its_panic_in_a_rotated_log_of_the_layer() {
    as_root_and_as_user(|lab| {
        lab.install(&["/bin/mv"]);
        // No descriptor leads to the new file, so only its name does.
        let on_term = "mv /errors /old; sh -c \"echo panic: closed channel >/errors\"; exit 2";
        lab.put("child", 0o755, &waiting("exec 2>>/errors; echo child runs", on_term)[2]);
        let _root = publish(lab, MAIN_PROCESS, "main");
        let command = shell("trap : TERM; sh /child; exit 0");
        let mut node = Node::start(lab, &Launch { command, ..Launch::default() });
        node.until_logged("child runs");
        let exits = node.stop();
        assert!(exits.iter().any(|exit| exit.child_of.is_some() && exit.is_crash()), "{exits:?}");
    });
}

/// This has to wait until a notice would have been written.
mod extended {
    use std::{thread, time::Duration};

    use super::*;

    #[test]
    fn tail_is_stale_only_after_its_file_in_the_layer_is_rotated() {
        as_root_and_as_user(|lab| {
            lab.install(&["/usr/bin/tail", "/bin/mv"]);
            let root = publish(lab, MAIN_PROCESS, "main");
            let command = shell("echo line >/node.log; exec tail -f /node.log");
            let node = Node::start(lab, &Launch { command, ..Launch::default() });
            node.until_logged("passes through `tail`");
            thread::sleep(Duration::from_secs(3));
            assert!(!node.log().contains("rotated"));
            lab.sh(&root, "mv /node.log /old.log");
            node.until_logged("has been rotated");
        });
    }
}
