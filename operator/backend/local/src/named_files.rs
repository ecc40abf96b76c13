//! Finds the programs and scripts that a node's commands name. They are part of the node's version.
//!
//! Other files must be excluded: a node may write to a log or a database that its command names, which would
//! then look like a new version. Files in the node's own folder are excluded too. They come from the
//! testnet's spec or from the node itself, and may not exist yet when its process starts.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::files::{ELF, SHEBANG, begins_with, is_program};

const SCRIPT_EXTENSIONS: [&str; 14] =
    ["bash", "cjs", "exs", "jar", "js", "lua", "mjs", "php", "pl", "py", "pyz", "rb", "sh", "ts"];
/// The interpreters whose next argument counts as a script, whatever its name. Node.js is left out, because
/// chains also call their programs `node`.
const INTERPRETERS: [&str; 6] = ["bash", "dash", "perl", "python", "ruby", "sh"];
/// The characters besides white space that separate paths in a shell's command line, in `--script=PATH` and
/// in a class path.
const SEPARATORS: [char; 12] = [';', '&', '|', '(', ')', '<', '>', '"', '\'', '=', ':', ','];

/// Returns the programs and scripts that the commands name, except those in `folder`, which is the node's
/// own. Programs without a path are looked up in the folders of `search`.
pub(super) fn find(commands: &[Vec<String>], folder: &Path, search: &[PathBuf]) -> BTreeSet<PathBuf> {
    let mut found = BTreeSet::new();
    for command in commands {
        let mut previous = "";
        for (place, word) in command.iter().enumerate() {
            // A word with spaces is usually the command line of `sh -c`.
            let may_name_programs = place == 0 || word.contains(char::is_whitespace);
            for name in names_in(word) {
                if name.starts_with('/') {
                    let file = Path::new(name);
                    if file.is_file() && (place == 0 || is_interpreter(previous) || is_code(file)) {
                        found.insert(file.to_owned());
                    }
                } else if may_name_programs && !name.contains('/') {
                    found.extend(search.iter().map(|dir| dir.join(name)).find(|file| is_program(file)));
                }
                previous = name;
            }
        }
    }
    found.retain(|file| file.is_absolute() && !file.starts_with(folder));
    found
}

fn names_in(word: &str) -> Vec<&str> {
    if word.starts_with('/') && Path::new(word).is_file() {
        return vec![word];
    }
    let parts = word.split(|one: char| one.is_whitespace() || SEPARATORS.contains(&one));
    parts.filter(|part| !part.is_empty()).collect()
}

/// Checks whether a word names an interpreter. It may include a path and a version, as in
/// `/usr/bin/python3.12`.
fn is_interpreter(word: &str) -> bool {
    let name = word.rsplit('/').next().unwrap_or_default();
    INTERPRETERS.contains(&name.trim_end_matches(|one: char| one.is_ascii_digit() || one == '.'))
}

/// Checks whether a file is a program or a script. The file's mode is ignored, because on some file systems
/// every file is executable.
fn is_code(file: &Path) -> bool {
    let extension = file.extension().and_then(|extension| extension.to_str());
    extension.is_some_and(|extension| SCRIPT_EXTENSIONS.contains(&extension))
        || [SHEBANG, ELF].iter().any(|start| begins_with(file, start))
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt as _};

    use super::*;

    /// Returns the names of the files that are found for one command. In the command, `@` stands for a folder
    /// with some files.
    fn found(command: &[&str]) -> Vec<String> {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path();
        fs::create_dir(root.join("own")).unwrap();
        for (name, contents) in [
            ("app.py", "pass"),
            ("app.jar", "PK"),
            ("my start", "#!/bin/sh"),
            ("plain", "echo"),
            ("server", "\x7fELF"),
            ("node.log", "started"),
            ("own/given.py", "pass"),
        ] {
            fs::write(root.join(name), contents).unwrap();
            fs::set_permissions(root.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        let words: Vec<String> =
            command.iter().map(|word| word.replace('@', root.to_str().unwrap())).collect();
        let files = find(&[words], &root.join("own"), &[root.to_owned()]);
        files.iter().map(|file| file.strip_prefix(root).unwrap().display().to_string()).collect()
    }

    #[test]
    fn programs_and_scripts_are_found_wherever_a_command_names_them() {
        assert_eq!(found(&["server", "--script=@/app.py"]), ["app.py", "server"]);
        assert_eq!(found(&["java", "-cp", "@/app.jar:@/absent.jar"]), ["app.jar"]);
        assert_eq!(found(&["env", "@/my start"]), ["my start"]);
        assert_eq!(found(&["python3.12", "@/plain"]), ["plain"]);
        assert_eq!(found(&["sh", "-c", "'@/app.py' & exec server >@/node.log"]), ["app.py", "server"]);
    }

    #[test]
    fn data_and_the_files_of_the_nodes_own_folder_are_left_out() {
        assert!(found(&["absent", "--log", "@/node.log", "@/plain", "server", "@"]).is_empty());
        assert!(found(&["python3", "@/own/given.py", "given.py"]).is_empty());
    }
}
