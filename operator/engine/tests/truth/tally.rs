//! Counts wrong verdicts by kind. For each kind, the tally shows in how many worlds (random scenarios) it
//! could have occurred, and in how many it did.

use std::{collections::BTreeMap, fmt};

use netsplit_plan::experiment::{Phase, Reason};

use crate::reference::Mistake;

/// The maximum number of wrong verdicts of each kind that a failing test lists.
const SHOWN: usize = 100;

/// A world whose verdict was compared with the reference.
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags independently select the rows that count this world"
)]
pub struct Trial {
    pub phase: Phase,
    pub codes: Vec<Reason>,
    pub must_not_pass: bool,
    pub must_not_fail: bool,
    pub must_fail: bool,
    pub has_defect: bool,
    pub has_quiet_host: bool,
    /// The error in the verdict, with a description whose first line names the seed.
    pub mistake: Option<(Mistake, String)>,
}

pub struct Tally {
    pub title: String,
    pub trials: Vec<Trial>,
}

impl Trial {
    fn has(&self, mistake: Mistake) -> bool {
        self.mistake.as_ref().is_some_and(|(own, _)| *own == mistake)
    }
}

impl Tally {
    /// Panics if a verdict is wrong. Also panics if the worlds are not varied enough, which means that a
    /// verdict is too rare or that one of `expected_codes` never occurs.
    pub fn assert_right(&self, expected_codes: &[Reason]) {
        use Mistake::{InvalidHidesFailure, InvalidWithoutCause, WrongCode, WrongFailed, WrongPassed};
        let examples = |mistake: Mistake| {
            let wrong = self.trials.iter().filter(move |trial| trial.has(mistake));
            wrong.filter_map(|trial| trial.mistake.as_ref()?.1.lines().next()).take(SHOWN)
        };
        let mistakes = [WrongPassed, WrongFailed, InvalidHidesFailure, InvalidWithoutCause, WrongCode];
        let wrong: Vec<&str> = mistakes.into_iter().flat_map(examples).collect();
        assert!(wrong.is_empty(), "{}: wrong verdicts, such as\n{}", self.title, wrong.join("\n"));
        // The test proves nothing if nearly all worlds get the same verdict, so each verdict must occur in a
        // minimum share of them. The minimum is lower for a small sample, whose shares vary more.
        let least = self.trials.len() / if self.trials.len() < 1_000 { 20 } else { 10 };
        for phase in [Phase::Passed, Phase::Failed, Phase::Invalid] {
            let count = self.count(|trial| trial.phase == phase);
            // A good judge avoids Invalid, so fewer such verdicts are required.
            let least = if phase == Phase::Invalid { self.trials.len() / 20 } else { least };
            assert!(count > least, "{}: only {count} worlds are {phase}", self.title);
        }
        assert!(self.count(|trial| trial.must_fail) > least, "{}: too few worlds must fail", self.title);
        for code in expected_codes {
            assert!(
                self.count(|trial| trial.codes.contains(code)) > 0,
                "{}: no world has {code}",
                self.title
            );
        }
    }

    fn count(&self, is_counted: impl Fn(&Trial) -> bool) -> usize {
        self.trials.iter().filter(|trial| is_counted(trial)).count()
    }

    fn write_row(
        &self,
        f: &mut fmt::Formatter<'_>,
        text: &str,
        covers: fn(&Trial) -> bool,
        is_found: fn(&Trial) -> bool,
    ) -> fmt::Result {
        let found = self.count(|trial| covers(trial) && is_found(trial));
        writeln!(f, "{:>9} {found:>7}  {text}", self.count(covers))
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_invalid = |trial: &Trial| !matches!(trial.phase, Phase::Passed | Phase::Failed);
        writeln!(f, "{}: {} worlds\n  covered   found", self.title, self.trials.len())?;
        self.write_row(f, "wrong Passed", |it| it.must_not_pass, |it| it.has(Mistake::WrongPassed))?;
        self.write_row(f, "wrong Failed", |it| it.must_not_fail, |it| it.has(Mistake::WrongFailed))?;
        let text = "Invalid, though a defective chain violates an expectation and nothing excuses it";
        self.write_row(f, text, |it| it.must_fail && it.has_defect, is_invalid)?;
        let text = "Invalid, though the faults make a correct chain violate an expectation";
        self.write_row(f, text, |it| it.must_fail && !it.has_defect, is_invalid)?;
        let text = "Invalid among correct worlds on a quiet host (not a mistake if it has a cause)";
        self.write_row(f, text, |it| !it.has_defect && it.has_quiet_host, is_invalid)?;
        self.write_row(f, "Invalid without a cause", is_invalid, |it| it.has(Mistake::InvalidWithoutCause))?;
        self.write_row(f, "wrong reason code", |it| !it.codes.is_empty(), |it| it.has(Mistake::WrongCode))?;
        for phase in [Phase::Passed, Phase::Failed, Phase::Invalid] {
            let mut by_code: BTreeMap<String, usize> = BTreeMap::new();
            for code in self.trials.iter().filter(|it| it.phase == phase).filter_map(|it| it.codes.first()) {
                *by_code.entry(code.to_string()).or_default() += 1;
            }
            writeln!(f, "  {phase}: {} {by_code:?}", self.count(|it| it.phase == phase))?;
        }
        Ok(())
    }
}
