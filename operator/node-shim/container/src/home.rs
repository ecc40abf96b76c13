//! Gives a node its own home folder even if its programs ignore `HOME`, and read /etc/passwd instead. It also keeps an
//! image's variables from leading a node away from the files that it has there.

use std::{fs, io, path::Path};

use netsplit_shim_protocol::launch::RECORDS;
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    unistd::getuid,
};

use crate::image_root;

/// The variable with which a Chain or a group asks for this.
const VARIABLE: &str = "NETSPLIT_ISOLATE_HOME";
pub(crate) const USERS: &str = "/etc/passwd";
/// The file that lists the variables of an image which this node does not get.
pub const UNSET_VARIABLES: &str = ".netsplit/unset-variables";

/// Returns the variables of an image that commands in this folder do not get.
pub(crate) fn unset_variables(folder: &Path) -> Result<Vec<String>, String> {
    let record = folder.join(UNSET_VARIABLES);
    match fs::read_to_string(&record) {
        Ok(names) => Ok(names.lines().map(str::to_owned).collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(format!("cannot read {}: {error}", record.display())),
    }
}

/// Returns whether a node's environment asks for a home of its own in /etc/passwd.
pub fn wants_own_home(environment: &[(String, String)]) -> bool {
    environment.iter().any(|(name, value)| name == VARIABLE && value == "1")
}

/// If the node's environment asks for it, shows this process and its children a copy of /etc/passwd in which
/// `folder` is their home.
pub fn isolate(environment: &[(String, String)], folder: &Path) -> Result<(), String> {
    // A container on one machine has got the changed file together with its layer.
    if !wants_own_home(environment) || image_root::published_folder().is_some() {
        return Ok(());
    }
    mount_copy(folder).map_err(|error| {
        format!(
            "cannot give the node its own {USERS}: {error}; set {VARIABLE} to 0 in the group's `env`, or in a pod \
             choose a `user` that the image does not list"
        )
    })
}

fn mount_copy(folder: &Path) -> io::Result<()> {
    const NONE: Option<&str> = None;
    let Some(changed) = changed_users(getuid().as_raw(), folder)? else { return Ok(()) };
    let copy = folder.join(RECORDS).join("passwd");
    fs::write(&copy, changed)?;
    unshare(CloneFlags::CLONE_NEWNS)?;
    // Without this, the next mount could propagate to the whole machine.
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
    Ok(mount(Some(&copy), USERS, NONE, MsFlags::MS_BIND, NONE)?)
}

/// Reads /etc/passwd, and returns it with `folder` as this user's home. Returns `None` for an unlisted user, for
/// whom programs have only `HOME`.
pub(crate) fn changed_users(user: u32, folder: &Path) -> io::Result<Option<String>> {
    let users = match fs::read(USERS) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    let home = folder.to_str().filter(|home| !home.contains([':', '\n']));
    let home = home.ok_or_else(|| io::Error::other("that file cannot hold the path of the node's folder"))?;
    Ok(with_home(&String::from_utf8_lossy(&users), user, home))
}

/// Returns the list of users with another home for one of them, or `None` if that user is not listed.
fn with_home(users: &str, user: u32, home: &str) -> Option<String> {
    let mut is_listed = false;
    let change = |line: &str| {
        let mut fields: Vec<&str> = line.split(':').collect();
        if let [_, _, id, _, _, old, _] = &mut fields[..]
            && id.parse() == Ok(user)
        {
            *old = home;
            is_listed = true;
        }
        fields.join(":")
    };
    let changed = users.split_inclusive('\n').map(change).collect();
    is_listed.then_some(changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_home_of_the_given_user_changes() {
        let users = "root:x:0:0::/root:/bin/sh\n+\nann:x:10:0::/home/ann:\n";
        assert_eq!(with_home(users, 0, "/n"), Some(users.replace("/root", "/n")));
        assert_eq!(with_home(users, 1, "/n"), None);
    }
}
