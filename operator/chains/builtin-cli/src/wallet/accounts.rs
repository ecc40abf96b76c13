//! Looks up and creates the wallet's named accounts, and reads the passphrase.

use std::{env, io::IsTerminal as _, path::PathBuf};

use anyhow::{Result, ensure};
use netsplit_builtin::wallet::keys::{Account, Keys};
use netsplit_core::{Address, SecretKey};
use netsplit_host::Usage;

/// The name of the account that every testnet funds. Its key is derived from the testnet's seed, and is not
/// stored in the wallet.
pub const READY: &str = "ready";

pub struct Accounts {
    pub file: PathBuf,
    pub keys: Keys,
}

impl Accounts {
    pub fn read(file: Option<PathBuf>) -> Result<Self> {
        let data = env::var_os("XDG_DATA_HOME").map(PathBuf::from).filter(|folder| folder.is_absolute());
        let data = data.unwrap_or_else(|| env::home_dir().unwrap_or_default().join(".local/share"));
        let file = file.unwrap_or_else(|| data.join("netsplit/wallet.json"));
        ensure!(
            file.as_os_str() != "-",
            Usage("the wallet is read and written, so it cannot be `-`: name a file".to_owned())
        );
        Ok(Self { keys: Keys::read(&file)?, file })
    }

    pub fn add(&self, name: &str) -> Result<Address> {
        let is_plain = name.starts_with(|first: char| first.is_ascii_lowercase())
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-');
        ensure!(
            is_plain && name != READY && !name.starts_with("ns1"),
            Usage(
                "an account name must be a lowercase letter followed by letters, digits or `-`, and \
                 cannot be `ready` or begin with `ns1`"
                    .to_owned()
            )
        );
        let first = passphrase("Passphrase: ")?;
        ensure!(
            !self.keys.accounts.is_empty() || first == passphrase("Again: ")?,
            Usage("the passphrases differ".to_owned())
        );
        Ok(Keys::add(&self.file, name, &first)?)
    }

    pub fn find(&self, name: &str) -> Result<&Account, Usage> {
        self.keys.accounts.get(name).ok_or_else(|| {
            let names: Vec<_> = self.keys.accounts.keys().cloned().chain([READY.to_owned()]).collect();
            Usage(format!(
                "{} has no account `{name}`{}",
                self.file.display(),
                netsplit_spec::typo_hint(name, &names)
            ))
        })
    }

    pub fn key(&self, name: &str) -> Result<SecretKey> {
        Ok(self.find(name)?.open(&passphrase("Passphrase: ")?)?)
    }
}

fn passphrase(prompt: &str) -> Result<String> {
    let given = match env::var("NETSPLIT_PASSPHRASE") {
        Err(_) if std::io::stdin().is_terminal() => rpassword::prompt_password(prompt)?,
        set => set.unwrap_or_default(),
    };
    ensure!(
        !given.is_empty(),
        Usage("the wallet needs a passphrase: type one, or set NETSPLIT_PASSPHRASE".to_owned())
    );
    Ok(given)
}
