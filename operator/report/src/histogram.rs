//! Draws a histogram of latencies as one line of text.

const HEIGHTS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Returns a line such as `≤60 ms ▁▃█▅▂ ≤200 ms`, or an empty string if there are no samples. Each bar
/// consists of its upper bound in milliseconds, and the number of samples between the previous bound and this
/// one.
pub fn line(bars: &[(f64, u64)]) -> String {
    let most = bars.iter().map(|(_, count)| *count).max().unwrap_or(0);
    let (Some((first, _)), Some((last, _)), 1..) = (bars.first(), bars.last(), most) else {
        return String::new();
    };
    // Rounded up, so that a single sample is visible.
    let height = |(_, count): &(f64, u64)| HEIGHTS[(count * 8).div_ceil(most) as usize];
    let heights: String = bars.iter().map(height).collect();
    format!("  {} {heights} {}\n", bound(*first), bound(*last))
}

fn bound(ms: f64) -> String {
    if ms < 1000.0 { format!("≤{ms} ms") } else { format!("≤{} s", ms / 1000.0) }
}

#[cfg(test)]
mod tests {
    use super::line;

    #[test]
    fn bars_are_as_high_as_their_share_of_the_highest() {
        let bars = [(60.0, 1), (80.0, 500), (100.0, 0), (150.0, 1000), (1500.0, 251)];
        assert_eq!(line(&bars), "  ≤60 ms ▁▄ █▃ ≤1.5 s\n");
        assert_eq!(line(&[(1.5, 3)]), "  ≤1.5 ms █ ≤1.5 ms\n");
        assert_eq!((line(&[]), line(&[(60.0, 0)])), (String::new(), String::new()));
    }
}
