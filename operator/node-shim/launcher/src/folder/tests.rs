use std::os::unix::fs::MetadataExt as _;

use netsplit_container::command_line::CommandLine;
use netsplit_shim_protocol::launch::Sidecar;

use super::*;
use crate::patches::tests::append;

fn launch(config: &str, init: &str) -> Launch {
    let file = |path: &str, mode, text: &str| File { path: path.to_owned(), mode, contents: text.into() };
    Launch {
        files: vec![file("config/a b", 0o644, config), file("data/signed", 0o600, config)],
        environment: vec![("WORD".to_owned(), "a=\nb".to_owned())],
        init: vec![["sh", "-c", init].map(str::to_owned).to_vec()],
        sidecars: vec![Sidecar {
            name: "app".to_owned(),
            command: vec!["node".to_owned()],
            port: Some(9),
            ..Sidecar::default()
        }],
        command: vec!["node".to_owned()],
        ..Launch::default()
    }
}

#[test]
fn init_runs_once_for_each_new_folder_and_files_change_only_when_they_are_given_anew() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let read =
        || ["config/a b", "data/signed", "runs"].map(|path| fs::read_to_string(folder.join(path)).unwrap());
    let init = "printf x >>runs; printf + >>'config/a b'";
    let failed = prepare(&launch("1", "printf half >>runs; false"), folder, append).unwrap_err().message;
    assert!(failed.starts_with("step 1 (`sh`) of `init` has failed"), "{failed}");
    for _ in 0..2 {
        prepare(&launch("1", init), folder, append).unwrap();
        assert_eq!(read(), ["1+", "1", "x"]);
    }
    prepare(&launch("2", init), folder, append).unwrap();
    assert_eq!(read(), ["2", "1", "x"]);
    forget(folder).unwrap();
    prepare(&launch("3", init), folder, append).unwrap();
    assert_eq!(read(), ["3+", "3", "x"]);
}

#[test]
fn the_init_of_a_sidecar_runs_once_and_its_failure_empties_only_a_new_folder() {
    let folder = tempfile::tempdir().unwrap();
    let runs = |name: &str, end: &str| {
        let mut launch = launch("1", "printf node, >>runs");
        launch.sidecars[0].name = name.to_owned();
        launch.sidecars[0].init =
            vec![vec!["sh".into(), "-c".into(), format!("printf {name}, >>runs; {end}")]];
        assert_eq!(prepare(&launch, folder.path(), append).is_ok(), end == "true");
        fs::read_to_string(folder.path().join("runs")).unwrap()
    };
    for end in ["false", "true", "true"] {
        assert_eq!(runs("app", end), "node,app,");
    }
    runs("added", "false");
    assert_eq!(runs("added", "true"), "node,app,added,added,");
    forget(folder.path()).unwrap();
    assert_eq!(runs("app", "true"), "node,app,");
}

#[test]
fn the_init_of_the_own_process_runs_once_after_that_of_the_sidecars() {
    let folder = tempfile::tempdir().unwrap();
    let log = |word: &str| vec![vec!["sh".into(), "-c".into(), format!("printf {word}, >>runs")]];
    let mut launch = Launch { own_init: log("own"), ..launch("1", "printf chain, >>runs") };
    launch.sidecars[0].init = log("app");
    for _ in 0..2 {
        prepare(&launch, folder.path(), append).unwrap();
        assert_eq!(fs::read_to_string(folder.path().join("runs")).unwrap(), "chain,app,own,");
    }
}

#[test]
fn an_empty_folder_is_created_with_its_mode() {
    let folder = tempfile::tempdir().unwrap();
    let files = vec![File { path: "data".to_owned(), mode: 0o40700, contents: Vec::new() }];
    prepare(&Launch { files, ..Launch::default() }, folder.path(), append).unwrap();
    assert_eq!(fs::metadata(folder.path().join("data")).unwrap().mode(), 0o40700);
}

#[test]
fn what_a_node_deletes_of_a_ceremonys_result_returns_only_with_new_data() {
    for has_ceremony in [true, false] {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let mut launch = launch("1", "true");
        launch.files.push(File { path: "empty".to_owned(), mode: 0o40700, contents: Vec::new() });
        launch.files.extend(has_ceremony.then(File::end_of_result));
        let paths = ["config/a b", "data/signed", "empty"].map(|path| folder.join(path));
        let start = || {
            prepare(&launch, folder, append).unwrap();
            paths.each_ref().map(|path| path.exists())
        };
        assert_eq!(start(), [true; 3]);
        for path in &paths {
            remove(path).unwrap();
        }
        assert_eq!(start(), [!has_ceremony; 3]);
        forget(folder).unwrap();
        assert_eq!(start(), [true; 3]);
    }
}

#[test]
fn only_a_node_that_was_stored_with_files_below_its_home_goes_without_the_variable_for_them() {
    let unset_after_start = |folder: &Path| {
        let launch = launch("", "mkdir -p .config");
        prepare(&launch, folder, append).unwrap();
        let command = CommandLine::of(&launch, &launch.command, folder, None).build().unwrap();
        let unset = command.get_envs().filter(|(_, value)| value.is_none());
        unset
            .map(|(name, _)| name.display().to_string())
            .filter(|name| name.starts_with("XDG_"))
            .collect::<Vec<_>>()
    };
    let (new, stored) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fs::create_dir_all(stored.path().join(".local/share/chain")).unwrap();
    for _ in 0..2 {
        assert_eq!(unset_after_start(new.path()), [""; 0]);
        assert_eq!(unset_after_start(stored.path()), ["XDG_DATA_HOME"]);
    }
    forget(stored.path()).unwrap();
    assert_eq!(unset_after_start(stored.path()), [""; 0]);
}
