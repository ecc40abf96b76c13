//! Stores the upgrades of a node's single processes, and passes them to its launcher.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, ErrorKind},
};

use netsplit_backend::Upgrade;
use netsplit_shim_protocol::{
    files,
    launch::{MAIN_PROCESS, RECORDS},
    upgrade,
};

use super::{Placed, Record};

const FILE: &str = "process-upgrades.json";

/// Applies a new upgrade of the node or of one of its processes. Also drops the upgrade of each process that is
/// now configured with another program or image. Returns the upgrades of single processes that remain.
pub(super) fn update(placed: &Placed, new: Option<&Upgrade>) -> io::Result<Vec<Upgrade>> {
    let folder = placed.directory.join(RECORDS);
    let process = new.and_then(|to| to.process.as_deref());
    let mut records: BTreeMap<String, Record> = match fs::read(folder.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound && process.is_none() => return Ok(Vec::new()),
        Err(error) if error.kind() == ErrorKind::NotFound => BTreeMap::new(),
        bytes => serde_json::from_slice(&bytes?)?,
    };
    let configured = |name: &str| {
        Some(placed.configuration(name, &placed.only(name).filter(|_| placed.has_sidecars())?.program))
    };
    records.retain(|name, record| configured(name).as_ref() == Some(&record.over));
    if let Some((to, name)) = new.zip(process) {
        let over = configured(name).ok_or_else(|| io::Error::other(format!("it has no process `{name}`")))?;
        records.insert(name.to_owned(), Record { over, to: to.clone() });
    } else if new.is_some() {
        records.remove(MAIN_PROCESS);
    }
    files::replace(&folder, FILE, &serde_json::to_string(&records)?)?;
    let processes = records.iter().map(|(name, record)| (name.clone(), record.to.of_command())).collect();
    let for_launcher = upgrade::Upgrade { processes, ..upgrade::Upgrade::default() };
    files::replace(&folder, upgrade::FILE, &for_launcher.encode())?;
    Ok(records.into_values().map(|record| record.to).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_upgrade_of_a_sidecar_outlasts_that_of_the_node_but_not_a_new_program() {
        let folder = tempfile::tempdir().unwrap();
        let records = folder.path().join(RECORDS);
        fs::create_dir(&records).unwrap();
        let upgraded = |app: &str, new: Option<Upgrade>| -> Vec<String> {
            let placed = Placed {
                is_interposed: false,
                images: std::sync::Arc::default(),
                directory: folder.path().to_owned(),
                program: "/node".to_owned(),
                commands: [vec!["/node".to_owned()], vec![app.to_owned()]].into(),
                sidecars: ["app".to_owned()].into(),
            };
            update(&placed, new.as_ref()).unwrap();
            let text = fs::read_to_string(records.join(upgrade::FILE)).unwrap();
            upgrade::Upgrade::decode(&text).unwrap().processes.into_iter().map(|(name, _)| name).collect()
        };
        let of = |name: &str| Upgrade { process: Some(name.to_owned()), ..Upgrade::default() };
        assert_eq!(upgraded("/app", Some(of("app"))), ["app"]);
        assert_eq!(upgraded("/app", Some(of("node"))), ["app", "node"]);
        assert_eq!(upgraded("/app", None), ["app", "node"]);
        assert_eq!(upgraded("/app", Some(Upgrade::default())), ["app"]);
        assert!(upgraded("/other", None).is_empty());
    }
}
