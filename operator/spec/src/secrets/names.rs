//! Recognizes the names of secret variables and parameters. docs/reference/secrets.md lists these words.

/// The words that count anywhere in a name, as in `PGPASSWORD`.
const PARTS: [&str; 8] =
    ["CREDENTIAL", "MNEMONIC", "PASSPHRASE", "PASSWD", "PASSWORD", "PRIVATE", "SECRET", "SEEDPHRASE"];
/// The words that count at the end of any word, as in `APIKEY_FOR_RPC`. Their plurals count only at the end of
/// the name, because `keysPerNode` is a number.
const ENDINGS: [&str; 2] = ["KEY", "TOKEN"];
/// The words that count only on their own, unlike in `AUTHOR` or `BYPASS`.
const WORDS: [&str; 6] = ["AUTH", "COOKIE", "DSN", "JWT", "PASS", "PWD"];

/// Returns whether a name such as `API_TOKEN` or `rpcPassword` says that its value is secret.
pub fn is_secret_name(name: &str) -> bool {
    let words = words(name);
    let whole = words.concat();
    let has_ending = |word: &str| ENDINGS.iter().any(|ending| word.ends_with(ending));
    PARTS.iter().any(|part| whole.contains(part))
        || words.iter().any(|word| has_ending(word) || WORDS.contains(&word.as_str()))
        || whole.strip_suffix('S').is_some_and(has_ending)
}

/// Splits a name at each character that is no letter, and where a capital follows a small letter.
fn words(name: &str) -> Vec<String> {
    let letters = name.as_bytes().chunk_by(|one, next| {
        one.is_ascii_alphabetic()
            && next.is_ascii_alphabetic()
            && (one.is_ascii_uppercase() || next.is_ascii_lowercase())
    });
    let words = letters.filter(|word| word.iter().all(u8::is_ascii_alphabetic));
    words.map(|word| String::from_utf8_lossy(word).to_uppercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_says_whether_its_value_is_secret() {
        for name in
            "API_TOKEN rpcPassword PGPASSWORD apikey KEY2 VALIDATOR_KEYS DB_PASS SEED_PHRASE".split(' ')
        {
            assert!(is_secret_name(name), "{name}");
        }
        for name in "RUST_LOG keysPerNode tokensPerStake KEYRING_BACKEND AUTHOR BYPASS P2P_SEEDS".split(' ') {
            assert!(!is_secret_name(name), "{name}");
        }
    }
}
