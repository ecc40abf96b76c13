//! Reports the errors of a Chain's expressions. `Ready` cannot show all of them, because a testnet stays ready
//! while, for example, its `send` fails.

use std::time::Duration;

use netsplit_chain_api::Complaint;
use netsplit_spec::crd::{Condition, set_condition};

use crate::{context::condition, slim::shorten};

const USABLE: &str = "ExpressionsUsable";
/// How long an error is reported after it last occurred.
const SHOWN_FOR: Duration = Duration::from_mins(1);
/// How much later an error must be to replace the reported one. Errors quote the nodes' answers, so each
/// of them would otherwise cause a write of the status.
const REPLACED_AFTER: Duration = Duration::from_secs(10);
/// The maximum length of the message, in bytes.
const MAX_MESSAGE: usize = 2_000;

#[derive(Default)]
pub struct ExpressionErrors {
    shown: Option<Complaint>,
}

impl ExpressionErrors {
    /// Sets the condition `ExpressionsUsable` from the most recent error. `now_ms` is the Unix time.
    pub fn report(
        &mut self,
        newest: Option<Complaint>,
        now_ms: u64,
        conditions: &mut Vec<Condition>,
        generation: Option<i64>,
    ) {
        let age = |error: &Complaint, at_ms: u64| Duration::from_millis(at_ms.saturating_sub(error.at_ms));
        let shown = self.shown.take();
        self.shown = newest
            .filter(|newest| age(newest, now_ms) < SHOWN_FOR)
            .map(|newest| shown.filter(|shown| age(shown, newest.at_ms) < REPLACED_AFTER).unwrap_or(newest));
        let (reason, mut message) = match &self.shown {
            Some(error) => ("AnswerUnusable", error.text.clone()),
            None => ("NoErrors", "no expression of the Chain has had an error in the last minute".to_owned()),
        };
        shorten(&mut message, MAX_MESSAGE);
        set_condition(conditions, condition(USABLE, self.shown.is_none(), reason, message, generation));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expressions_error_is_replaced_rarely_and_expires() {
        let mut errors = ExpressionErrors::default();
        let mut conditions = Vec::new();
        for (at, now, expected) in
            [(1, 1, Some("1")), (2, 2, Some("1")), (11, 70, Some("11")), (11, 71, None)]
        {
            let newest = Complaint {
                at_ms: at * 1_000,
                text: at.to_string(),
                is_unusable: true,
                is_connection_refused: false,
                lacks_first_block: false,
            };
            errors.report(Some(newest), now * 1_000, &mut conditions, None);
            let shown = conditions.iter().find(|condition| condition.status == false.into());
            assert_eq!(shown.map(|condition| condition.message.as_str()), expected);
        }
    }
}
