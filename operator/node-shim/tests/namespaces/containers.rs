//! What a process sees in a container, and what it leaves behind.

use std::{
    fs::{self, Permissions},
    os::unix::{
        fs::{PermissionsExt as _, chown, symlink},
        process::{CommandExt as _, ExitStatusExt as _},
    },
    path::Path,
    process::{Command, Stdio},
    thread,
};

use netsplit_container::image_root::{Layout, Root, remove_layers, trial};
use netsplit_testkit::until_some;
use nix::{
    libc::SIGKILL,
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    sys::{prctl::set_pdeathsig, signal::Signal},
    unistd::{Uid, geteuid, gethostname, setfsuid},
};

use crate::lab::{LIMIT, Lab, NAMESPACE_VARIABLE, NOBODY, as_root_and_as_user, run, shell, variables, write};

fn listing(folder: &Path) -> String {
    run(Command::new("find").arg(folder).args(["-printf", "%p %m %s %T@ %C@\n"]))
}

#[test]
fn a_layer_belongs_to_one_container_and_survives_a_kill() {
    as_root_and_as_user(|lab| {
        lab.install(&["/bin/rm", "/bin/mkdir"]);
        lab.put("srv/old/file", 0o644, "old\n");
        lab.put("version", 0o644, "1\n");
        let before = listing(&lab.image);
        let (one, other) = (lab.mount("one"), lab.mount("other"));
        let script = "echo 2 >>/version; rm -r /srv/old; mkdir /srv/old; echo t >/tmp/t; echo s >/dev/shm/s; \
            echo shared >data/f; kill -9 $$";
        assert_eq!(lab.command(&one, script).status().unwrap().signal(), Some(SIGKILL));
        assert_eq!(
            lab.sh(&one, "cat /version /tmp/t /dev/shm/s; echo /srv/old/*"),
            "1\n2\nt\ns\n/srv/old/*\n"
        );
        let unchanged = "test ! -e /tmp/t; test ! -e /dev/shm/s; cat /version /srv/old/file data/f";
        assert_eq!(lab.sh(&other, unchanged), "1\nold\nshared\n");
        assert_eq!(fs::read_to_string(lab.folder.join("data/f")).unwrap(), "shared\n");

        let ended = one.entry().clone();
        drop(one);
        // This takes the number of the closed descriptor.
        let _host = fs::File::open("/proc/self/ns/mnt").unwrap();
        assert!(
            ended.command(&shell(":"), &[], &lab.folder).unwrap_err().contains("cannot open the container")
        );
        assert_eq!(lab.sh(&lab.mount("one"), unchanged), "1\nold\nshared\n");
        assert_eq!(listing(&lab.image), before);
    });
}

#[test]
fn a_container_sees_only_its_folder_even_if_the_image_has_links_in_place_of_mount_points() {
    as_root_and_as_user(|lab| {
        let host = lab.scratch.join("host");
        write(&host.join("hosts"), 0o644, "the host's");
        for point in ["proc", "sys", "dev", "etc", "tmp"] {
            lab.link(point, &host);
        }
        let before = listing(&host);
        let root =
            Root::mount(&Layout { address: Some([10, 1, 2, 3].into()), ..lab.layout("node") }).unwrap();
        let script = "echo ../*; test ! -e /../../bin/cp; test -d /sys/kernel; test -c /dev/tty; : </dev/ptmx; \
            echo lost >/dev/null; cat /etc/resolv.conf /etc/hosts >/dev/stdout";
        let output = lab.sh(&root, script);
        assert!(output.starts_with("../node\n127.0.0.1 localhost\n"), "{output}");
        assert!(output.ends_with(&format!("10.1.2.3 {}\n", gethostname().unwrap().display())), "{output}");
        assert_eq!(listing(&host), before);
    });
}

#[test]
fn the_images_user_and_variables_apply() {
    as_root_and_as_user(|lab| {
        lab.install(&["/usr/bin/id", "/usr/bin/env"]);
        lab.put("etc/passwd", 0o644, "root:x:0:0::/root:/bin/sh\napp:x:1025:7::/home/app:/bin/sh\n");
        let environment =
            [("PATH", "/usr/bin:/bin"), ("A", "image"), ("B", "image"), ("XDG_DATA_HOME", "/x")];
        let layout = Layout {
            user: (1025, 7),
            environment: variables(&environment),
            has_own_home: true,
            ..lab.layout("app")
        };
        let (app, plain) = (Root::mount(&layout).unwrap(), lab.mount("plain"));
        let home = lab.folder.display();
        let script = "id -u; id -g; pwd; echo x >/new; echo x >data/new; cat /etc/passwd";
        let users = format!("root:x:0:0::/root:/bin/sh\napp:x:1025:7::{home}:/bin/sh\n");
        assert_eq!(lab.sh(&app, script), format!("1025\n7\n{home}\n{users}"));
        assert!(lab.sh(&plain, script).starts_with(&format!("0\n0\n{home}\nroot:x:0:0::/root:")));

        let own = variables(&[("B", "own")]);
        let env = |root: &Root| run(&mut root.entry().command(&["env".into()], &own, &lab.folder).unwrap());
        assert_eq!(env(&app), format!("A=image\nB=own\nHOME={home}\nPATH=/usr/bin:/bin\nXDG_DATA_HOME=/x\n"));
        assert!(env(&plain).ends_with("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n"));
    });
}

#[test]
#[allow(unsafe_code, reason = "the backend also runs code between fork and exec")]
fn a_step_can_run_before_the_entry_and_its_parent_death_signal_lasts() {
    as_root_and_as_user(|lab| {
        let root = Root::mount(&Layout { user: (1025, 1025), ..lab.layout("node") }).unwrap();
        let image = lab.image.clone();
        let step = move || {
            // The image's folder exists only on the host. Rust does not allocate for a short path.
            fs::metadata(&image)?;
            Ok(set_pdeathsig(Signal::SIGKILL)?)
        };
        // SAFETY: the step only makes system calls.
        let prepare = |command: &mut Command| unsafe {
            command.pre_exec(step);
        };
        let mut command = root.entry().command_after(&["cat".into()], &[], &lab.folder, prepare).unwrap();
        let mut child = thread::spawn(move || command.stdin(Stdio::piped()).spawn().unwrap()).join().unwrap();
        let status = until_some("the child dies with its thread", LIMIT, || child.try_wait().unwrap());
        assert_eq!(status.signal(), Some(SIGKILL));
    });
}

fn with_files(lab: &Lab, paths: &[&str]) -> Layout {
    let source = lab.scratch.join("build");
    write(&source, 0o750, "#!/bin/sh\necho built\n");
    Layout { files: paths.iter().map(|path| (path.into(), source.clone())).collect(), ..lab.layout("node") }
}

#[test]
fn files_follow_the_images_links_only_inside_the_image() {
    as_root_and_as_user(|lab| {
        lab.install(&["/usr/bin/stat"]);
        let host = lab.scratch.join("host");
        write(&host.join("file"), 0o644, "the host's");
        lab.link("bin/applet", "cat");
        lab.link("opt/current", "/releases/1");
        lab.link("absolute", &host);
        lab.link("relative", "../../../host");
        lab.link("last", host.join("file"));
        let before = (listing(&host), listing(&lab.image));
        let paths = ["/bin/applet", "/opt/current/bin/node", "/absolute/file", "/relative/file", "/last"];
        let root = Root::mount(&with_files(lab, &paths)).unwrap();
        let script = "applet | cat; /releases/1/bin/node; ../host/file; /host/file; stat -c %a /last";
        assert_eq!(lab.sh(&root, script), "built\n".repeat(4) + "750\n");
        assert_eq!((listing(&host), listing(&lab.image)), before);
    });
}

#[test]
fn a_file_that_would_not_be_seen_is_refused() {
    as_root_and_as_user(|lab| {
        lab.link("out", format!("/proc/{}/root{}", std::process::id(), lab.scratch.display()));
        lab.link("cycle", "cycle");
        let in_folder = lab.folder.join("new");
        for (path, expected) in [
            ("/out/new", "hidden by the mount at /proc"),
            (in_folder.to_str().unwrap(), "hidden by the mount at /"),
            ("/bin", "Is a directory"),
            ("/cycle/new", "Too many levels"),
            ("bin/new", "not the absolute path"),
        ] {
            let error = Root::mount(&with_files(lab, &[path])).unwrap_err().to_string();
            assert!(
                error.contains(&format!("to {path} in the image")) && error.contains(expected),
                "{error}"
            );
        }
        assert!(!lab.scratch.join("new").exists() && !in_folder.exists());
        let folder = Layout { files: vec![("/new".into(), lab.folder.clone())], ..lab.layout("node") };
        assert!(Root::mount(&folder).unwrap_err().to_string().ends_with("it is not a regular file"));
    });
}

/// Changes the layer in every way, and checks that the next two containers have the changes.
fn assert_resumes(lab: &Lab, layout: &Layout) {
    lab.install(&["/bin/rm", "/bin/mkdir", "/bin/ln"]);
    lab.put("srv/old/file", 0o644, "old\n");
    lab.put("gone", 0o644, "old\n");
    lab.put("build", 0o644, "released\n");
    let [build, of_host] = ["build", "of-host"].map(|name| lab.scratch.join(name));
    write(&build, 0o644, "local\n");
    write(&of_host, 0o644, "untouched");
    let mut root = Root::mount(&Layout { files: vec![("/build".into(), build)], ..layout.clone() }).unwrap();
    let script = "rm -r /srv/old /gone; mkdir /srv/old; echo block >/srv/old/new; ln -s /srv/old/new /link";
    lab.sh(&root, &format!("{script}; ln -sf {} /etc/hosts", of_host.display()));
    for _ in 0..2 {
        root.save_layer().unwrap();
        drop(root);
        root = Root::resume(layout).unwrap();
        let seen = lab.sh(&root, "test ! -e /gone; echo /srv/old/*; cat /link /build");
        assert_eq!(seen, "/srv/old/new\nblock\nreleased\n");
        assert_eq!(root.data_in_layer().unwrap(), Some("/srv/old/new".into()));
    }
    assert_eq!(fs::read_to_string(of_host).unwrap(), "untouched");
}

#[test]
fn a_later_container_resumes_with_the_layer_but_without_the_files_of_the_host() {
    as_root_and_as_user(|lab| assert_resumes(lab, &lab.layout("node")));
}

#[test]
fn a_layer_moves_to_another_image_unless_it_hides_a_program() {
    as_root_and_as_user(|lab| {
        lab.put("opt/node", 0o755, "released\n");
        let other = Layout { image: lab.scratch.join("other"), ..lab.layout("node") };
        run(Command::new("cp").arg("-r").args([&lab.image, &other.image]));
        lab.sh(&lab.mount("node"), "echo block >/blocks");
        assert_eq!(lab.sh(&Root::resume(&other).unwrap(), "cat /blocks; echo own >/opt/node"), "block\n");
        let refused = Root::resume(&lab.layout("node")).unwrap_err().to_string();
        assert!(refused.starts_with("the node has changed /opt/node"), "{refused}");
        assert_eq!(lab.sh(&Root::resume(&other).unwrap(), "cat /blocks /opt/node"), "block\nown\n");
    });
}

#[test]
fn the_layer_is_kept_in_memory_if_its_folder_is_on_an_overlayfs() {
    as_root_and_as_user(|lab| {
        let none = None::<&str>;
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
        fs::create_dir("memory").unwrap();
        mount(none, "memory", Some("tmpfs"), MsFlags::empty(), none).unwrap();
        for name in ["lower", "upper", "work", "job"] {
            fs::create_dir(Path::new("memory").join(name)).unwrap();
        }
        let options = "lowerdir=memory/lower,upperdir=memory/upper,workdir=memory/work";
        mount(none, "memory/job", Some("overlay"), MsFlags::empty(), Some(options)).unwrap();

        let root = Root::mount(&Layout { layer: "memory/job/layer".into(), ..lab.layout("node") }).unwrap();
        lab.sh(&root, "echo kept >/file");
        assert_eq!(lab.sh(&root, "cat /file"), "kept\n");
        assert!(!Path::new("memory/job/layer/upper/file").exists());
        assert_resumes(lab, &Layout { layer: "memory/job/saved".into(), ..lab.layout("node") });
    });
}

#[test]
fn the_trial_passes_only_with_the_right_to_mount_and_to_change_the_user() {
    as_root_and_as_user(|lab| {
        let scratch = lab.scratch.join("trial");
        trial(&scratch).unwrap();
        assert_eq!(fs::read_dir(&scratch).unwrap().count(), 0);
        // Each user namespace has its own limits. Those of the machine stay as they are.
        if std::env::var_os(NAMESPACE_VARIABLE).is_some() {
            for (limit, step) in
                [("user", "enter a container as another user"), ("mnt", "create a mount namespace")]
            {
                fs::write(format!("/proc/sys/user/max_{limit}_namespaces"), "0").unwrap();
                let error = trial(&scratch).unwrap_err().to_string();
                assert!(error.starts_with(&format!("cannot {step}")), "{error}");
            }
        }
    });
}

#[test]
fn layers_are_removed_although_their_owner_has_locked_a_folder() {
    let scratch = tempfile::tempdir().unwrap();
    if geteuid().is_root() {
        chown(&scratch, Some(NOBODY), None).unwrap();
        // This takes the right to ignore permissions from this thread alone.
        setfsuid(Uid::from_raw(NOBODY));
    }
    let (layers, other) = (scratch.path().join("layers"), scratch.path().join("other"));
    write(&layers.join("a/b/file"), 0, "");
    fs::create_dir(&other).unwrap();
    symlink(&other, layers.join("a/b/link")).unwrap();
    for (folder, mode) in [(layers.join("a/b"), 0o500), (layers.join("a"), 0), (other.clone(), 0o500)] {
        fs::set_permissions(folder, Permissions::from_mode(mode)).unwrap();
    }
    for _ in 0..2 {
        remove_layers(&layers).unwrap();
    }
    assert!(!layers.exists());
    assert_eq!(other.metadata().unwrap().permissions().mode() & 0o777, 0o500);
}
