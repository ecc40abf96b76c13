//! Lists the listening TCP sockets in the network namespace of a local process.

use std::net::{IpAddr, SocketAddr};

/// Returns the listening addresses in sorted order, or an empty list if the process has exited.
pub fn of(pid: u32) -> Vec<SocketAddr> {
    let table = |name| std::fs::read_to_string(format!("/proc/{pid}/net/{name}")).unwrap_or_default();
    let tables = table("tcp") + &table("tcp6");
    let mut all: Vec<SocketAddr> = tables.lines().filter_map(listener).collect();
    all.sort();
    all.dedup();
    all
}

fn listener(line: &str) -> Option<SocketAddr> {
    const LISTEN: &str = "0A";
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, _, LISTEN, ..] = fields.as_slice() else { return None };
    let (address, port) = local.split_once(':')?;
    // The kernel prints an address as words of 32 bits in this machine's byte order.
    let word = |at: usize| u32::from_str_radix(address.get(at..at + 8)?, 16).ok().map(u32::to_ne_bytes);
    let bytes = (0..address.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let address = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(four) => IpAddr::from(four),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_port_is_listed_while_it_is_open() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert!(super::of(std::process::id()).contains(&address));
        drop(listener);
        assert!(!super::of(std::process::id()).contains(&address));
    }
}
