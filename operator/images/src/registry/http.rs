//! Sends HTTP requests, and decides where credentials and plain HTTP may go.

use std::cell::OnceCell;
use std::net::IpAddr;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use serde::Deserialize;
use ureq::http::{self, Method, Response, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Body, BodyReader};

use crate::error::printable;
use crate::{Error, Sources, documents};

const REDIRECTS: usize = 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The least pauses before a request is repeated after status 429.
const RATE_PAUSES: [Duration; 3] =
    [Duration::from_millis(250), Duration::from_secs(1), Duration::from_secs(3)];
const LONGEST_RATE_PAUSE: Duration = Duration::from_secs(10);

pub(super) struct Request<'a> {
    pub(super) method: Method,
    pub(super) url: String,
    pub(super) headers: &'a [(&'a str, &'a str)],
    pub(super) authorization: Option<String>,
    pub(super) form: Option<String>,
}

impl Request<'_> {
    pub(super) fn get(url: String) -> Self {
        Self { method: Method::GET, url, headers: &[], authorization: None, form: None }
    }
}

pub(super) struct Client<'a> {
    sources: &'a Sources,
    is_local: bool,
    /// The agents are made on demand, because loading the root certificates takes longer than a local request.
    plain: OnceCell<Agent>,
    direct: OnceCell<Agent>,
    proxied: OnceCell<Agent>,
}

impl<'a> Client<'a> {
    pub(super) fn new(registry: &str, sources: &'a Sources) -> Result<Self, Error> {
        let is_local = is_loopback(&parse(&format!("https://{registry}/"))?);
        let (plain, direct, proxied) = Default::default();
        Ok(Self { sources, is_local, plain, direct, proxied })
    }

    /// Whether the registry is on the loopback interface.
    pub(super) fn is_local(&self) -> bool {
        self.is_local
    }

    /// Repeats a request that a registry has refused for its rate. Some limit the requests of each second, while a quota
    /// that lasts for hours is announced with a long `Retry-After`.
    pub(super) fn send(&self, request: &Request<'_>) -> Result<Reply, Error> {
        for pause in RATE_PAUSES {
            let reply = self.send_once(request)?;
            let asked = reply.header("retry-after").and_then(|seconds| seconds.parse().ok());
            let pause = pause.max(Duration::from_secs(asked.unwrap_or(0)));
            if reply.status() != 429 || pause > LONGEST_RATE_PAUSE {
                return Ok(reply);
            }
            thread::sleep(pause);
        }
        self.send_once(request)
    }

    /// Follows redirects, except for a form, which holds credentials. Once a redirect has led to another
    /// scheme, host or port, the authorization is no longer sent.
    fn send_once(&self, request: &Request<'_>) -> Result<Reply, Error> {
        let first = parse(&request.url)?;
        let (mut uri, mut is_from_elsewhere) = (first.clone(), false);
        for _ in 0..=REDIRECTS {
            check_scheme(&uri, self.is_local)?;
            is_from_elsewhere |= origin(&uri) != origin(&first);
            let mut builder = http::Request::builder().method(request.method.clone()).uri(&uri);
            for (name, value) in request.headers {
                builder = builder.header(*name, *value);
            }
            if let Some(authorization) = request.authorization.as_ref().filter(|_| !is_from_elsewhere) {
                builder = builder.header("authorization", authorization);
            }
            let agent = self.agent(&uri)?;
            let sent = match &request.form {
                Some(form) => builder.body(form.as_str()).map(|request| agent.run(request)),
                None => builder.body(()).map(|request| agent.run(request)),
            };
            // Messages name only the host, because the query of a redirect is often a secret.
            let host = format!("{}{}", host(&uri), uri.port().map_or_default(|port| format!(":{port}")));
            let response = sent
                .map_err(|error| Error::Registry(format!("cannot form a request to {host}: {error}")))?
                .map_err(|error| self.unreachable(&uri, &host, &error))?;
            let reply = Reply { response, host, is_from_elsewhere };
            match (reply.status(), reply.header("location")) {
                (301..=303 | 307 | 308, Some(location)) if request.form.is_none() => {
                    uri = join(&uri, location)?;
                }
                _ => return Ok(reply),
            }
        }
        Err(Error::Registry(format!("{} redirected more than {REDIRECTS} times", host(&first))))
    }

    fn proxy(&self, uri: &Uri) -> Option<&str> {
        let proxy = self.sources.proxy.as_ref().filter(|_| !is_loopback(uri))?;
        proxy.applies_to(host(uri), origin(uri).2).then_some(&proxy.url)
    }

    fn agent(&self, uri: &Uri) -> Result<&Agent, Error> {
        let (proxy, is_tls) = (self.proxy(uri), is_tls(uri));
        let cell = match (proxy, is_tls) {
            (Some(_), _) => &self.proxied,
            (None, true) => &self.direct,
            (None, false) => &self.plain,
        };
        if let Some(agent) = cell.get() {
            return Ok(agent);
        }
        let proxy = proxy.map(ureq::Proxy::new).transpose().map_err(|_| {
            Error::Setting("HTTPS_PROXY is not valid. Write it as http://USER:PASSWORD@HOST:PORT".to_owned())
        })?;
        let timeout = self.sources.timeout;
        let mut config = Agent::config_builder()
            .user_agent(concat!("netsplit/", env!("CARGO_PKG_VERSION")))
            .proxy(proxy)
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_resolve(Some(timeout.min(CONNECT_TIMEOUT)))
            .timeout_connect(Some(timeout.min(CONNECT_TIMEOUT)))
            .timeout_recv_response(Some(timeout))
            .timeout_per_read(Some(timeout))
            .timeout_per_write(Some(timeout));
        if is_tls {
            config = config.tls_config(self.tls()?);
        }
        Ok(cell.get_or_init(|| config.build().new_agent()))
    }

    fn tls(&self) -> Result<TlsConfig, Error> {
        let found = match &self.sources.certificates {
            Some(file) => rustls_native_certs::load_certs_from_paths(Some(file), None),
            None => rustls_native_certs::load_native_certs(),
        };
        // As in other programs, some unreadable certificates do not make the others unusable.
        if found.certs.is_empty() {
            let cause = found.errors.first().map_or_default(|error| format!(" ({error})"));
            return Err(Error::Setting(format!(
                "no root certificates were found{cause}. Install the package ca-certificates, or set SSL_CERT_FILE"
            )));
        }
        let roots = found.certs.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange, but is the only provider (Cargo.toml)"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        Ok(TlsConfig::builder()
            .root_certs(RootCerts::Specific(Arc::new(roots)))
            .unversioned_rustls_crypto_provider(provider)
            .build())
    }

    fn unreachable(&self, uri: &Uri, host: &str, error: &ureq::Error) -> Error {
        let (text, tls) = match error {
            ureq::Error::Io(io) => (io.to_string(), io.get_ref().and_then(|inner| inner.downcast_ref())),
            ureq::Error::Rustls(tls) => (tls.to_string(), Some(tls)),
            other => (other.to_string(), None),
        };
        let advice = match tls {
            Some(rustls::Error::InvalidCertificate(_)) => "If it uses a private authority, set SSL_CERT_FILE",
            Some(rustls::Error::InvalidMessage(_)) => {
                "A registry needs HTTPS unless it is on the loopback interface"
            }
            _ if self.proxy(uri).is_some() => "Check the proxy in HTTPS_PROXY",
            _ if is_loopback(uri) => "Check that the registry is running",
            _ => "Check the name and your network, or set HTTPS_PROXY",
        };
        Error::Unreachable { host: host.to_owned(), reason: format!("{}. {advice}", printable(&text)) }
    }
}

pub(super) struct Reply {
    response: Response<Body>,
    host: String,
    /// Whether a redirect has left the scheme, host or port of the request.
    pub(super) is_from_elsewhere: bool,
}

/// The body of a registry's error.
#[derive(Deserialize)]
struct Problems {
    errors: Vec<Problem>,
}

#[derive(Deserialize)]
struct Problem {
    message: String,
}

impl Reply {
    pub(super) fn status(&self) -> u16 {
        self.response.status().as_u16()
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers(name).next()
    }

    pub(super) fn headers<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.response.headers().get_all(name).into_iter().filter_map(|value| value.to_str().ok())
    }

    pub(super) fn into_reader(self) -> BodyReader<'static> {
        self.response.into_body().into_reader()
    }

    pub(super) fn document(self) -> Result<Vec<u8>, Error> {
        let host = self.host.clone();
        documents::read(self.into_reader())
            .map_err(|error| Error::Unreachable { host, reason: error.to_string() })
    }

    /// Describes an unexpected status, with the registry's explanation if it has given one.
    pub(super) fn into_error(self, registry: &str) -> Error {
        let (status, host) = (self.response.status(), self.host.clone());
        let problems = self.document().ok().and_then(|body| serde_json::from_slice::<Problems>(&body).ok());
        let said = problems
            .and_then(|problems| Some(format!(" ({})", printable(&problems.errors.first()?.message))));
        let answer = format!("answered with status {status}{}", said.unwrap_or_default());
        match status.as_u16() {
            429 => Error::RateLimited(registry.to_owned()),
            408 | 500.. => Error::Unreachable { host, reason: format!("it {answer}. Try again later") },
            _ => Error::Registry(format!("{host} {answer}")),
        }
    }
}

fn parse(url: &str) -> Result<Uri, Error> {
    let uri = url.parse::<Uri>().ok().filter(|uri| uri.host().is_some());
    uri.ok_or_else(|| Error::Registry("the registry referred to an address that is not valid".to_owned()))
}

/// Resolves the target of a redirect.
fn join(base: &Uri, location: &str) -> Result<Uri, Error> {
    let scheme = base.scheme_str().unwrap_or_default();
    let authority = base.authority().map_or_default(http::uri::Authority::as_str);
    let folder = base.path().rsplit_once('/').map_or("", |(folder, _)| folder);
    parse(&match location.split(['/', '?']).next() {
        Some(first) if first.ends_with(':') => location.to_owned(),
        _ if location.starts_with("//") => format!("{scheme}:{location}"),
        _ if location.starts_with('/') => format!("{scheme}://{authority}{location}"),
        _ => format!("{scheme}://{authority}{folder}/{location}"),
    })
}

/// Allows plain HTTP only on the loopback interface, and only if the registry itself is there.
fn check_scheme(uri: &Uri, is_local_registry: bool) -> Result<(), Error> {
    if is_tls(uri) || uri.scheme_str() == Some("http") && is_local_registry && is_loopback(uri) {
        return Ok(());
    }
    Err(Error::Registry(format!(
        "the registry referred to {} without HTTPS, which is only allowed on the loopback interface",
        host(uri)
    )))
}

fn is_tls(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default()
}

fn origin(uri: &Uri) -> (bool, String, u16) {
    (
        is_tls(uri),
        host(uri).to_ascii_lowercase(),
        uri.port_u16().unwrap_or(if is_tls(uri) { 443 } else { 80 }),
    )
}

fn is_loopback(uri: &Uri) -> bool {
    let host = host(uri).trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_stays_on_the_loopback_interface() {
        for (url, is_local_registry, is_allowed) in [
            ("https://a.test/", false, true),
            ("http://127.0.0.2:5000/", true, true),
            ("http://[::1]/", true, true),
            ("http://localhost/", true, true),
            ("http://localhost/", false, false),
            ("http://a.test/", true, false),
            ("http://localhost.test/", true, false),
            ("http://localhost@a.test/", true, false),
            ("ftp://localhost/", true, false),
        ] {
            assert_eq!(check_scheme(&parse(url).unwrap(), is_local_registry).is_ok(), is_allowed, "{url}");
        }
    }

    #[test]
    fn a_redirect_may_be_relative() {
        let base = parse("https://a.test:1/v2/x?y").unwrap();
        for (location, url) in [
            ("https://b.test/c?d", "https://b.test/c?d"),
            ("//b.test/c", "https://b.test/c"),
            ("/c?from=https://b.test/", "https://a.test:1/c?from=https://b.test/"),
            ("c", "https://a.test:1/v2/c"),
        ] {
            assert_eq!(join(&base, location).unwrap().to_string(), url);
        }
    }
}
