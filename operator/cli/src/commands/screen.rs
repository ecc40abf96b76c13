//! Fits text to the terminal so that it can be redrawn in place. If a line wrapped or the screen scrolled,
//! the next drawing would be misplaced.

use std::os::fd::AsFd;

use terminal_size::terminal_size_of;

/// Truncates each line to the width. If there are too many lines, keeps the first lines and the last one, and
/// replaces the others with their count.
pub fn fit(text: &str, (width, height): (usize, usize)) -> String {
    let mut lines: Vec<String> = text.lines().map(|line| line.chars().take(width).collect()).collect();
    // The cursor needs a line of its own.
    let room = height.saturating_sub(1).max(2);
    if lines.len() > room {
        let left_out = lines.len() - room + 1;
        let last = lines.len() - 1;
        let rest = format!("... {left_out} more lines").chars().take(width).collect();
        lines.splice(room - 2..last, [rest]);
    }
    lines.iter().flat_map(|line| [line, "\n"]).collect()
}

/// Returns the terminal's columns and rows, or `None` if it does not report them.
pub fn size(of: impl AsFd) -> Option<(usize, usize)> {
    let (width, height) = terminal_size_of(of)?;
    (width.0 > 0 && height.0 > 0).then_some((width.0.into(), height.0.into()))
}

#[cfg(test)]
mod tests {
    use super::fit;

    #[test]
    fn no_line_wraps_and_nothing_scrolls() {
        let text = format!("{}\nö{}\nthree\nfour\nlast\n", "a".repeat(100), "b".repeat(79));
        let narrow = format!("{}\nö{}\nthree\nfour\nlast\n", "a".repeat(80), "b".repeat(79));
        assert_eq!(fit(&text, (80, 24)), narrow);
        assert_eq!(fit(&text, (80, 6)), narrow);
        assert_eq!(
            fit(&text, (15, 5)),
            format!("{}\nö{}\n... 2 more line\nlast\n", "a".repeat(15), "b".repeat(14))
        );
        assert_eq!(fit(&text, (15, 0)).lines().count(), 2);
    }
}
