use netsplit_plan::experiment::{
    ExitCode, ExitMoment, ExitStatus, NodeExit, Phase, Problem, Reason, Recovery, Verdict,
};
use netsplit_spec::{CallKind, CrashPoint, FaultKind};

use super::*;
use crate::{
    MeasuredFault, SeenCalls, Settings, Signature, Stage,
    testing::{documents, measured},
};

const RUN: Duration = Duration::from_secs(5);
const POINTS: [Kind; 2] = [Kind::KillPoints, Kind::PowerOffPoints];

/// What happens at a crash point.
#[derive(Clone, Copy, PartialEq)]
enum Effect {
    Nothing,
    Exit,
    ShutdownCrash,
    Fork,
    /// The run fails on a busy host, and passes when it is repeated alone.
    BusyHost,
    NoCall,
    /// The node neither makes the call nor gets a block.
    Hang,
}

struct World {
    generator: Generator,
    search: Search,
    jobs: Vec<Job>,
    has_bad_shutdown: bool,
    /// The time that a run needs in addition if it cannot use the testnet of another.
    start: Duration,
}

impl World {
    fn new(kinds: &[Kind]) -> Self {
        let (testnet, _) = documents("", "{name: n, count: 2}, {name: f, role: full}", "");
        let settings = Settings { kinds: kinds.to_vec(), ..Settings::default() };
        Self {
            generator: Generator::new(&testnet, settings).unwrap(),
            search: Search::default(),
            jobs: Vec::new(),
            has_bad_shutdown: false,
            start: Duration::ZERO,
        }
    }

    /// Runs a round on nodes that make two kinds of calls three times in each of two folders in each phase. A third folder
    /// appears after the first crash. The full node fails before any fault if its parameter `store` is varied.
    fn run(mut self, minutes: u64, effect: impl Fn(&Job, &CrashPoint) -> Effect) -> Self {
        let limits = Limits { time: Duration::from_mins(minutes), jobs: 1 };
        let testnet = self.generator.testnet();
        while let Some(job) = self.search.next(Some(&self.generator), limits) {
            let valid = netsplit_spec::validate(&job.case.experiment, &job.case.testnet(testnet)).unwrap();
            let point = job.case.crash().and_then(|crash| crash.before.as_ref());
            let has_bad_store =
                job.case.variation.lines().iter().any(|it| it.starts_with("f ") && it.contains("store"));
            let effect = point.map_or(Effect::Nothing, |point| effect(&job, point));
            let effect = if has_bad_store { Effect::Exit } else { effect };
            let restarts =
                point.is_none_or(|point| needs_shutdown(point.phase)) && job.purpose.is_of_points();
            let effect = if restarts && self.has_bad_shutdown { Effect::ShutdownCrash } else { effect };
            let mut problem = Problem::new(Reason::FaultNotApplied, "");
            problem.facts.fault = Some("crash".to_owned());
            let mut exit = Problem::new(Reason::NodeExited, "");
            exit.facts.nodes = vec!["f-0".to_owned()];
            exit.facts.exit = (effect == Effect::ShutdownCrash).then_some(NodeExit {
                status: ExitStatus::Code(2),
                moment: ExitMoment::InShutdown,
                at_start: false,
                at_ms: None,
                child_of: None,
                kubelet_reason: None,
            });
            let (phase, problems) = match effect {
                Effect::Nothing => (Phase::Passed, Vec::new()),
                Effect::BusyHost if self.search.backlog.is_second_try() => (Phase::Passed, Vec::new()),
                Effect::Exit | Effect::ShutdownCrash | Effect::BusyHost => (Phase::Failed, vec![exit]),
                Effect::Fork => (Phase::Failed, vec![Problem::new(Reason::Fork, "")]),
                Effect::NoCall | Effect::Hang => (Phase::Invalid, vec![problem]),
            };
            let verdict = Verdict { phase, expectations: Vec::new(), problems, lasted_ms: 0 };
            let fault = |fault: &netsplit_spec::ValidFault| MeasuredFault {
                id: fault.id.clone(),
                applied_at_ms: (!has_bad_store && (fault.before.is_none() || phase != Phase::Invalid))
                    .then_some(0),
                recovery: Recovery {
                    progress_ms: (effect != Effect::Hang).then_some(900),
                    ..Recovery::default()
                },
                ..MeasuredFault::default()
            };
            let same_testnet =
                self.jobs.iter().filter(|other| other.life.is_some() && other.life == job.life);
            let runs: Vec<&Job> = same_testnet.chain([&job]).collect();
            let crashes = runs.iter().filter(|job| job.case.crash().is_some()).count();
            let folders = [("a", runs.len()), ("b", runs.len()), ("c", crashes)];
            let lasted = if job.life.is_some() { RUN } else { RUN + self.start };
            let mut run = measured(&verdict, lasted, valid.faults.iter().map(fault).collect());
            for (phase, (folder, runs)) in
                CrashPhase::ALL.into_iter().flat_map(|phase| folders.map(|it| (phase, it)))
            {
                let (path, calls) = (format!("{folder}/log"), 3 * runs as u64);
                let seen =
                    |call| SeenCalls { node: "f-0".to_owned(), phase, call, path: path.clone(), calls };
                run.calls
                    .extend([CallKind::Write, CallKind::Sync].map(seen).into_iter().filter(|_| calls > 0));
            }
            self.search.pass(lasted);
            self.jobs.push(job.clone());
            let mut trial = Trial::of(&verdict);
            if let Trial::Failed(failures) = &mut trial {
                failures[0].is_on_busy_host = effect == Effect::BusyHost;
            }
            self.search.record_measured(&self.generator, job, &mut trial, &run, testnet);
        }
        self
    }

    /// Stores and reads the search, as between two commands.
    fn resumed(mut self) -> Self {
        self.search = Search::from_stored(serde_json::to_value(&self.search).unwrap()).unwrap();
        self.search.go_on();
        self
    }

    fn crashes(&self) -> impl Iterator<Item = (&Job, &CrashPoint)> {
        let own = self.jobs.iter().filter(|job| job.purpose.is_of_points());
        own.filter_map(|job| Some((job, job.case.crash()?.before.as_ref()?)))
    }
}

fn needs_shutdown(phase: CrashPhase) -> bool {
    matches!(phase, CrashPhase::Start | CrashPhase::Join)
}

fn at(phase: CrashPhase, folder: &'static str, effect: Effect) -> impl Fn(&Job, &CrashPoint) -> Effect {
    move |_, point| {
        if point.phase == phase && point.pattern().starts_with(folder) { effect } else { Effect::Nothing }
    }
}

#[test]
fn each_point_is_tried_with_both_kinds_and_phases_and_folders_take_turns() {
    let world = World::new(&[]).run(60, |_, _| Effect::Nothing);
    let points = world.search.points.all();
    assert!(points.len() == 30 && points.iter().all(|point| point.crashes.len() == 2), "{points:#?}");
    assert_eq!(world.search.exit_code(), ExitCode::Passed);
    let first: Vec<_> =
        world.crashes().take(8).map(|(job, it)| (job.life, it.phase, &it.pattern()[..1])).collect();
    let distinct: BTreeSet<_> = first.iter().collect();
    assert!(distinct.len() == 8 && first.iter().all(|(life, ..)| *life == Some(1)), "{first:?}");
    assert!(
        world.crashes().all(|(job, point)| (point.phase == CrashPhase::FirstStart) == job.life.is_none())
    );
    assert_eq!(world.crashes().map(|(_, point)| point.count()).max(), Some(3));
    let others = world.jobs.iter().filter(|job| !job.purpose.is_of_points()).count();
    assert!((world.jobs.len() / 3..world.jobs.len() * 3 / 4).contains(&others), "{others}");
}

#[test]
fn a_round_in_which_only_a_survey_has_passed_does_not_pass() {
    let World { generator, mut search, .. } = World::new(&[]).run(1, |_, _| Effect::Nothing).resumed();
    let case = generator.preview(None).next().unwrap().case;
    let job = |style, kinds: &[Kind]| {
        Job::new(case.clone(), Purpose::Explore { style, kinds: kinds.iter().copied().collect() })
    };
    search.round.is_over = true;
    search.record(job(Style::Survey, &[]), &Trial::Passed, RUN, generator.testnet());
    assert_eq!(search.exit_code(), ExitCode::Invalid);
    search.record(job(Style::Mix, &[Kind::Kill]), &Trial::Passed, RUN, generator.testnet());
    assert_eq!(search.exit_code(), ExitCode::Passed);
}

#[test]
fn slow_first_starts_are_all_tried_before_another_testnet_repeats_the_other_points() {
    let world = World { start: RUN * 20, ..World::new(&POINTS) }.run(20, |_, _| Effect::Nothing);
    let mut lives: Vec<_> = world.crashes().map(|(job, _)| job.life).collect();
    let first_life = lives[0];
    lives.retain(|life| *life != first_life);
    assert_eq!(lives.iter().position(Option::is_some), Some(6), "{lives:?}");
}

#[test]
fn a_resumed_search_goes_on_with_the_points_that_are_left() {
    let world = World::new(&POINTS).run(1, |_, _| Effect::Nothing).resumed().run(1, |_, _| Effect::Nothing);
    let tried = world.search.points.all().iter().filter(|point| point.is_tried()).count();
    assert!(tried > 12 && tried == world.crashes().count() && world.jobs.len() == tried + 1, "{tried}");
}

#[test]
fn a_failure_ends_the_life_and_is_shrunk_to_a_kill_on_new_testnets() {
    let world = World::new(&POINTS).run(20, at(CrashPhase::Start, "b", Effect::Exit));
    let [finding] = &world.search.findings[..] else { panic!("{:#?}", world.search.findings) };
    assert!(finding.stage == Stage::Done && finding.seen == 4 && !finding.case.experiment.list_crash_points);
    assert!(matches!(finding.case.crash().unwrap().kind, FaultKind::Kill { .. }));
    let failed =
        world.jobs.iter().position(|job| job.case.experiment.name == finding.case.experiment.name).unwrap();
    let life = world.jobs[failed].life;
    assert!(life.is_some() && world.jobs[failed + 1..].iter().all(|job| job.life != life));
}

#[test]
fn a_failure_that_needs_an_old_testnet_stays_a_finding() {
    let effect = at(CrashPhase::Running, "a", Effect::Exit);
    let world = World::new(&POINTS)
        .run(10, |job, point| if job.life.is_some() { effect(job, point) } else { Effect::Nothing });
    let finding = &world.search.findings[0];
    assert!(
        !finding.has_recurred() && finding.rate.runs == 5 && world.search.exit_code() == ExitCode::Failed
    );
}

#[test]
fn a_point_that_does_not_come_is_given_up_unless_its_node_may_have_hung() {
    let world = World::new(&POINTS).run(30, at(CrashPhase::Start, "a", Effect::NoCall));
    let missed: Vec<_> = world.search.points.all().iter().filter(|point| point.is_never_reached()).collect();
    assert!(missed.len() == 2 && missed.iter().all(|point| point.attempts == 3), "{missed:?}");
    assert_eq!(world.search.exit_code(), ExitCode::Passed);
    let renewals = world.crashes().filter(|(job, _)| job.case.experiment.faults.len() == 2);
    assert_eq!(renewals.count(), 2);

    let world = World::new(&POINTS).run(30, at(CrashPhase::Start, "a", Effect::Hang));
    assert_eq!(world.search.exit_code(), ExitCode::Invalid);
}

#[test]
fn a_known_finding_passes_and_hides_none_at_another_point() {
    let entry = |reason: &str, folder: &str| Signature {
        reason: reason.to_owned(),
        message: None,
        check: None,
        phase: Some("start".to_owned()),
        folder: Some(folder.to_owned()),
    };
    for (folder, effect, reason, code) in [
        ("a", Effect::Exit, "NodeExited", ExitCode::Passed),
        ("", Effect::Exit, "NodeExited", ExitCode::Failed),
        ("", Effect::Fork, "Fork", ExitCode::Failed),
        ("a", Effect::Fork, "NodeExited", ExitCode::Failed),
    ] {
        let mut world = World::new(&POINTS);
        world.search.accept(vec![entry(reason, "a"), entry(reason, "z")]);
        let world = world.run(20, at(CrashPhase::Start, folder, effect));
        assert_eq!(world.search.exit_code(), code, "{folder} {reason}");
        assert!(!world.search.known_entries().last().unwrap().1);
        let mut known = world.search.findings.iter().filter(|finding| finding.is_known);
        assert!(
            known.all(|finding| finding.rate.runs == 1 && finding.signatures == [entry(reason, "a")].into())
        );

        let mut world = world.resumed();
        world.search.accept(vec![entry("NodeExited", "*"), entry("Fork", "*")]);
        assert_eq!(world.search.found().count(), 0);
        world.search.accept(Vec::new());
        assert_ne!(world.search.found().count(), 0);
    }
}

#[test]
fn a_search_does_not_pass_if_known_findings_end_all_of_its_crashes() {
    let mut world = World::new(&POINTS);
    let any = Some("*".to_owned());
    let entry = Signature {
        reason: "NodeExited".to_owned(),
        message: None,
        check: None,
        phase: any.clone(),
        folder: any,
    };
    world.search.accept(vec![entry]);
    assert_eq!(world.run(10, |_, _| Effect::Exit).search.exit_code(), ExitCode::Invalid);
}

#[test]
fn a_setting_with_which_a_node_fails_at_once_does_not_hide_the_points() {
    let chain = "parameters: {cache: &a {type: string, default: a}, store: *a, sync: *a}, \
                 vary: {parameters: {cache: [b], store: [b], sync: [b]}}";
    let (testnet, _) = documents(chain, "{name: n}, {name: f, role: full}", "");
    let settings = Settings { kinds: POINTS.to_vec(), varies: true, ..Settings::default() };
    let generator = Generator::new(&testnet, settings).unwrap();
    let world = World { generator, ..World::new(&POINTS) }.run(4, |_, _| Effect::Nothing);
    assert_eq!(world.search.findings.len(), 1);
    let settings: Vec<_> = world.crashes().map(|(job, _)| job.case.variation.lines().concat()).collect();
    assert!(settings.len() > 10 && settings.iter().all(|it| it.contains("f with sync: b")), "{settings:?}");
    let has_fault = |job: &&Job| {
        job.purpose.is_of_points() && job.case.variation.lines().concat().contains("f with sync")
    };
    let tested = world.search.history.settings.records["sync: b"].runs;
    assert_eq!(tested as usize, world.jobs.iter().filter(has_fault).count());
    let first_crash = world.jobs.iter().position(|job| job.case.crash().is_some());
    assert!(world.jobs.iter().rposition(|job| job.purpose == Purpose::Finding(1)) > first_crash);
}

#[test]
fn a_way_to_sync_is_tested_only_by_a_run_in_which_a_node_has_joined() {
    let chain = "parameters: {sync: {type: string, default: a}}, vary: {joiner: {sync: [b]}}";
    let (testnet, _) = documents(chain, "{name: n}, {name: f, role: full}", "");
    let settings = Settings { kinds: POINTS.to_vec(), varies: true, ..Settings::default() };
    for has_bad_shutdown in [false, true] {
        let generator = Generator::new(&testnet, settings.clone()).unwrap();
        let world = World { generator, has_bad_shutdown, ..World::new(&[]) }.run(1, |_, _| Effect::Nothing);
        let joins = world.crashes().filter(|(_, point)| point.phase == CrashPhase::Join).count();
        let tested = world.search.history.settings.records["sync: b"].runs as usize;
        assert_eq!(tested, if has_bad_shutdown { 0 } else { joins + 1 });
    }
}

#[test]
fn a_crash_in_each_shutdown_leaves_the_points_behind_it_untried_and_the_others_their_time() {
    let world = World { has_bad_shutdown: true, ..World::new(&POINTS) }.run(20, |_, _| Effect::Nothing);
    for point in world.search.points.all() {
        assert_eq!(point.is_tried(), !needs_shutdown(point.phase), "{point:?}");
    }
    let wasted = world.crashes().filter(|(_, point)| needs_shutdown(point.phase)).count();
    assert!((1..=4).contains(&wasted), "{wasted}");
}

#[test]
fn a_failure_that_only_a_busy_host_shows_fails_no_point() {
    let world = World::new(&POINTS).run(10, at(CrashPhase::Running, "a", Effect::BusyHost));
    assert!(world.search.counts.invalid.contains_key("HostOverloaded"), "{:?}", world.search.counts);
    assert!(world.search.points.all().iter().all(|point| point.failed.is_empty()));
}
