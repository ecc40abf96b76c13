//! `netsplit init --contract`: writes a crate for a smart contract, with its own copy of the contract
//! library.

use std::path::Path;

use anyhow::{Context as _, Result};
use netsplit_cli_base::errors::already_exists;
use netsplit_host::Usage;
use netsplit_host::shell::quoted;

/// The placeholder for the crate's name in the template.
const NAME: &str = "CONTRACT_NAME";

struct File {
    path: &'static str,
    text: &'static str,
}

macro_rules! embed {
    ($path:literal, $source:literal) => {
        File { path: $path, text: include_str!(concat!("../../../../contracts/", $source)) }
    };
}

const FILES: &[File] = &[
    embed!("Cargo.toml", "template/manifest.toml"),
    embed!(".cargo/config.toml", "template/config.toml"),
    embed!("src/lib.rs", "template/lib.rs"),
    embed!("netsplit-contract/Cargo.toml", "template/library.toml"),
    embed!("netsplit-contract/src/abi.rs", "src/abi.rs"),
    embed!("netsplit-contract/src/host.rs", "src/host.rs"),
    embed!("netsplit-contract/src/lib.rs", "src/lib.rs"),
    embed!("netsplit-contract/src/method.rs", "src/method.rs"),
    embed!("netsplit-contract/src/storage.rs", "src/storage.rs"),
];

/// Writes the crate into `dir`. Existing files are overwritten only if `force` is set.
pub fn run(dir: &Path, force: bool) -> Result<()> {
    let name = crate_name(dir)?;
    if !force && let Some(there) = FILES.iter().map(|file| dir.join(file.path)).find(|path| path.exists()) {
        return Err(already_exists(&there).into());
    }
    for file in FILES {
        let path = dir.join(file.path);
        write(&path, &file.text.replace(NAME, &name))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    println!("wrote the crate {name}; the contract is {}", dir.join("src/lib.rs").display());
    println!("once: rustup target add wasm32-unknown-unknown");
    println!("next: cd {} && cargo build --release", quoted(&dir.to_string_lossy()));
    // Cargo replaces hyphens with underscores in the name of the output file.
    println!(
        "then: netsplit wallet deploy target/wasm32-unknown-unknown/release/{}.wasm 0",
        name.replace('-', "_")
    );
    Ok(())
}

/// Returns the directory's name, or an error if it cannot be used as the crate's name.
fn crate_name(dir: &Path) -> Result<String> {
    let whole =
        std::path::absolute(dir).with_context(|| format!("cannot find the folder {}", dir.display()))?;
    let name = whole.file_name().unwrap_or_default().to_string_lossy();
    let is_plain = name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_'));
    if !is_plain || name.replace('_', "-") == "netsplit-contract" {
        return Err(Usage(format!(
            "the crate is named after its directory, and `{name}` is not allowed: use a name such \
             as `tip-jar`, \
             with a letter first and then letters, digits, `-` or `_`"
        ))
        .into());
    }
    Ok(name.into_owned())
}

fn write(path: &Path, text: &str) -> std::io::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    std::fs::write(path, text)
}
