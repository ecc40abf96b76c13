//! Checks and updates the sections of the docs that are generated from the code.

use std::{env, fs};

/// Asserts that the section of `file` that follows `<!-- SECTION, by make gen -->` equals `text`. If
/// `NETSPLIT_GENERATE` is set, this writes the section instead; only one test may do that at a time.
pub fn assert_generated(file: &str, section: &str, text: &str) {
    let package = env::current_dir().expect("a test runs in the folder of its package");
    let path = package.ancestors().map(|above| above.join(file)).find(|path| path.exists());
    let path = path.unwrap_or_else(|| panic!("{file} is missing"));
    let before = fs::read_to_string(&path).expect("the document is readable");
    let (begin, end) = (format!("<!-- {section}, by make gen -->\n"), "<!-- end -->\n");
    let (head, rest) = before.split_once(&begin).unwrap_or_else(|| panic!("{file} lacks {begin}"));
    let (_, tail) = rest.split_once(end).unwrap_or_else(|| panic!("{file} lacks {end}"));
    let after = format!("{head}{begin}\n{text}\n{end}{tail}");
    if env::var_os("NETSPLIT_GENERATE").is_some() {
        fs::write(&path, after).expect("the document is writable");
    } else {
        assert!(after == before, "section `{section}` of {file} differs from the code: run `make gen`");
    }
}
