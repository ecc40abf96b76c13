//! The engine's queue and its order: control first, then timers that are due and arrived frames in turns,
//! frames of consensus before those of bulk.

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
/// Consensus frames after which one of bulk is taken, if there is one: value sync must not starve.
const IN_A_ROW: u32 = 16;

#[derive(Debug)]
pub(crate) enum Event {
    Control(Control),
    Consensus(NetEvent),
    Bulk(NetEvent),
    Timer(TimerId),
    Tick,
    /// The network, or the last handle to the engine, has ended.
    Closed,
}

pub(crate) struct Inbox {
    controls: mpsc::Receiver<Control>,
    consensus: mpsc::Receiver<NetEvent>,
    bulk: mpsc::Receiver<NetEvent>,
    waker: Waker,
    timers: BinaryHeap<Reverse<(Instant, TimerId)>>,
    next_tick: Instant,
    /// The last event was the clock's. An engine that continues at once, as while it applies blocks of value
    /// sync, must not starve what arrives meanwhile.
    clock_was_last: bool,
    /// Consensus frames taken since the last one of bulk.
    in_a_row: u32,
}

impl Inbox {
    /// To be called on the thread that reads it.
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

    /// Drops the other timers, so that they wake no thread.
    pub(crate) fn retain_timers(&mut self, keep: impl Fn(TimerId) -> bool) {
        self.timers.retain(|Reverse((_, id))| keep(*id));
    }

    /// Whether frames of consensus wait to be read.
    pub(crate) fn has_frames(&self) -> bool {
        !self.consensus.is_empty()
    }

    /// The next event. Blocks the thread until there is one.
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

    /// An event that has arrived. Without one it sleeps until one does or a timer is due, and gives `None`.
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
        // A timer of the runtime would wake one of its threads to be set, and again when it ends.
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

    /// A step of value sync sets a timer that is due at once, as long as there are blocks.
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
