//! Limits the connections that have no session yet, both for each address and in total.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::config::Limits;

/// Counts the connections that have no session, both for each address and in total.
pub(crate) struct PendingLimit {
    max_per_ip: usize,
    max: usize,
    count: Mutex<(usize, HashMap<IpAddr, usize>)>,
}

impl PendingLimit {
    pub(crate) fn new(limits: &Limits) -> Arc<Self> {
        let (max_per_ip, max) = (limits.max_pending_per_ip, limits.max_pending);
        Arc::new(Self { max_per_ip, max, count: Mutex::default() })
    }

    pub(crate) fn admit(self: &Arc<Self>, ip: IpAddr) -> Option<Pending> {
        let ip = host(ip);
        let mut count = self.count.lock();
        let (all, by_ip) = &mut *count;
        if *all >= self.max || by_ip.get(&ip).copied().unwrap_or(0) >= self.max_per_ip {
            return None;
        }
        *all += 1;
        *by_ip.entry(ip).or_default() += 1;
        Some(Pending(Arc::new(Slot { limit: self.clone(), ip, released: AtomicBool::new(false) })))
    }
}

/// Returns the address under which a host is counted. For IPv6 this is the /64 prefix, because one machine
/// usually has a whole /64.
fn host(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) => IpAddr::V6(Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64)),
        v4 @ IpAddr::V4(_) => v4,
    }
}

/// A slot among the connections without a session. It is released by [`Pending::begin_session`], or when the
/// last clone is dropped.
#[derive(Clone)]
pub(crate) struct Pending(Arc<Slot>);

struct Slot {
    limit: Arc<PendingLimit>,
    ip: IpAddr,
    released: AtomicBool,
}

impl Pending {
    pub(crate) fn begin_session(&self) {
        self.0.release();
    }

    pub(crate) fn session_began(&self) -> bool {
        self.0.released.load(Ordering::Acquire)
    }
}

impl std::fmt::Debug for Pending {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pending").field("ip", &self.0.ip).finish_non_exhaustive()
    }
}

impl Slot {
    fn release(&self) {
        if self.released.swap(true, Ordering::AcqRel) {
            return;
        }
        let mut count = self.limit.count.lock();
        let (all, by_ip) = &mut *count;
        *all = all.saturating_sub(1);
        if let Some(of_ip) = by_ip.get_mut(&self.ip) {
            *of_ip -= 1;
            if *of_ip == 0 {
                by_ip.remove(&self.ip);
            }
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit() -> Arc<PendingLimit> {
        PendingLimit::new(&Limits { max_pending_per_ip: 2, max_pending: 3, ..Limits::default() })
    }

    #[test]
    fn bounded_by_address_and_in_all() {
        let limit = limit();
        let (a, b) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let first = limit.admit(a).unwrap();
        let _second = limit.admit(a).unwrap();
        assert!(limit.admit(a).is_none());
        let _third = limit.admit(b).unwrap();
        assert!(limit.admit(b).is_none());
        first.begin_session();
        assert!(first.session_began());
        assert!(limit.admit(b).is_some());
    }

    #[test]
    fn a_slot_is_released_once() {
        let limit = limit();
        let ip = IpAddr::from([10, 0, 0, 1]);
        let first = limit.admit(ip).unwrap();
        let _second = limit.admit(ip).unwrap();
        first.begin_session();
        drop(first);
        assert_eq!(limit.count.lock().0, 1);
    }

    #[test]
    fn one_ipv6_network_is_one_host() {
        let (a, b) = ("2001:db8::1", "2001:db8::2:0:0:1");
        assert_eq!(host(a.parse().unwrap()), host(b.parse().unwrap()));
        assert_ne!(host(a.parse().unwrap()), host("2001:db8:0:1::1".parse().unwrap()));
        assert_eq!(host("::ffff:10.0.0.1".parse().unwrap()), IpAddr::from([10, 0, 0, 1]));
    }
}
