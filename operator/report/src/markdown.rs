//! Formats Markdown tables for a pull request.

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

/// Renders a table from the same arguments as [`netsplit_engine::table::render`].
pub fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
    let names = header.iter().map(|name| name.trim_start_matches('>').to_lowercase()).collect();
    let body = rows.iter().map(|row| line(row.iter().map(|cell| escaped(cell)).collect()));
    format!("{}|{}\n{}", line(names), "---|".repeat(header.len()), body.collect::<String>())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_cell_cannot_end_its_row_or_become_markup() {
        let table = super::table(&["A", ">B"], &[vec!["x|y\n<b>".to_owned(), "[a](b)".to_owned()]]);
        assert_eq!(table, "| a | b |\n|---|---|\n| x\\|y \\<b\\> | \\[a\\](b) |\n");
    }
}
