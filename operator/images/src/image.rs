//! An unpacked image, and the users that it defines.

use std::fs::File;
use std::path::{Path, PathBuf};

use crate::Error;
use crate::cache::Lock;
use crate::digest::Digest;
use crate::documents::{self, Config};
use crate::error::{Context, if_exists, printable};
use crate::limits::{DOCUMENT_BYTES, too_many_bytes};
use crate::unpack::Root;

const PASSWD: &str = "/etc/passwd";
const GROUP: &str = "/etc/group";

/// An image in the cache. No process can remove it while this value lives.
#[derive(Debug)]
pub struct Image {
    /// The digest of the configuration, as `sha256:HEX`.
    pub id: String,
    /// The flattened root file system, which must not be written. Its symbolic links are untrusted and may
    /// be absolute, so paths below it must be resolved inside it, as [`Image::open_file`] does.
    pub root: PathBuf,
    /// `ENV`, in order. If a key appears twice, the later value applies.
    pub environment: Vec<(String, String)>,
    /// `USER` as written, or empty.
    pub user: String,
    /// `WORKDIR` as written, or empty.
    pub working_dir: String,
    pub(crate) key: Digest,
    _lock: Lock,
}

/// A line of `/etc/passwd` or `/etc/group`. Both begin with a name, a password and an ID.
struct Record {
    name: String,
    id: u32,
    rest: Vec<String>,
}

impl Image {
    pub(crate) fn new(config: Config, root: PathBuf, lock: Lock) -> Self {
        let Config { id, environment, user, working_dir, .. } = config;
        Self { id: id.to_string(), root, environment, user, working_dir, key: id, _lock: lock }
    }

    /// Returns the user ID and the group ID of the image's processes, as a container runtime would choose
    /// them. `user` replaces all of `USER`, like `runAsUser` in a pod. A user ID that is not in the image's
    /// `/etc/passwd` gets group 0.
    pub fn ids(&self, user: Option<u32>) -> Result<(u32, u32), Error> {
        let written = user.map_or_else(|| self.user.clone(), |id| id.to_string());
        let (user, group) = written.split_once(':').unwrap_or((&written, ""));
        let (uid, account) = self.find(PASSWD, if user.is_empty() { "0" } else { user })?;
        let gid = if group.is_empty() {
            account.and_then(|account| account.rest.first()?.parse().ok()).unwrap_or(0)
        } else {
            self.find(GROUP, group)?.0
        };
        Ok((uid, gid))
    }

    /// Returns the home folder that the image's `/etc/passwd` gives to a user. A container runtime uses it,
    /// or else `/`, if `ENV` does not set `HOME`.
    pub fn home(&self, uid: u32) -> Result<Option<String>, Error> {
        let account = self.find(PASSWD, &uid.to_string())?.1;
        Ok(account.and_then(|account| account.rest.into_iter().nth(2)).filter(|home| !home.is_empty()))
    }

    /// Opens a path for reading as a process in the image would see it. Returns `None` if it does not exist.
    pub fn open_file(&self, path: &Path) -> Result<Option<File>, Error> {
        let root = Root::open(&self.root).cannot("open", &self.root)?;
        if_exists(root.read(path)).cannot("open the image's", path)
    }

    /// Looks up a name or a number. Only a name must have a record.
    fn find(&self, file: &'static str, name: &str) -> Result<(u32, Option<Record>), Error> {
        let mut records = self.records(file)?.into_iter();
        if let Ok(id) = name.parse() {
            return Ok((id, records.find(|record| record.id == id)));
        }
        let record = records.find(|record| record.name == name);
        let record = record.ok_or_else(|| Error::UnknownUser { name: printable(name), file })?;
        Ok((record.id, Some(record)))
    }

    fn records(&self, path: &str) -> Result<Vec<Record>, Error> {
        let Some(file) = self.open_file(Path::new(path))? else { return Ok(Vec::new()) };
        let bytes = documents::read(file).cannot("read the image's", Path::new(path))?;
        if bytes.len() as u64 > DOCUMENT_BYTES {
            return Err(too_many_bytes(&format!("the image's {path}"), DOCUMENT_BYTES));
        }
        let record = |line: &str| {
            let mut fields = line.trim().splitn(7, ':');
            let name = fields.next().filter(|name| !name.starts_with('#'))?.to_owned();
            Some(Record { name, id: fields.nth(1)?.parse().ok()?, rest: fields.map(str::to_owned).collect() })
        };
        Ok(String::from_utf8_lossy(&bytes).lines().filter_map(record).collect())
    }
}
