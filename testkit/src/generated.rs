//! Parts of documents that are generated from the code.

use std::{env, fs};

/// Compares the section of a file of the repository that follows `<!-- SECTION, by make gen -->` with `text`.
/// With `NETSPLIT_GENERATE` set it writes the section instead; one test at a time may do that.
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
