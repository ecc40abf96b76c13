//! `download`: a file reaches every honest node in time, and leechers get little of it.

use netsplit_spec::{Share, format_duration};
use serde::{Deserialize, Serialize};

use super::{delay::Delay, ruling::Ruling};
use crate::experiment::{
    Downloaded, Problem, Reason, Speeds, record::view::Record, rules::evidence::Need, span::Span,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Download {
    wanted: netsplit_spec::Download,
    seen: Option<Downloaded>,
    /// When `seen` was first set. For a late download, that is when its limit expired.
    seen_at_ms: u64,
}

pub(super) fn text(wanted: netsplit_spec::Download) -> String {
    let parts = [
        Some(format!("download {} within {}", String::from(wanted.size), format_duration(wanted.within))),
        wanted.honest_keep.map(|share| format!("honest nodes keep {share}")),
        wanted.leechers_get.map(|share| format!("leechers get at most {share}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

impl Download {
    pub fn new(wanted: netsplit_spec::Download) -> Self {
        Self { wanted, seen: None, seen_at_ms: 0 }
    }

    /// Returns whether the download has ended, or its limit has expired.
    pub fn has_finding(&self) -> bool {
        self.seen.is_some()
    }

    pub fn see(&mut self, now_ms: u64, news: Option<&Downloaded>) {
        match (&mut self.seen, news) {
            (None, Some(news)) => (self.seen, self.seen_at_ms) = (Some(news.clone()), now_ms),
            // It stays late even if a new operator has restarted the download, and that attempt was in time.
            (Some(Downloaded::Late { goes_on, .. }), Some(news)) => {
                *goes_on &= matches!(news, Downloaded::Late { goes_on: true, .. });
            }
            _ => {}
        }
    }

    fn delay(&self, record: &Record<'_>, goes_on: bool) -> Delay {
        let within_ms = self.wanted.within.as_millis() as u64;
        let window = Span::new(self.seen_at_ms.saturating_sub(within_ms), self.seen_at_ms);
        Delay::new(record, window, record.now_ms - window.to_ms).awaiting_chain(record, within_ms, goes_on)
    }

    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        Some(match self.seen.clone()? {
            Downloaded::NotBegun(why) => Ruling::invalid(Reason::FileNotAdded, why),
            Downloaded::Late { node, detail, goes_on } => {
                let miss = Problem::new(Reason::NotDownloaded, detail).on_nodes([node]);
                Ruling::late(record, self.delay(record, goes_on), miss)
            }
            Downloaded::Whole { speeds, alone } => match self.compare(speeds, alone) {
                (true, detail) => match record.evidence(&[Need::Streams]) {
                    Ok(evidence) => Ruling::passed(evidence, detail, Some(speeds.took_ms)),
                    Err(missing) => record.at_end.then(|| Ruling::invalid_because(missing))?,
                },
                (false, detail) => Ruling::late(
                    record,
                    Delay::unknown(record, record.so_far()),
                    Problem::new(Reason::LeechersNotChoked, detail),
                ),
            },
        })
    }

    fn compare(&self, Speeds { honest, leechers, took_ms }: Speeds, alone: Option<u64>) -> (bool, String) {
        let detail = format!(
            "all honest nodes had it after {:.1}s, at {:.1} MB/s",
            took_ms as f64 / 1e3,
            honest as f64 / 1e6
        );
        let Some(alone) = alone else { return (true, detail) };
        let [kept, got] =
            [(honest, alone), (leechers, honest)].map(|(part, of)| 100.0 * part as f64 / of.max(1) as f64);
        let percent = |share: Share| f64::from(share.as_millionths()) / 1e4;
        let is_met = self.wanted.honest_keep.is_none_or(|least| kept >= percent(least))
            && self.wanted.leechers_get.is_none_or(|most| got <= percent(most));
        (
            is_met,
            format!("{detail}: {kept:.1}% of their speed without leechers; leechers got {got:.1}% of it"),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_share_is_a_limit() {
        let wanted = serde_json::from_str(
            r#"{"size": "1MB", "within": "1s", "honestKeep": "90%", "leechersGet": "30%"}"#,
        )
        .unwrap();
        let is_met = |(honest, leechers)| {
            Download::new(wanted).compare(Speeds { honest, leechers, took_ms: 1 }, Some(100)).0
        };
        assert_eq!([(90, 27), (89, 0), (90, 28)].map(is_met), [true, false, false]);
    }
}
