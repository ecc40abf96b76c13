//! `download`: a file reaches every honest node in time, and leechers get little of it.

use netsplit_spec::{Share, format_duration};
use serde::{Deserialize, Serialize};

use super::{delay::Delay, ruling::Ruling};
use crate::experiment::{Downloaded, Reason, Speeds, evidence::Need, record::Record};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Download {
    pub wanted: netsplit_spec::Download,
    pub seen: Option<Downloaded>,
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
    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        let missed =
            |reason, detail| Ruling::late(record, Delay::unknown(record, record.so_far()), reason, detail);
        Some(match self.seen.clone()? {
            Downloaded::NotBegun(why) => Ruling::invalid(Reason::FileNotAdded, why),
            Downloaded::Late(detail) => missed(Reason::NotDownloaded, detail),
            Downloaded::Whole { speeds, alone } => match self.compare(speeds, alone) {
                (true, detail) => match record.evidence(&[Need::Streams]) {
                    Ok(evidence) => Ruling::passed(evidence, detail, Some(speeds.took_ms)),
                    Err(lack) => record.at_end.then(|| Ruling::lacks(lack))?,
                },
                (false, detail) => missed(Reason::LeechersNotChoked, detail),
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
        let holds = self.wanted.honest_keep.is_none_or(|least| kept >= percent(least))
            && self.wanted.leechers_get.is_none_or(|most| got <= percent(most));
        (holds, format!("{detail}: {kept:.1}% of their speed without leechers; leechers got {got:.1}% of it"))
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
        let holds = |(honest, leechers)| {
            Download { wanted, seen: None }.compare(Speeds { honest, leechers, took_ms: 1 }, Some(100)).0
        };
        assert_eq!([(90, 27), (89, 0), (90, 28)].map(holds), [true, false, false]);
    }
}
