//! Decides when each check becomes due.

use crate::{
    expectations::{Judge, Turn},
    experiment::{record::view::Record, rules::judges::Judges},
};

/// Makes checks due when their time has come. The checks of the final audit wait until the nodes have
/// caught up, or until the run stops waiting for those nodes.
pub(super) fn begin_checks(record: &Record<'_>, judges: &mut Judges) {
    follow_scripts(record, judges);
    let turn = |judge: &Judge| Some(judge.check().filter(|_| judge.result.is_none())?.turn());
    let mut may_audit = record.final_audit.began_ms.is_some() && !record.awaits_blocks();
    let may_begin_last = may_audit && !judges.iter().any(|judge| turn(judge) == Some(Turn::FinalAudit));
    for check in judges.undecided().filter_map(Judge::check_mut) {
        let is_its_turn = match check.turn() {
            Turn::Own => false,
            Turn::FinalAudit => std::mem::take(&mut may_audit),
            Turn::Last => may_begin_last,
        };
        check.begin(record, is_its_turn);
    }
}

/// Tells each script how the previous one has ended.
fn follow_scripts(record: &Record<'_>, judges: &mut Judges) {
    let mut previous = None;
    for judge in judges.all() {
        let own = judge.result.as_ref().map(|result| result.outcome);
        if let Some(script) = judge.check_mut().filter(|check| check.is_script())
            && let Some(outcome) = std::mem::replace(&mut previous, own)
        {
            script.follow(record, outcome);
        }
    }
}
