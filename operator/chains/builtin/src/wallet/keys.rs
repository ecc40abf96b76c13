//! Stores accounts in a file.
//!
//! Names and addresses are not encrypted, so only signing needs the passphrase. Each key is encrypted with
//! XChaCha20-Poly1305, under the Argon2id hash of the passphrase. The passphrase is first normalized to
//! Unicode NFKC, because keyboards encode characters such as `é` differently.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use argon2::{Algorithm, Argon2, Params, Version};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead as _, KeyInit as _};
use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};
use netsplit_core::{Address, SecretKey};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("cannot use the wallet {0}: {1}")]
    File(PathBuf, io::Error),
    #[error("the passphrase is wrong, or the wallet is damaged")]
    Passphrase,
    #[error("the wallet already has an account `{0}`")]
    Taken(String),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Keys {
    format: u32,
    pub accounts: BTreeMap<String, Account>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Account {
    pub address: Address,
    /// The Base64 encoding of 24 random bytes, which serve as both salt and nonce, followed by the encrypted
    /// seed.
    sealed: String,
}

impl Keys {
    /// Reads a wallet file. Returns an empty wallet if the file does not exist.
    pub fn read(file: &Path) -> Result<Self, KeyError> {
        let failed = |error| KeyError::File(file.to_owned(), error);
        let keys: Self = match fs::read(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Self { format: FORMAT, accounts: BTreeMap::new() }
            }
            read => serde_json::from_slice(&read.map_err(failed)?).map_err(|error| failed(error.into()))?,
        };
        if keys.format == FORMAT {
            Ok(keys)
        } else {
            Err(failed(io::Error::other("it was written by a newer version of netsplit")))
        }
    }

    /// Creates an account, and returns once it is stored durably. All accounts in a file share one
    /// passphrase.
    pub fn add(file: &Path, name: &str, passphrase: &str) -> Result<Address, KeyError> {
        let failed = |error| KeyError::File(file.to_owned(), error);
        let file = fs::canonicalize(file).or_else(|_| std::path::absolute(file)).map_err(failed)?;
        let folder = file.parent().unwrap_or(&file);
        // Lock the folder, so that two concurrent commands cannot lose a key.
        let lock = fs::create_dir_all(folder).and_then(|()| File::open(folder)).map_err(failed)?;
        lock.lock().map_err(failed)?;

        let mut keys = Self::read(&file)?;
        keys.check_passphrase(passphrase)?;
        let key = SecretKey::from_seed(rand::random());
        let account = Account::seal(&key, &normalized(passphrase)).ok_or(KeyError::Passphrase)?;
        if keys.accounts.insert(name.to_owned(), account).is_some() {
            return Err(KeyError::Taken(name.to_owned()));
        }
        let write = || {
            let mut next = tempfile::NamedTempFile::new_in(folder)?;
            writeln!(next, "{}", serde_json::to_string_pretty(&keys)?)?;
            next.as_file().sync_all()?;
            next.persist(&file)?;
            lock.sync_all()
        };
        write().map(|()| key.public()).map_err(failed)
    }

    /// Checks the passphrase against the first account. An empty wallet accepts any passphrase.
    fn check_passphrase(&self, passphrase: &str) -> Result<(), KeyError> {
        match self.accounts.values().next() {
            Some(first) => first.open(passphrase).map(drop),
            None => Ok(()),
        }
    }
}

impl Account {
    fn seal(key: &SecretKey, passphrase: &str) -> Option<Self> {
        let salt: [u8; 24] = rand::random();
        let seed = cipher(passphrase, &salt)?.encrypt(&salt.into(), &key.seed()[..]).ok()?;
        Some(Self { address: key.public(), sealed: BASE64_STANDARD.encode([&salt[..], &seed].concat()) })
    }

    /// Decrypts the account's key.
    pub fn open(&self, passphrase: &str) -> Result<SecretKey, KeyError> {
        let open = |passphrase: &String| {
            let bytes = BASE64_STANDARD.decode(&self.sealed).ok()?;
            let (salt, seed) = bytes.split_first_chunk::<24>()?;
            cipher(passphrase, salt)?.decrypt(salt.into(), seed).ok()?.try_into().ok()
        };
        spellings(passphrase)
            .iter()
            .find_map(open)
            .map(SecretKey::from_seed)
            .filter(|key| key.public() == self.address)
            .ok_or(KeyError::Passphrase)
    }
}

fn normalized(passphrase: &str) -> String {
    ComposingNormalizerBorrowed::new_nfkc().normalize(passphrase).into_owned()
}

/// Returns the encodings of a passphrase to try, starting with the normalized one. The others are for keys
/// from earlier releases, which used the bytes as they were typed.
fn spellings(passphrase: &str) -> Vec<String> {
    let mut all = vec![normalized(passphrase)];
    let composed = ComposingNormalizerBorrowed::new_nfc().normalize(passphrase);
    let decomposed = DecomposingNormalizerBorrowed::new_nfd().normalize(passphrase);
    for spelling in [passphrase, &composed, &decomposed] {
        if !all.iter().any(|known| known == spelling) {
            all.push(spelling.to_owned());
        }
    }
    all
}

/// Derives the cipher from a passphrase. The Argon2 costs (19 MiB and two passes) are part of the file
/// format.
fn cipher(passphrase: &str, salt: &[u8]) -> Option<XChaCha20Poly1305> {
    let mut key = [0; 32];
    Argon2::new(Algorithm::Argon2id, Version::V0x13, Params::new(19 << 10, 2, 1, None).ok()?)
        .hash_password_into(passphrase.as_bytes(), salt, &mut key)
        .ok()?;
    Some(XChaCha20Poly1305::new(&key.into()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn a_passphrase_opens_however_it_is_spelled_and_however_it_was_sealed() {
        let composed = "pur\u{e9} \u{b2}";
        let decomposed = "pure\u{301} \u{b2}";
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("wallet.json");
        Keys::add(&file, "new", decomposed).unwrap();
        let new = Keys::read(&file).unwrap().accounts.remove("new").unwrap();
        assert!(new.open("pur\u{e9} 2").is_ok() && new.open("pure 2").is_err());

        let as_typed = |typed| Account::seal(&SecretKey::from_seed([1; 32]), typed).unwrap();
        for account in [new, as_typed(composed), as_typed(decomposed)] {
            assert!(account.open(composed).is_ok() && account.open(decomposed).is_ok());
        }
    }

    #[test]
    fn no_key_is_lost_or_open_to_others() {
        let folder = tempfile::tempdir().unwrap();
        let file = &folder.path().join("new/wallet.json");
        std::thread::scope(|scope| {
            for name in ["a", "b", "c"] {
                scope.spawn(move || Keys::add(file, name, "right").unwrap());
            }
        });
        assert!(matches!(Keys::add(file, "a", "right"), Err(KeyError::Taken(_))));
        assert!(matches!(Keys::add(file, "d", "wrong"), Err(KeyError::Passphrase)));
        assert_eq!(Keys::read(file).unwrap().accounts.values().flat_map(|one| one.open("right")).count(), 3);
        assert_eq!(fs::metadata(file).unwrap().mode() & 0o777, 0o600);

        fs::write(file, "{").unwrap();
        assert!(Keys::add(file, "d", "right").is_err() && fs::read(file).unwrap() == b"{");
    }
}
