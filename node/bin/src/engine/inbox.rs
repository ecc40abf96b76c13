//! The engine's input queue, which defines the order of events. Control requests come first. Due timers and
//! received frames then alternate, and consensus frames take priority over bulk frames.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use netsplit_bft::TimerId;
use netsplit_net::NetEvent;
use netsplit_node_runtime::engine::Control;
use tokio::sync::mpsc;

const TICK: Duration = Duration::from_secs(1);
/// The number of consecutive consensus frames after which a waiting bulk frame is taken, so that value sync
/// does not starve.
const IN_A_ROW: u32 = 16;

#[derive(Debug)]
pub(crate) enum Event {
    Control(Control),
    Consensus(NetEvent),
    Bulk(NetEvent),
    Timer(TimerId),
    Tick,
    /// The network has stopped, or the last handle to the engine has been dropped.
    Closed,
}

pub(crate) struct Inbox {
    controls: mpsc::Receiver<Control>,
    consensus: mpsc::Receiver<NetEvent>,
    bulk: mpsc::Receiver<NetEvent>,
    waker: Waker,
    timers: BinaryHeap<Reverse<(Instant, TimerId)>>,
    next_tick: Instant,
    /// Whether the last event was a timer or a tick. The engine may keep setting timers that are due
    /// immediately, for example while it applies blocks from value sync, and these must not starve incoming
    /// frames.
    clock_was_last: bool,
    /// The number of consensus frames that have been taken since the last bulk frame.
    in_a_row: u32,
}

impl Inbox {
    /// Creates the inbox. This must be called on the thread that will read from it.
    pub(crate) fn new(
        controls: mpsc::Receiver<Control>,
        consensus: mpsc::Receiver<NetEvent>,
        bulk: mpsc::Receiver<NetEvent>,
    ) -> Self {
        Self {
            controls,
            consensus,
            bulk,
            waker: Arc::new(Unpark(thread::current())).into(),
            timers: BinaryHeap::new(),
            next_tick: Instant::now() + TICK,
            clock_was_last: false,
            in_a_row: 0,
        }
    }

    pub(crate) fn set_timer(&mut self, id: TimerId, after: Duration) {
        self.timers.push(Reverse((Instant::now() + after, id)));
    }

    /// Drops the timers for which `keep` returns false, so that they do not wake the thread.
    pub(crate) fn retain_timers(&mut self, keep: impl Fn(TimerId) -> bool) {
        self.timers.retain(|Reverse((_, id))| keep(*id));
    }

    /// Returns whether any consensus frames are waiting to be read.
    pub(crate) fn has_frames(&self) -> bool {
        !self.consensus.is_empty()
    }

    /// Returns the next event, and blocks the thread until there is one.
    pub(crate) fn next(&mut self) -> Event {
        loop {
            if let Ok(control) = self.controls.try_recv() {
                return Event::Control(control);
            }
            let clock_has_turn = !std::mem::take(&mut self.clock_was_last);
            if clock_has_turn && let Some(event) = self.due() {
                self.clock_was_last = true;
                return event;
            }
            if let Some(event) = self.arrived() {
                return event;
            }
            if let Some(event) = self.wait() {
                return event;
            }
        }
    }

    fn due(&mut self) -> Option<Event> {
        let now = Instant::now();
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            return Some(Event::Tick);
        }
        self.timers.peek().filter(|Reverse((due, _))| *due <= now)?;
        self.timers.pop().map(|Reverse((_, id))| Event::Timer(id))
    }

    fn arrived(&mut self) -> Option<Event> {
        if self.in_a_row < IN_A_ROW
            && let Ok(event) = self.consensus.try_recv()
        {
            self.in_a_row += 1;
            return Some(Event::Consensus(event));
        }
        self.in_a_row = 0;
        self.bulk.try_recv().ok().map(Event::Bulk)
    }

    /// Returns an event that has already arrived. If there is none, sleeps until an event arrives or a timer
    /// is due, and returns `None`.
    fn wait(&mut self) -> Option<Event> {
        let deadline =
            self.timers.peek().map_or(self.next_tick, |Reverse((due, _))| self.next_tick.min(*due));
        let left = deadline.checked_duration_since(Instant::now())?;
        let context = &mut Context::from_waker(&self.waker);
        if let Poll::Ready(control) = self.controls.poll_recv(context) {
            return Some(control.map_or(Event::Closed, Event::Control));
        }
        if let Poll::Ready(event) = self.consensus.poll_recv(context) {
            return Some(event.map_or(Event::Closed, Event::Consensus));
        }
        if let Poll::Ready(event) = self.bulk.poll_recv(context) {
            return Some(event.map_or(Event::Closed, Event::Bulk));
        }
        // Park the thread directly. A Tokio timer would wake one of the runtime's threads when it is set, and
        // again when it fires.
        thread::park_timeout(left);
        None
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::SecretKey;

    use super::*;

    fn peer(byte: u8) -> NetEvent {
        NetEvent::PeerUp(SecretKey::from_seed([byte; 32]).public())
    }

    struct Ends {
        controls: mpsc::Sender<Control>,
        consensus: mpsc::Sender<NetEvent>,
        bulk: mpsc::Sender<NetEvent>,
    }

    fn inbox() -> (Inbox, Ends) {
        let (controls, control_queue) = mpsc::channel(64);
        let (consensus, consensus_queue) = mpsc::channel(64);
        let (bulk, bulk_queue) = mpsc::channel(64);
        let inbox = Inbox::new(control_queue, consensus_queue, bulk_queue);
        (inbox, Ends { controls, consensus, bulk })
    }

    /// Each step of value sync sets a timer that is due immediately, for as long as there are blocks to
    /// apply.
    #[test]
    fn frames_get_their_turn_beside_a_timer_that_is_always_due() {
        let (mut inbox, ends) = inbox();
        for byte in 0..8 {
            ends.consensus.try_send(peer(byte)).unwrap();
        }
        let mut timers = 0;
        let mut frames = 0;
        inbox.set_timer(TimerId(0), Duration::ZERO);
        for _ in 0..16 {
            match inbox.next() {
                Event::Timer(TimerId(id)) => {
                    timers += 1;
                    inbox.set_timer(TimerId(id + 1), Duration::ZERO);
                }
                Event::Consensus(_) => frames += 1,
                other => panic!("{other:?}"),
            }
        }
        assert_eq!((timers, frames), (8, 8));
        ends.controls.try_send(Control::Stop).unwrap();
        assert!(matches!(inbox.next(), Event::Control(Control::Stop)), "control comes before all");
    }

    #[test]
    fn bulk_has_its_turn_beside_much_consensus() {
        let (mut inbox, ends) = inbox();
        ends.bulk.try_send(peer(1)).unwrap();
        for _ in 0..32 {
            ends.consensus.try_send(peer(2)).unwrap();
        }
        let place = (0..33).position(|_| matches!(inbox.next(), Event::Bulk(_)));
        assert_eq!(place, Some(16));
    }

    #[test]
    fn timers_come_in_order_and_the_end_is_an_event() {
        let (mut inbox, ends) = inbox();
        inbox.set_timer(TimerId(2), Duration::from_millis(20));
        inbox.set_timer(TimerId(1), Duration::from_millis(10));
        inbox.set_timer(TimerId(3), Duration::ZERO);
        inbox.retain_timers(|id| id != TimerId(3));
        assert!(matches!(inbox.next(), Event::Timer(TimerId(1))));
        assert!(matches!(inbox.next(), Event::Timer(TimerId(2))));
        drop(ends.controls);
        assert!(matches!(inbox.next(), Event::Closed));
    }
}
