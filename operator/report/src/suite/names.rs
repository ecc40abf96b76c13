//! Gives each experiment of a suite a unique name and folder.

use std::collections::BTreeSet;

use super::Member;

/// The maximum length of a folder's name. File systems allow 255 bytes.
const MAX_CHARACTERS: usize = 120;

/// Returns a unique name for each experiment.
///
/// Experiments that share a name become `NAME@FILE`, with the shortest suffix of the file's path that
/// distinguishes them. The name is then the same in another checkout, so two suites can be compared.
pub(super) fn unique(members: &[Member]) -> Vec<String> {
    let name = |(place, member): (usize, &Member)| {
        let is_namesake =
            |(other, it): &(usize, &Member)| *other != place && it.experiment == member.experiment;
        let others: Vec<&str> =
            members.iter().enumerate().filter(is_namesake).map(|(_, it)| it.file.as_str()).collect();
        if others.is_empty() {
            return member.experiment.clone();
        }
        let is_unique = |end: &&str| others.iter().all(|other| suffixes(other).all(|theirs| theirs != *end));
        format!("{}@{}", member.experiment, suffixes(&member.file).find(is_unique).unwrap_or(&member.file))
    };
    members.iter().enumerate().map(name).collect()
}

/// Returns the suffixes of a path. For `a/b/c`, these are `c`, `b/c` and `a/b/c`.
fn suffixes(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').map(|(slash, _)| &path[slash + 1..]).chain([path])
}

/// Returns a unique folder name for each name, using only characters that are safe in links and in CI
/// artifacts.
pub(super) fn folders(names: &[String]) -> Vec<String> {
    let mut taken = BTreeSet::new();
    let folder = |name: &String| {
        let plain = |c: char| {
            if c.is_ascii_alphanumeric() || "-.@".contains(c) { c.to_ascii_lowercase() } else { '_' }
        };
        let stem: String = name.chars().take(MAX_CHARACTERS).map(plain).collect();
        let mut folder = stem.clone();
        let mut number = 1;
        while !taken.insert(folder.clone()) {
            number += 1;
            folder = format!("{stem}_{number}");
        }
        folder
    };
    names.iter().map(folder).collect()
}

/// Returns the name of one run. `repeat` starts at 0.
pub(super) fn of_run(name: &str, repeat: usize, repeats: usize) -> String {
    if repeats == 1 { name.to_owned() } else { format!("{name}, run {}", repeat + 1) }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::member, *};

    #[test]
    fn namesakes_get_the_end_of_their_file_and_never_one_folder() {
        let files = ["/ci/a/x.yaml", "/ci/b/x.yaml", "x.yaml", "ci/y z.yaml", "ci/y#z.yaml"];
        let mut members = files.map(|file| member("e", file)).to_vec();
        members.push(member("alone", "x.yaml"));
        let names = unique(&members);
        assert_eq!(names, ["e@a/x.yaml", "e@b/x.yaml", "e@x.yaml", "e@y z.yaml", "e@y#z.yaml", "alone"]);
        let expected = ["e@a_x.yaml", "e@b_x.yaml", "e@x.yaml", "e@y_z.yaml", "e@y_z.yaml_2", "alone"];
        assert_eq!(folders(&names), expected);
    }
}
