//! Formats Markdown for a pull request or a bug report.

/// Escapes text so that it is shown literally, on one line. This is necessary because a reason may quote a
/// node's output.
pub fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\\' | '|' | '`' | '*' | '_' | '[' | ']' | '<' | '>' | '&' | '~' | '$' => {
                shown.extend(['\\', character]);
            }
            _ if character.is_control() => shown.push(' '),
            _ => shown.push(character),
        }
    }
    shown
}

/// Renders a code block whose fence is longer than any row of backticks in the lines.
pub fn fenced(language: &str, lines: &[String]) -> String {
    let text = lines.join("\n");
    let longest = text.split(|character| character != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    format!("{fence}{language}\n{text}\n{fence}")
}

/// Renders a table from the same arguments as [`crate::table::render`].
pub fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
    let names = header.iter().map(|name| name.trim_start_matches('>').to_lowercase()).collect();
    let body = rows.iter().map(|row| line(row.iter().map(|cell| escaped(cell)).collect()));
    format!("{}|{}\n{}", line(names), "---|".repeat(header.len()), body.collect::<String>())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_line_cannot_end_its_code_block() {
        assert_eq!(super::fenced("sh", &["a".to_owned()]), "```sh\na\n```");
        assert_eq!(super::fenced("", &["````".to_owned()]), "`````\n````\n`````");
    }

    #[test]
    fn a_cell_cannot_end_its_row_or_become_markup() {
        let table = super::table(&["A", ">B"], &[vec!["x|y\n<b>".to_owned(), "[a](b)".to_owned()]]);
        assert_eq!(table, "| a | b |\n|---|---|\n| x\\|y \\<b\\> | \\[a\\](b) |\n");
    }
}
