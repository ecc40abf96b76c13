use netsplit_plan::experiment::{ExpectationResult, Outcome, Phase, Problem, Recovery, Verdict};

use super::*;
use crate::{
    HeadSample, Heads, Kind, MeasuredFault,
    testing::{FOUR, documents, generator},
};

const KILL: &str = "{at: 4s, for: 1s, kill: [n-1]}";
const DISK: &str = "{at: 4s, for: 1s, disk: [n-1], full: true}";
const SHORTER: &str = "recover within 20s of the heal of `a`";
const SUSPICIOUS: Option<(Reason, Standing)> = Some((Reason::NotRecovered, Standing::Doubtful));

/// A run of a chain with one block per second, whose first fault is healed after 5 s.
#[derive(Clone, Copy)]
struct Seen<'a> {
    faults: &'a str,
    /// The outcome of the shorter limit. The longer one is met.
    outcome: Outcome,
    first_block_ms: u64,
    recovery: Recovery,
    has_caused_exit: bool,
    seconds: u64,
    /// The heights of two nodes at each second.
    heights: fn(u64) -> [u64; 2],
    is_kind_tested: bool,
}

const GOOD: Seen<'_> = Seen {
    faults: KILL,
    outcome: Outcome::Passed,
    first_block_ms: 900,
    recovery: Recovery { answer_ms: Some(100), progress_ms: Some(900), blocks: None },
    has_caused_exit: false,
    seconds: 60,
    heights: |second| [second; 2],
    is_kind_tested: true,
};

impl Seen<'_> {
    fn verdict(&self) -> Verdict {
        let (phase, reason) = match self.outcome {
            Outcome::Passed => (Phase::Passed, None),
            Outcome::Failed => (Phase::Failed, Some(Reason::NotRecovered)),
            _ => (Phase::Invalid, Some(Reason::NodeNotWatched)),
        };
        let measured_ms = Some(self.first_block_ms);
        let shorter = ExpectationResult {
            reason: reason.clone(),
            measured_ms,
            ..crate::testing::result(SHORTER, self.outcome)
        };
        let longer = ExpectationResult {
            measured_ms,
            ..crate::testing::result(&SHORTER.replace("20s", "1m"), Outcome::Passed)
        };
        let problem = |reason| Problem { expectation: Some(1), ..Problem::new(reason, SHORTER) };
        Verdict {
            phase,
            expectations: vec![longer, shorter],
            problems: Vec::from_iter(reason.map(problem)),
            lasted_ms: 0,
        }
    }

    /// Returns how the run counts if its verdict does not, and its follow-ups.
    fn review(self) -> (Option<(Reason, Standing)>, Vec<Case>) {
        let generator = generator("", FOUR, &[Kind::Kill]).unwrap();
        let mut case = generator.preview(None).next().unwrap().case;
        case.experiment.faults = documents("", FOUR, self.faults).1.faults;
        let fault = MeasuredFault {
            id: case.experiment.faults[0].id(0),
            applied_at_ms: Some(4_000),
            healed_at_ms: Some(5_000),
            is_proven: true,
            has_caused_exit: self.has_caused_exit,
            recovery: self.recovery,
        };
        let sample =
            |second: u64| HeadSample { at_ms: second * 1_000, heights: (self.heights)(second).into() };
        let heads = Heads {
            nodes: ["n-0", "n-1"].map(str::to_owned).into(),
            samples: (0..=self.seconds).map(sample).collect(),
        };
        let verdict = self.verdict();
        let run = Measured { heads, ..crate::testing::measured(&verdict, Duration::ZERO, vec![fault]) };
        let mut tested = Pairs::default();
        tested.count(&[Kind::Kill].into(), self.is_kind_tested.into());
        let job = Job::new(case, Purpose::Explore { style: Style::Mix, kinds: [Kind::Kill].into() });
        let review = Review {
            generator: &generator,
            pace: &Pace::default(),
            job: &job,
            trial: &Trial::of(&verdict),
            run: &run,
        };
        let untested = review.untested(&tested).map(|untested| (untested.reason, untested.standing));
        (untested, review.follow_ups().map(|job| job.case).collect())
    }
}

#[test]
fn a_pass_does_not_count_if_a_node_stalls_crawls_or_falls_behind_after_its_first_block() {
    let counted = |heights: fn(u64) -> [u64; 2]| Seen { heights, ..GOOD }.review().0;
    assert_eq!(counted(|t| [t.min(8) + t.saturating_sub(30); 2]), SUSPICIOUS, "a long stall");
    assert_eq!(counted(|t| [t.min(8) + t / 10; 2]), SUSPICIOUS, "a crawl");
    assert_eq!(counted(|t| [t, t.min(8 + t / 3)]), SUSPICIOUS, "one node falls behind");
    assert_eq!(counted(|t| [t.min(8) + t.saturating_sub(18); 2]), None, "a short stall");
    assert_eq!(counted(|t| [t.min(8 + t / 3); 2]), None, "a busy host slows all nodes");
    assert_eq!(counted(|t| [t, if t < 25 { t.min(4) } else { t }]), None, "a recovery just in time");
}

#[test]
fn a_run_that_ends_in_a_short_slowdown_is_watched_again_for_longer() {
    let (untested, cases) = Seen { seconds: 20, heights: |t| [t.min(8); 2], ..GOOD }.review();
    assert_eq!((untested, cases[0].experiment.settle()), (None, Duration::from_secs(40)));
    assert_eq!(
        Seen { heights: |t| [t.min(8) + t.saturating_sub(20); 2], ..GOOD }.review(),
        (None, Vec::new())
    );
}

#[test]
fn an_extended_limit_does_not_excuse_a_late_first_block() {
    assert_eq!(Seen { first_block_ms: 20_001, ..GOOD }.review().0, SUSPICIOUS);
    assert_eq!(Seen { first_block_ms: 20_000, ..GOOD }.review().0, None);
}

#[test]
fn a_node_that_exits_on_a_full_disk_has_to_recover_without_a_kill() {
    let faults = format!("{DISK}, {{at: 15s, for: 1s, kill: [n-1]}}");
    let stuck = Seen { faults: &faults, has_caused_exit: true, recovery: Recovery::default(), ..GOOD };
    assert_eq!(stuck.review().1[0].experiment.faults, documents("", FOUR, DISK).1.faults);
    for fine in [
        Seen { has_caused_exit: false, ..stuck },
        Seen { recovery: GOOD.recovery, ..stuck },
        Seen { faults: DISK, ..stuck },
    ] {
        assert!(fine.review().1.is_empty());
    }
    let failed = Seen { faults: DISK, outcome: Outcome::Failed, ..stuck };
    assert_eq!(failed.review().0, None);
    assert_eq!(Seen { has_caused_exit: false, ..failed }.review().0, SUSPICIOUS);
}

#[test]
fn a_possible_replay_is_harmless_only_if_all_that_was_seen_fits_a_correct_chain() {
    let doubt = Seen { outcome: Outcome::Invalid, ..GOOD };
    assert_eq!(doubt.review().0, Some((Reason::RunTooShort, Standing::Harmless)));
    for suspect in [
        Seen { first_block_ms: 25_000, ..doubt },
        Seen { recovery: Recovery { answer_ms: Some(25_000), ..GOOD.recovery }, ..doubt },
        Seen { heights: |t| [t.min(8 + t / 3); 2], ..doubt },
        Seen { is_kind_tested: false, ..doubt },
    ] {
        assert_eq!(suspect.review().0, Some((Reason::NodeNotWatched, Standing::Late)));
    }
}
