//! Answers a registry's request for a password or a token.

use std::cell::OnceCell;
use std::collections::HashMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use ureq::http::Method;

use super::credentials::{self, Found, Secret};
use super::http::{Client, Reply, Request};
use crate::name::Name;
use crate::{Error, Progress, Sources};

pub(super) struct Login<'a> {
    name: &'a Name,
    sources: &'a Sources,
    progress: &'a dyn Progress,
    /// A credential helper is only run if the registry asks for a login, and only once.
    found: OnceCell<Found>,
}

#[derive(Deserialize)]
struct Token {
    token: Option<String>,
    access_token: Option<String>,
}

impl<'a> Login<'a> {
    pub(super) fn new(name: &'a Name, sources: &'a Sources, progress: &'a dyn Progress) -> Self {
        Self { name, sources, progress, found: OnceCell::new() }
    }

    /// Returns the `Authorization` header with which a refused request should be repeated.
    pub(super) fn answer(&self, refusal: &Reply, client: &Client<'_>) -> Result<String, Error> {
        let found = self.found.get_or_init(|| credentials::find(self.name, self.sources, self.progress));
        let basic = match &found.secret {
            Some(Secret::Password(pair)) => Some(format!("Basic {}", BASE64_STANDARD.encode(pair))),
            _ => None,
        };
        let Some(challenge) = refusal.headers("www-authenticate").find_map(bearer_challenge) else {
            return basic.ok_or_else(|| self.denied());
        };
        let registry = &self.name.registry;
        let realm = challenge.get("realm").ok_or_else(|| {
            Error::Registry(format!("{registry} asks for a token, but does not say where to get it"))
        })?;
        let mut fields = form_urlencoded::Serializer::new(String::new());
        fields.append_pair("scope", &format!("repository:{}:pull", self.name.repository));
        fields.extend_pairs(challenge.get_key_value("service"));
        let request = if let Some(Secret::IdentityToken(token)) = &found.secret {
            fields.extend_pairs([
                ("grant_type", "refresh_token"),
                ("refresh_token", token),
                ("client_id", "netsplit"),
            ]);
            let headers = &[("content-type", "application/x-www-form-urlencoded")];
            Request {
                method: Method::POST,
                headers,
                form: Some(fields.finish()),
                ..Request::get(realm.clone())
            }
        } else {
            let separator = if realm.contains('?') { '&' } else { '?' };
            Request { authorization: basic, ..Request::get(format!("{realm}{separator}{}", fields.finish())) }
        };
        let reply = client.send(&request)?;
        let body = match reply.status() {
            200 => reply.document()?,
            400 | 401 | 403 | 404 => return Err(self.denied()),
            _ => return Err(reply.into_error(registry)),
        };
        // The parser's error is not shown, because it could quote the token.
        let token = serde_json::from_slice::<Token>(&body).ok();
        let token = token.and_then(|body| body.token.filter(|token| !token.is_empty()).or(body.access_token));
        let token =
            token.ok_or_else(|| Error::Registry(format!("the token server of {registry} sent no token")))?;
        Ok(format!("Bearer {token}"))
    }

    pub(super) fn denied(&self) -> Error {
        let credentials = self.found.get().map_or(credentials::NONE, |found| &found.description);
        Error::Denied { registry: self.name.registry.clone(), credentials: credentials.to_owned() }
    }
}

/// Parses `Bearer key="value",key=value`. A quoted value may contain commas.
fn bearer_challenge(header: &str) -> Option<HashMap<String, String>> {
    let (_, mut rest) =
        header.trim().split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))?;
    let mut parameters = HashMap::new();
    while let Some((key, after)) = rest.split_once('=') {
        let value;
        (value, rest) = match after.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => after.split_once(',').unwrap_or((after, "")),
        };
        parameters
            .entry(key.trim_matches([',', ' ']).to_ascii_lowercase())
            .or_insert_with(|| value.to_owned());
    }
    Some(parameters)
}
