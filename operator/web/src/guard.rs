//! Decides which requests are answered. Listening on loopback is not enough, because any website in the
//! user's browser can send requests there.

use std::{fmt, net::IpAddr};

use axum::{
    Router,
    extract::Request,
    http::{HeaderMap, HeaderValue, StatusCode, header, uri::Authority},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};
use subtle::ConstantTimeEq as _;

/// The security headers of every response. The page loads nothing from other origins, and no other site may
/// frame or embed it.
const POLICY: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
    ),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
];

/// The secret that authorizes changes. The page sends it in a header, because a browser adds cookies to
/// requests automatically but never adds this header.
#[derive(Clone)]
pub struct Token(String);

impl Token {
    pub fn random() -> Self {
        Self(format!("{:032x}", rand::random::<u128>()))
    }

    /// Returns the token in a text, or `None` if the text is blank.
    pub fn read(text: &str) -> Option<Self> {
        Some(Self(text.trim().to_owned())).filter(|token| !token.0.is_empty())
    }

    pub fn reveal(&self) -> &str {
        &self.0
    }

    pub(crate) fn is_in(&self, headers: &HeaderMap) -> bool {
        let given =
            headers.get(header::AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        given.is_some_and(|given| given.ct_eq(self.0.as_bytes()).into())
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// Rejects requests from other origins, and requests for other host names, which may have been pointed at
/// loopback (DNS rebinding). Any port is accepted, because the port may be forwarded.
pub fn loopback_only(routes: Router) -> Router {
    routes.layer(middleware::from_fn(guard))
}

async fn guard(request: Request, next: Next) -> Response {
    let mut response = match refusal(request.headers()) {
        Some(why) => (StatusCode::FORBIDDEN, why).into_response(),
        None => next.run(request).await,
    };
    for (name, value) in POLICY {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn refusal(headers: &HeaderMap) -> Option<&'static str> {
    let host = headers.get(header::HOST).map_or(&[][..], HeaderValue::as_bytes);
    if !Authority::try_from(host).is_ok_and(|authority| is_loopback(authority.host())) {
        return Some(
            "netsplit answers at localhost, 127.0.0.1 and [::1] only: from another machine, forward the port with `ssh -L`\n",
        );
    }
    let is_foreign = |origin: &HeaderValue| origin.as_bytes().strip_prefix(b"http://") != Some(host);
    headers
        .get(header::ORIGIN)
        .is_some_and(is_foreign)
        .then_some("netsplit refuses requests from other origins\n")
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}
