//! Counts the calls of the armed crash points, and holds the call at which a node is to crash.

mod tallies;

use std::{
    collections::{BTreeMap, VecDeque},
    fs::{self, File},
    io::{self, Seek as _, Write as _},
    ops::Range,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use self::tallies::{Counts, Names};
use super::files::existing;
use crate::{
    Config,
    listener::{call::MemberId, now},
    points::{self, DiskCall, Orders, Phase, Point, PointReport, Reports, Stage, Survey, Tally, pattern},
};

/// The number of calls before a held one that are reported.
const MAX_EARLIER: usize = 5;

/// The node's own process or a sidecar, with its descendants.
struct Member {
    name: String,
    /// The phase for a survey, or `None` if the member's calls are left out.
    phase: Option<Phase>,
}

struct Armed {
    point: Point,
    stage: Stage,
    /// The members whose calls count. The range is empty before the phase has begun.
    members: Range<MemberId>,
    calls: u64,
    /// A file with one byte for each matching call in any container of the node.
    shared: Option<File>,
    held: Option<DiskCall>,
    earlier: Vec<Tally>,
    others: Counts,
}

impl Armed {
    fn concerns(&self, member: &Member) -> bool {
        self.point.process.as_ref().is_none_or(|name| *name == member.name)
    }

    /// Returns whether the point is held, and none of its processes is left among these members.
    fn holds_none_of(&self, members: &BTreeMap<MemberId, Member>) -> bool {
        self.stage == Stage::Held && !members.values().any(|member| self.concerns(member))
    }

    fn matches(&self, call: &DiskCall) -> bool {
        let mut paths = [&call.path].into_iter().chain(&call.to);
        self.point.call == call.kind && paths.any(|path| pattern::matches(&self.point.pattern, path))
    }

    /// Adds a matching call. The kernel orders the appends of all listeners.
    fn count(&mut self) -> io::Result<()> {
        self.calls = match &mut self.shared {
            Some(file) => file.write_all(b".").and_then(|()| file.stream_position())?,
            None => self.calls + 1,
        };
        Ok(())
    }

    fn adopt_calls_of_peers(&mut self) -> io::Result<()> {
        if let (Some(file), Stage::Counting | Stage::Closed) = (&self.shared, self.stage) {
            self.calls = file.metadata()?.len();
        }
        Ok(())
    }

    /// Moves on after the calls were counted. A point that cannot count them proves nothing.
    fn follow(&mut self, counted: &io::Result<()>) {
        if counted.is_err() {
            self.stage = Stage::Lapsed;
        } else if matches!(self.stage, Stage::Counting | Stage::Closed) && self.calls >= self.point.count {
            self.stage = Stage::Held;
        }
    }
}

/// Keeps a new node from changing its folder before the points of its first start are armed.
struct Gate {
    /// The file that tells later listeners that the node has started.
    marker: PathBuf,
    /// The time at which the node goes on without orders. It is set by the first call.
    opens_at: Option<Duration>,
}

pub struct Points {
    orders: PathBuf,
    /// The folder with the counts, if other listeners count for the same node.
    shared_folder: Option<PathBuf>,
    /// The end of the lease, while there are points.
    until: Option<SystemTime>,
    armed: Vec<Armed>,
    gate: Option<Gate>,
    members: BTreeMap<MemberId, Member>,
    next_member: MemberId,
    /// The latest calls, oldest first.
    recent: VecDeque<Tally>,
    names: Names,
    survey: Option<Survey>,
    surveyed: BTreeMap<Phase, Counts>,
    /// Whether calls may go on that had to wait.
    has_thawed: bool,
}

impl Points {
    pub fn new(config: &Config) -> Self {
        let marker = config.state.join(format!("{}.started", config.name));
        Self {
            orders: config.socket.with_file_name(points::FILE),
            shared_folder: config.is_container.then(|| config.state.clone()),
            until: None,
            armed: Vec::new(),
            gate: (config.first_start && !marker.exists()).then_some(Gate { marker, opens_at: None }),
            members: BTreeMap::new(),
            next_member: 0,
            recent: VecDeque::new(),
            names: Names::default(),
            survey: None,
            surveyed: BTreeMap::new(),
            has_thawed: false,
        }
    }

    /// Returns whether calls have to be passed to [`Self::admits`].
    pub fn is_active(&self) -> bool {
        !self.armed.is_empty() || self.survey.is_some() || self.gate.is_some()
    }

    /// Follows the file with the orders. If that cannot be read, the lease ends.
    pub fn read_orders(&mut self) {
        let file = existing(fs::read_to_string(&self.orders)).transpose();
        let Some(read) = file.map(|text| Orders::read_leased(&text?)) else { return };
        let Some((Orders { points, survey }, until)) =
            read.ok().filter(|(_, until)| *until > SystemTime::now())
        else {
            return self.lapse();
        };
        self.until = (!points.is_empty() || survey.is_some()).then_some(until);
        let mut known = std::mem::take(&mut self.armed);
        for point in points {
            let old =
                known.iter().position(|old| old.point.id == point.id).map(|place| known.swap_remove(place));
            let mut armed = old.unwrap_or_else(|| self.arm(point.clone()));
            if point.is_closed && armed.stage == Stage::Counting {
                armed.stage = Stage::Closed;
            }
            let counted = armed.adopt_calls_of_peers();
            armed.follow(&counted);
            self.armed.push(armed);
        }
        for dropped in known {
            self.has_thawed = true;
            // Another listener may have removed the file. One that is left has no effect.
            self.counter(dropped.point.id).map(fs::remove_file);
        }
        self.follow_survey(survey);
        self.open_gate();
        if !self.is_active() {
            self.names = Names::default();
            self.recent.clear();
        }
    }

    fn counter(&self, id: u64) -> Option<PathBuf> {
        Some(self.shared_folder.as_ref()?.join(format!("{id}.point")))
    }

    fn arm(&self, point: Point) -> Armed {
        let shared = self.counter(point.id).map(|path| File::options().append(true).create(true).open(path));
        let stage = match shared {
            Some(Err(_)) => Stage::Lapsed,
            _ if point.phase == Phase::FirstStart && self.gate.is_none() => Stage::Late,
            _ => Stage::Counting,
        };
        Armed {
            members: match point.phase {
                Phase::FirstStart | Phase::Running => 0..MemberId::MAX,
                Phase::Start | Phase::Join => self.next_member..MemberId::MAX,
                Phase::Shutdown => 0..0,
            },
            point,
            stage,
            calls: 0,
            shared: shared.and_then(Result::ok),
            held: None,
            earlier: Vec::new(),
            others: Counts::default(),
        }
    }

    fn lapse(&mut self) {
        self.until = None;
        self.survey = None;
        self.has_thawed = true;
        for armed in
            self.armed.iter_mut().filter(|armed| matches!(armed.stage, Stage::Counting | Stage::Held))
        {
            armed.stage = Stage::Lapsed;
        }
    }

    fn follow_survey(&mut self, survey: Option<Survey>) {
        let before = std::mem::replace(&mut self.survey, survey);
        let Some(Survey { round, .. }) = survey else { return self.surveyed.clear() };
        if before.is_none_or(|before| before.round != round) {
            let phase = if self.gate.is_some() { Phase::FirstStart } else { Phase::Running };
            self.members.values_mut().for_each(|member| member.phase = Some(phase));
        }
    }

    fn open_gate(&mut self) {
        if let Some(gate) = self.gate.take() {
            // Without the marker, a later listener only delays the node once more.
            File::create(gate.marker).ok();
            self.has_thawed = true;
        }
    }

    /// Handles the deadlines that have passed, and returns whether calls may go on that had to wait.
    pub fn advance(&mut self) -> bool {
        if self.until.is_some_and(|until| until <= SystemTime::now()) {
            self.lapse_unless_renewed();
        }
        if self.gate.as_ref().and_then(|gate| gate.opens_at).is_some_and(|at| at <= now()) {
            self.open_gate();
        }
        std::mem::take(&mut self.has_thawed)
    }

    fn lapse_unless_renewed(&mut self) {
        if self.orders.exists() { self.read_orders() } else { self.lapse() }
    }

    pub fn attach(&mut self, id: MemberId, name: &str) {
        self.read_orders();
        if self.members.is_empty() {
            self.recent.clear();
        }
        let phase = self.survey.map(|survey| survey.next_start);
        self.members.insert(id, Member { name: name.to_owned(), phase });
        self.next_member = id + 1;
    }

    /// Notes that a member has no process left.
    pub fn detach(&mut self, id: MemberId) {
        let Some(gone) = self.members.remove(&id) else { return };
        self.has_thawed = true;
        for armed in self.armed.iter_mut().filter(|armed| armed.concerns(&gone)) {
            if armed.holds_none_of(&self.members) {
                armed.stage = Stage::Crashed;
            }
        }
    }

    pub fn begin_shutdown(&mut self) {
        for armed in self.armed.iter_mut().filter(|armed| armed.members.is_empty()) {
            armed.members = 0..self.next_member;
        }
        // A survey reports one shutdown, and leaves out that before a join.
        let phase = self.survey.filter(|survey| survey.next_start != Phase::Join).map(|_| Phase::Shutdown);
        self.members.values_mut().for_each(|member| member.phase = phase);
    }

    /// Returns whether a member has reached a point, after which all its calls have to wait.
    pub fn is_frozen(&self, id: MemberId) -> bool {
        let mut held = self.armed.iter().filter(|armed| armed.stage == Stage::Held);
        held.any(|armed| self.members.get(&id).is_some_and(|member| armed.concerns(member)))
    }

    /// Returns whether a member's call in the folder may go on. `describe` gets the member's name, and returns `None`
    /// for a call that changes nothing.
    pub fn admits(&mut self, id: MemberId, describe: impl FnOnce(&str) -> Option<DiskCall>) -> bool {
        let Some(member) = self.members.get(&id) else { return true };
        if let Some(gate) = &mut self.gate {
            gate.opens_at.get_or_insert_with(|| now() + points::FIRST_START_WAIT);
            return false;
        }
        for armed in &mut self.armed {
            let counted = armed.adopt_calls_of_peers();
            armed.follow(&counted);
        }
        if self.is_frozen(id) {
            return false;
        }
        let Some(call) = describe(&member.name) else { return true };
        let name = self.names.find(&call);
        for armed in self.armed.iter_mut().filter(|armed| armed.stage == Stage::Counting) {
            if !armed.concerns(member) || !armed.members.contains(&id) {
                continue;
            }
            armed.others.add(name);
            if armed.matches(&call) {
                let counted = armed.count();
                armed.follow(&counted);
                if armed.calls == armed.point.count {
                    armed.held = Some(call.clone());
                    armed.earlier = self.recent.iter().cloned().collect();
                }
                // Each point gets a crash of its own, so the others wait for the next such call.
                if armed.stage == Stage::Held {
                    return false;
                }
            }
        }
        if let Some(phase) = member.phase.filter(|_| self.survey.is_some()) {
            self.surveyed.entry(phase).or_default().add(name);
        }
        self.remember(call);
        true
    }

    fn remember(&mut self, call: DiskCall) {
        match self.recent.back_mut() {
            Some(last) if last.call == call => last.count += 1,
            _ => self.recent.push_back(Tally { call, count: 1 }),
        }
        if self.recent.len() > MAX_EARLIER {
            self.recent.pop_front();
        }
    }

    pub fn report(&self) -> Reports {
        let point = |armed: &Armed| {
            // A container without a process of the point has nothing to crash. It still holds a process that starts.
            let is_idle = armed.holds_none_of(&self.members);
            let is_closed = armed.stage == Stage::Closed;
            PointReport {
                id: armed.point.id,
                stage: if is_idle { Stage::Crashed } else { armed.stage },
                calls: armed.calls,
                held: armed.held.clone(),
                earlier: armed.earlier.clone(),
                similar: if is_closed { self.names.similar(&armed.others, &armed.point) } else { Vec::new() },
            }
        };
        let (survey, unlisted) = self.names.list(&self.surveyed);
        Reports { points: self.armed.iter().map(point).collect(), survey, unlisted }
    }
}
