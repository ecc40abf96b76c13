//! Matches failures against the findings that a team has accepted.

use netsplit_plan::experiment::Reason;
use netsplit_spec::CrashPhase;
use serde::{Deserialize, Serialize};

use crate::{Case, Failure, crash, points::folder_of};

/// What identifies a failure from one search to the next. In an entry of `--known`, `*` stands for any text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Signature {
    pub reason: String,
    /// How the node has exited, or the expectation that was missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The name of the Chain's check that was missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    /// The phase of the crash point, if the run had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// The folder of the crash point's file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
}

impl Signature {
    pub(crate) fn of(failure: &Failure, case: &Case) -> Self {
        let message = match &failure.symptom.reason {
            _ if failure.expected.check.is_some() => "",
            // The limit in the symptom follows the chain's pace.
            Reason::NotRecovered if failure.is_slow_recovery => "slow recovery",
            Reason::NotRecovered => "",
            _ => &failure.symptom.what,
        };
        // An exit status alone would accept every other crash whose message is not recognized.
        let is_bare_exit = failure.symptom.reason == Reason::NodeExited && !failure.has_crash_message();
        let last_line = failure.facts.message.as_deref().filter(|_| is_bare_exit);
        let message = message.to_owned() + &last_line.and_then(crash::after_line).unwrap_or_default();
        let point = case.crash().and_then(|fault| fault.before.as_ref());
        Self {
            reason: failure.symptom.reason.to_string(),
            message: Some(message).filter(|message| !message.is_empty()),
            check: failure.expected.check.clone(),
            phase: point.map(|point| point.phase.as_str().to_owned()),
            folder: point.map(|point| folder_of(point.pattern()).to_owned()),
        }
    }

    /// Returns why this entry could never match.
    pub fn problem(&self) -> Option<String> {
        let phases = CrashPhase::ALL.map(CrashPhase::as_str);
        match &self.phase {
            Some(phase) if !phases.iter().any(|name| matches(phase, name)) => {
                Some(format!("`{phase}` is no phase: write `*` or one of {}", phases.join(", ")))
            }
            phase if phase.is_some() != self.folder.is_some() => {
                Some("a crash point has both a `phase` and a `folder`: write \"*\" for any".to_owned())
            }
            _ => None,
        }
    }

    /// Returns whether this entry accepts a failure. A field that is left out matches only a failure without it.
    pub fn accepts(&self, failure: &Self) -> bool {
        let mut fields = self.fields().into_iter().zip(failure.fields());
        self.reason == failure.reason && fields.all(|(pattern, text)| matches(pattern, text))
    }

    /// Returns this entry with the function of a Go panic or a crash's last line, if only that keeps it from accepting the failure.
    pub(crate) fn replacement_for(&self, failure: &Self) -> Option<Self> {
        let (text, detail) = crash::split_detail(failure.message.as_deref()?)?;
        let plain = Self { message: Some(text.to_owned()), ..failure.clone() };
        let message = Some(format!("{}{detail}", self.message.as_ref()?));
        (self.accepts(&plain) && !self.accepts(failure)).then(|| Self { message, ..self.clone() })
    }

    pub(crate) fn has_place_of(&self, other: &Self) -> bool {
        (&self.phase, &self.folder) == (&other.phase, &other.folder)
    }

    fn fields(&self) -> [&str; 4] {
        [&self.message, &self.check, &self.phase, &self.folder]
            .map(|field| field.as_deref().unwrap_or_default())
    }
}

impl std::fmt::Display for Signature {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = ["message", "check", "phase", "folder"].into_iter().zip(self.fields());
        f.write_str(&self.reason)?;
        fields.try_for_each(
            |(name, text)| if text.is_empty() { Ok(()) } else { write!(f, ", {name} `{text}`") },
        )
    }
}

fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(rest) = text.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)).is_some_and(|rest| rest.ends_with(last))
}

/// Returns the failure of a run that becomes a finding: the first one that is neither known nor a possible consequence
/// of a known one, or else the first of all.
pub(crate) fn first_new(failures: &[Failure], is_known: impl Fn(&Failure) -> bool) -> Option<&Failure> {
    let mut may_be_consequence = false;
    let is_new = |failure: &&Failure| {
        let is_known = is_known(failure);
        let is_explained = may_be_consequence && !failure.is_unconditional();
        may_be_consequence |= is_known && !failure.is_of_check();
        !is_known && !is_explained
    };
    failures.iter().find(is_new).or(failures.first())
}

#[cfg(test)]
mod tests {
    use netsplit_outcome::migration;
    use netsplit_plan::experiment::Problem;

    use super::*;
    use crate::trial::unconditional;

    #[test]
    fn a_star_stands_for_any_text_and_nothing_else_does() {
        for (pattern, text) in
            [("", ""), ("*", ""), ("a*", "a"), ("a*b*c", "a-b-b-c"), ("db[0-9]*/*", "db[0-9]*/*")]
        {
            assert!(matches(pattern, text), "{pattern}");
        }
        for (pattern, text) in [("", "a"), ("a", ""), ("a", "ab"), ("a*a", "a"), ("*b*c", "cb"), ("a?", "ab")]
        {
            assert!(!matches(pattern, text), "{pattern}");
        }
    }

    #[test]
    fn an_entry_without_a_function_accepts_no_go_panic_and_has_a_replacement() {
        let with = |message: &str| Signature {
            reason: "NodeExited".to_owned(),
            message: Some(message.to_owned()),
            check: None,
            phase: None,
            folder: None,
        };
        let [one, other] = ["a.Load", "b.Save"].map(|function| {
            let log = ["panic: nil pointer", "goroutine 1 [running]:", &format!("{function}(0x0)")];
            with(&crash::message(&log.map(str::to_owned)).unwrap())
        });
        for old in [with("panic: nil pointer"), with("*nil pointer")] {
            let new = old.replacement_for(&one).unwrap();
            assert!(!old.accepts(&one) && new.accepts(&one) && !new.accepts(&other), "{new}");
            assert_eq!(new.replacement_for(&other), None);
        }
        assert_eq!(with("panic: closed").replacement_for(&one), None);
    }

    #[test]
    fn crashes_without_a_message_differ_by_their_last_lines() {
        let experiment = serde_json::json!({ "name": "e", "testnet": "t", "faults": [], "expect": [] });
        let case = Case::of(serde_json::from_value(experiment).unwrap());
        let after = |line: &str| {
            let text = format!("n-2 exited during the run, at 3.10s: exited (1); it logged: {line}");
            let facts = Box::new(migration::facts(&Reason::NodeExited, &text));
            let failure = unconditional(Problem { facts, ..Problem::new(Reason::NodeExited, text) });
            Signature::of(&failure, &case)
        };
        let (one, other) = (after("18:00 cannot open the wal"), after("18:00 the roots differ"));
        assert!(one.accepts(&after("19:30 cannot open the wal")) && !one.accepts(&other), "{one}");
        let bare = Signature { message: Some("exited (1)".to_owned()), ..one.clone() };
        assert_eq!(bare.replacement_for(&one), Some(one));
    }

    #[test]
    fn a_known_failure_hides_only_its_own_consequences() {
        use Reason::{Fork, LineLogged, NodeExited, NotRecovered, QueryFalse};
        let cases = [
            ([NodeExited, NotRecovered], NodeExited),
            ([Fork, NodeExited], NodeExited),
            ([QueryFalse, LineLogged], LineLogged),
            ([QueryFalse, NotRecovered], NotRecovered),
        ];
        for (reasons, expected) in cases {
            let failures = reasons.clone().map(|reason| unconditional(Problem::new(reason, "")));
            let found = first_new(&failures, |failure| failure.symptom.reason == reasons[0]);
            assert_eq!(found.unwrap().symptom.reason, expected);
        }
    }
}
