//! Decides which hosts are reached through the proxy.

use std::fmt;
use std::net::IpAddr;

/// A proxy for HTTPS. It is never used for the loopback interface.
#[derive(Clone)]
pub struct Proxy {
    /// The value of `HTTPS_PROXY`.
    pub url: String,
    /// The value of `NO_PROXY`.
    pub exceptions: String,
}

/// The URL may contain a password.
impl fmt::Debug for Proxy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Proxy").field("exceptions", &self.exceptions).finish_non_exhaustive()
    }
}

impl Proxy {
    /// Reads the exceptions as Docker does. Unlike in ureq, a domain includes its subdomains, and an
    /// exception may have a port or be a range of addresses.
    pub(super) fn applies_to(&self, host: &str, port: u16) -> bool {
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        !self
            .exceptions
            .to_ascii_lowercase()
            .split(',')
            .any(|exception| matches(exception.trim(), &host, port))
    }
}

fn matches(exception: &str, host: &str, port: u16) -> bool {
    if let Some((network, bits)) = exception.split_once('/') {
        return in_network(host, network, bits).unwrap_or(false);
    }
    let name = exception.strip_suffix(&format!(":{port}")).unwrap_or(exception).trim_matches(['[', ']']);
    let domain = name.trim_start_matches(['*', '.']);
    name == "*" || name == host || !domain.is_empty() && host.ends_with(&format!(".{domain}"))
}

fn in_network(host: &str, network: &str, bits: &str) -> Option<bool> {
    let common = match (host.parse().ok()?, network.parse().ok()?) {
        (IpAddr::V4(host), IpAddr::V4(network)) => (host.to_bits() ^ network.to_bits()).leading_zeros(),
        (IpAddr::V6(host), IpAddr::V6(network)) => (host.to_bits() ^ network.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(common >= bits.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_are_read_as_in_docker() {
        for (exceptions, host, is_proxied) in [
            ("", "a.test", true),
            ("*", "a.test", false),
            ("b.test, A.test", "a.test", false),
            ("a.test", "b.a.test", false),
            ("a.test", "aa.test", true),
            (".a.test", "a.test", true),
            ("*.a.test", "b.a.test", false),
            ("a.test:443", "a.test", false),
            ("a.test:5000", "a.test", true),
            ("192.0.2.0/25", "192.0.2.127", false),
            ("192.0.2.0/25", "192.0.2.128", true),
            ("2001:db8::/32", "[2001:db8::1]", false),
        ] {
            let proxy = Proxy { url: String::new(), exceptions: exceptions.to_owned() };
            assert_eq!(proxy.applies_to(host, 443), is_proxied, "{host} with {exceptions}");
        }
    }
}
