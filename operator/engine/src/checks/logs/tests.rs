//! Tests how the lines of a log are matched.

use super::*;

fn scanned(pattern: &str, pieces: &[&[u8]]) -> Log {
    let log = Log::default();
    log.0.lock().patterns.push(Pattern::new(Reader::Check(0), Regex::new(pattern).unwrap()));
    for piece in pieces {
        log.text(piece);
    }
    log
}

fn first(log: &Log) -> Option<String> {
    log.0.lock().patterns[0].first.clone().map(|line| line.text)
}

#[test]
fn a_line_is_matched_whole_and_as_a_user_sees_it() {
    let log = scanned("^ERROR disk$", &[b"fine\n\xff\n\x1b[31mERR", b"OR\x1b[0m di", b"sk\r\nfine\n"]);
    assert_eq!(first(&log).as_deref(), Some("ERROR disk"));
    for line in [&b"50 %\rA B\n"[..], b"A\xffB\n", b"\x1b[38:5:1mA\x1b(B\x1b[m B\n"] {
        assert!(first(&scanned("^A.B$", &[line])).is_some(), "{line:?}");
    }
    assert!(first(&scanned("^up$", &[b"[sidecar app] up\n"])).is_some());
    assert_eq!(first(&scanned("app", &[b"[sidecar app] up\n"])), None);
    assert_eq!(first(&scanned("^$", &[b"a\r\nb\r\n"])), None);
    assert_eq!(first(&scanned(r"a\sb", &[b"a\nb\n"])), None);
}

#[test]
fn the_first_start_is_searched_only_if_the_pattern_covers_it() {
    let opened = |covers_first_start, beginning: &[u8], is_partial| {
        let log = scanned("ERROR", &[]);
        log.0.lock().patterns[0].covers_first_start = covers_first_start;
        log.opened(Some(beginning), is_partial);
        log.text(b"OR late\n");
        let found = first(&log);
        let scan = log.0.lock();
        (found, scan.patterns[0].doubt(&scan))
    };
    assert_eq!(opened(true, b"up\nERROR early\nup\n", false), (Some("ERROR early".to_owned()), None));
    assert_eq!(opened(true, b"up\nERR", false), (Some("ERROR late".to_owned()), None));
    assert_eq!(opened(true, b"up\n", true), (None, Some(START_UNREAD)));
    assert_eq!(opened(false, b"ERROR early\n", true), (None, None));
}

#[test]
fn one_process_does_not_speak_for_another() {
    let log = scanned("up", &[b"[sidecar app] starts\n"]);
    assert!(log.0.lock().is_mute());
    log.0.lock().patterns[0].processes = Some(HashSet::from(["app".to_owned()]));
    log.text(b"up 1\n[sidecar other] up 2\n[sidecar app] up 3\n");
    assert_eq!(first(&log).as_deref(), Some("up 3"));
    assert!(!log.0.lock().is_mute());
}

#[test]
fn a_redirection_before_or_during_the_run_is_a_loss_and_no_line_of_the_node() {
    let notice = format!("starting\n{INCOMPLETE_LOG}output of `node` goes to error.log\n");
    let before = scanned("error", &[]);
    before.opened(Some(notice.as_bytes()), false);
    for log in [before, scanned("error", &[notice.as_bytes()])] {
        assert_eq!(first(&log), None);
        assert!(log.0.lock().lost.as_ref().unwrap().starts_with("output of `node` goes to error.log: "));
    }
}

#[test]
fn a_line_that_tail_may_have_printed_again_is_no_match() {
    let log = scanned("ready", &[]);
    log.opened(Some(format!("ready at 1\n{REPEATING_LOG}`tail`\n").as_bytes()), false);
    log.text(b"ready at 1\n");
    assert!(first(&log).is_none() && log.0.lock().patterns[0].has_doubtful_line);
    log.text(b"ready at 2\nready at 3\nready at 2\n");
    assert_eq!(first(&log).as_deref(), Some("ready at 2"));
    assert_eq!(log.0.lock().patterns[0].last.as_ref().unwrap().text, "ready at 3");
}

#[test]
fn after_a_restart_of_tail_a_line_counts_only_if_all_earlier_lines_were_read() {
    let found = format!("{REPEATING_LOG}`tail`\n");
    let reminder = format!("{REPEATING_LOG}`tail`{REMINDER}\n");
    let restart = format!("{REPEATING_LOG}{TAIL_RESTARTS}\n");
    let counts = |earlier: &str, is_partial: bool, in_run: &str| {
        let log = scanned("ready", &[]);
        log.opened(Some(earlier.as_bytes()), is_partial);
        log.text(format!("{in_run}ready\n").as_bytes());
        let is_doubtful = log.0.lock().patterns[0].has_doubtful_line;
        assert_eq!(first(&log).is_none(), is_doubtful);
        !is_doubtful
    };
    assert!(counts(&format!("{found}{reminder}{restart}"), false, &restart));
    assert!(counts(&format!("{found}{restart}"), true, &reminder), "nothing restarts during the run");
    assert!(!counts(&found, true, &restart), "the earlier log is too long");
    for rotated in [reminder.as_str(), restart.as_str(), ""] {
        assert!(!counts(rotated, false, &restart), "{rotated}");
    }
}

#[test]
fn a_log_is_incomplete_if_tail_restarts_during_the_run() {
    let restart = format!("{REPEATING_LOG}{TAIL_RESTARTS}\n");
    let log = scanned("ERROR", &[]);
    let doubt = || {
        let scan = log.0.lock();
        scan.patterns[0].doubt(&scan)
    };
    log.opened(Some(restart.as_bytes()), false);
    assert_eq!(doubt(), None);
    log.text(restart.as_bytes());
    assert_eq!(doubt(), Some(SKIPPED));
}

#[test]
fn last_words_without_an_end_count_when_the_log_is_read_to_its_end() {
    let log = scanned("panic", &[b"fine\npanic"]);
    log.whole(0);
    assert_eq!(first(&log), None);
    log.whole(1);
    assert_eq!(first(&log).as_deref(), Some("panic"));
}

#[test]
fn a_line_without_an_end_takes_bounded_memory_and_is_a_loss() {
    let log = scanned("panic", &[&vec![b'x'; MAX_LINE], b"pa", b"nic\n"]);
    assert!(log.0.lock().lost.is_some() && log.0.lock().unfinished.is_empty());
}

#[test]
fn only_a_process_that_has_halted_can_resume() {
    let log = Log::default();
    for (reader, pattern) in [(Reader::Resume(0), "resumed"), (Reader::Fault(0), "halted")] {
        log.0.lock().patterns.push(Pattern::new(reader, Regex::new(pattern).unwrap()));
    }
    log.text(b"[sidecar app] halted\n");
    log.text(b"resumed 1\n[sidecar other] resumed 2\n[sidecar app] resumed 3\n");
    assert_eq!(first(&log).as_deref(), Some("resumed 3"));
}
