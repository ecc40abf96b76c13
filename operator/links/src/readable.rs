//! Finds the sockets that have data to read, among those of many nodes.

use std::{io, net::UdpSocket};

use nix::{
    errno::Errno,
    sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout},
};

/// A set of named sockets that one system call can check. Trying to read each socket in turn would be most of
/// an agent's work.
#[derive(Debug)]
pub(crate) struct Readable<K> {
    epoll: Epoll,
    /// The names, indexed by the number in each socket's epoll events. The names of closed sockets are never
    /// removed, because a node only gets a new socket when it is replaced, which is rare.
    names: Vec<K>,
    events: Vec<EpollEvent>,
}

impl<K: Copy> Readable<K> {
    pub(crate) fn new() -> io::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        Ok(Self { epoll, names: Vec::new(), events: Vec::new() })
    }

    pub(crate) fn add(&mut self, name: K, socket: &UdpSocket) -> io::Result<()> {
        self.epoll.add(socket, EpollEvent::new(EpollFlags::EPOLLIN, self.names.len() as u64))?;
        self.names.push(name);
        self.events.push(EpollEvent::empty());
        Ok(())
    }

    /// Returns the names of the sockets that have data to read now.
    pub(crate) fn now(&mut self) -> io::Result<Vec<K>> {
        if self.events.is_empty() {
            return Ok(Vec::new());
        }
        let ready = match self.epoll.wait(&mut self.events, EpollTimeout::ZERO) {
            Err(Errno::EINTR) => 0,
            ready => ready?,
        };
        Ok(self.events[..ready].iter().map(|event| self.names[event.data() as usize]).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_readable_until_it_is_read() {
        let mut sockets = [0; 3].map(|_| UdpSocket::bind(("127.0.0.1", 0)).unwrap());
        let mut readable = Readable::new().unwrap();
        assert_eq!(readable.now().unwrap(), []);
        for (place, socket) in sockets.iter().enumerate() {
            readable.add(place, socket).unwrap();
        }
        assert_eq!(readable.now().unwrap(), []);
        let send_to = |socket: &UdpSocket| {
            UdpSocket::bind(("127.0.0.1", 0)).unwrap().send_to(&[1], socket.local_addr().unwrap()).unwrap()
        };
        send_to(&sockets[1]);
        assert_eq!(readable.now().unwrap(), [1]);
        assert_eq!(readable.now().unwrap(), [1], "it was not read");
        sockets[1].recv(&mut [0]).unwrap();
        assert_eq!(readable.now().unwrap(), []);
        sockets[2] = UdpSocket::bind(("127.0.0.1", 0)).unwrap();
        readable.add(3, &sockets[2]).unwrap();
        send_to(&sockets[2]);
        assert_eq!(readable.now().unwrap(), [3]);
    }
}
