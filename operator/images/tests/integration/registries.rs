//! Pulls from registries that are played by the tests, and that may misbehave.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering};
use std::time::Duration;

use netsplit_images::{Error, Proxy, Source};
use serde_json::{Value, json};

use crate::assert_fails;
use crate::build::{ARCHITECTURE, bytes_of, descriptor, digest, gzip, tar, version};
use crate::lab::{Lab, tree};
use crate::server::{Response, Server, Store, listen, respond};

/// `user:secret` in Base64.
pub const LOGIN: &str = "dXNlcjpzZWNyZXQ=";

pub fn log_in(lab: &Lab, registry: &str, entry: &Value) {
    lab.write("config.json", json!({"auths": {registry: entry}}).to_string());
}

fn with_platform(manifest: &[u8], architecture: &str, variant: Option<&str>) -> Value {
    let mut entry = descriptor(manifest);
    entry["platform"] = json!({"os": "linux", "architecture": architecture, "variant": variant});
    entry
}

fn index(entries: &[Value]) -> Vec<u8> {
    bytes_of(&json!({"manifests": entries}))
}

fn ask_for_token(realm: &Server) -> Response {
    let challenge =
        format!(r#"Bearer scope="a:b:pull,push",realm="http://{}/token",service=ours"#, realm.address);
    respond(401, "").with("www-authenticate", &challenge)
}

#[test]
fn a_tag_is_asked_for_each_time_and_downloaded_once() {
    let (lab, built) = (Lab::with_registries(), version("1"));
    let store = Store::of(&built);
    let server = store.serve();
    let first = lab.resolve(&server.name()).unwrap();
    assert_eq!((&first.digest, first.source), (&digest(&built.manifest()), Source::Registry));
    assert_eq!(tree(&first.image.root), ["version=1"]);
    let size = built.blobs[0].len() as u64;
    assert_eq!(
        (lab.seen.steps.lock().unwrap()[0].1, lab.seen.bytes.load(Ordering::Relaxed)),
        (Some(size), size)
    );
    server.requests();
    lab.resolve(&server.name()).unwrap();
    assert_eq!(server.requests().iter().map(|request| &request.method).collect::<Vec<_>>(), ["HEAD"]);

    store.push(&version("2"));
    assert_eq!(lab.resolve(&server.name()).unwrap().image.id, version("2").id());
    server.requests();
    assert_eq!(lab.resolve(&format!("{}@{}", server.name(), first.digest)).unwrap().image.id, built.id());
    assert!(server.requests().is_empty());
    let old = &lab.cache.list().unwrap()[0];
    assert_eq!((old.names.len(), &old.digest), (0, &first.digest));
    assert_eq!(lab.cache.remove(&digest(&version("2").manifest())).unwrap().len(), 1);
}

#[test]
fn a_registry_need_not_support_head() {
    let server = Store::of(&version("1"))
        .serve_with(|request, response| if request.method == "HEAD" { respond(405, "") } else { response });
    assert_eq!(
        Lab::with_registries().resolve(&server.name()).unwrap().digest,
        digest(&version("1").manifest())
    );
}

#[test]
fn nested_indexes_lead_to_this_machines_image() {
    let (lab, built) = (Lab::with_registries(), version("1"));
    let store = Store::of(&built);
    let server = store.serve();
    let others = [with_platform(b"a", "unknown", None), with_platform(b"b", "s390x", None)];
    store.tag(&index(&others));
    assert_fails!(lab.resolve(&server.name()), Error::Architecture { available, .. } if available == &["linux/s390x"]);

    let inner = index(&[
        with_platform(b"c", ARCHITECTURE, Some("v9")),
        with_platform(&built.manifest(), ARCHITECTURE, None),
    ]);
    let mut outer = index(&[&others[..], &[descriptor(&inner)]].concat());
    store.add(&inner);
    store.tag(&outer);
    let resolved = lab.resolve(&server.name()).unwrap();
    assert_eq!((resolved.image.id, resolved.digest), (built.id(), digest(&outer)));

    for _ in 0..20 {
        outer = index(&[descriptor(&outer)]);
        store.tag(&outer);
    }
    assert_fails!(lab.resolve(&server.name()), Error::TooLarge { .. });
}

#[test]
fn every_document_and_layer_is_verified() {
    let (lab, built) = (Lab::with_registries(), version("1"));
    let top = index(&[descriptor(&built.manifest())]);
    let with_space = |document: Vec<u8>| (digest(&document), [document, vec![b' ']].concat());
    // This changes the time in the gzip header, so only the digest of the compressed layer can notice it.
    let mut recompressed = built.blobs[0].clone();
    recompressed[4] ^= 1;
    for (key, forged) in [
        with_space(top.clone()),
        with_space(built.manifest()),
        with_space(bytes_of(&built.config)),
        (digest(&built.blobs[0]), recompressed),
        (digest(&built.blobs[0]), [&gzip(&tar().end())[..12], &[0xff; 500]].concat()),
    ] {
        let store = Store::of(&built);
        store.tag(&top);
        store.set(&key, &forged);
        assert_fails!(
            lab.resolve(&format!("{}@{}", store.serve().name(), digest(&top))),
            Error::Mismatch { .. }
        );
        lab.assert_empty();
    }
}

#[test]
fn a_broken_download_is_resumed_with_or_without_ranges() {
    for has_ranges in [true, false] {
        let built = version("1");
        let (layer, attempts) = (digest(&built.blobs[0]), AtomicUsize::new(0));
        let server = Store::of(&built).serve_with(move |request, mut response| {
            if !request.path.ends_with(&layer) {
                return response;
            }
            match attempts.fetch_add(1, Ordering::Relaxed) {
                0 => response.cut = 30,
                _ if has_ranges && request.header("range") == "bytes=30-" => {
                    response = respond(206, &response.body[30..]);
                }
                _ if has_ranges => response.status = 416,
                _ => {}
            }
            response
        });
        assert_eq!(tree(&Lab::with_registries().resolve(&server.name()).unwrap().image.root), ["version=1"]);
    }
}

#[test]
fn a_pull_goes_on_after_a_short_limit_on_the_rate() {
    let requests = AtomicUsize::new(0);
    let server = Store::of(&version("1")).serve_with(move |_, response| {
        if requests.fetch_add(1, Ordering::Relaxed).is_multiple_of(3) { respond(429, "") } else { response }
    });
    Lab::with_registries().resolve(&server.name()).unwrap();
}

#[test]
fn the_credentials_of_a_ci_job_come_before_those_of_files() {
    let mut lab = Lab::with_registries();
    let server = Store::of(&version("1")).serve_with(|request, response| {
        if request.header("authorization") == format!("Basic {LOGIN}") {
            return response;
        }
        respond(401, "").with("www-authenticate", r#"Basic realm="ours""#)
    });
    log_in(&lab, &server.address, &json!({"username": "user", "password": "wrong"}));
    assert_fails!(lab.resolve(&server.name()), Error::Denied { .. });
    lab.sources.credentials = Some(json!({"auths": {&server.address: {"auth": LOGIN}}}).to_string());
    lab.resolve(&server.name()).unwrap();
}

#[test]
fn an_earlier_pull_is_used_only_by_its_digest_if_the_registry_is_unavailable() {
    let (lab, status) = (Lab::with_registries(), Arc::new(AtomicU16::new(429)));
    let current = status.clone();
    let server = Store::of(&version("1")).serve_with(move |_, mut response| {
        response.status = current.load(Ordering::Relaxed);
        response.with("retry-after", "3600")
    });
    let resolve = |code| {
        status.store(code, Ordering::Relaxed);
        lab.resolve(&server.name())
    };
    assert_fails!(resolve(429), Error::RateLimited(_));
    let pulled = resolve(200).unwrap();
    for code in [429, 503] {
        let exact = format!("{}@{}", server.name(), pulled.digest);
        assert!(resolve(code).unwrap_err().to_string().contains(&exact));
        let resolved = lab.resolve(&exact).unwrap();
        assert_eq!((&resolved.digest, resolved.source), (&pulled.digest, Source::Cache));
    }
    assert_fails!(resolve(401), Error::Denied { .. });
    assert_fails!(resolve(404), Error::NotFound(_));
}

#[test]
fn a_silent_registry_times_out() {
    let mut lab = Lab::with_registries();
    lab.sources.timeout = Duration::from_millis(50);
    lab.sources.certificates =
        Some(lab.write("roots", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"));
    let address = listen(|mut stream| std::io::copy(&mut stream, &mut std::io::sink()).map(drop));
    assert_fails!(lab.resolve(&format!("{address}/chain")), Error::Unreachable { .. });
}

#[test]
fn tokens_are_fetched_with_any_kind_of_login_and_renewed() {
    let fields = "scope=repository%3Aour%2Fchain%3Apull&service=ours";
    for (entry, method, sent) in [
        (json!({}), "GET", format!("/token?{fields}  ")),
        (json!({"auth": LOGIN}), "GET", format!("/token?{fields} Basic {LOGIN} ")),
        (
            json!({"auth": LOGIN, "identitytoken": "id"}),
            "POST",
            format!("/token  {fields}&grant_type=refresh_token&refresh_token=id&client_id=netsplit"),
        ),
    ] {
        // Each token is good for one request.
        let serial = Arc::new(AtomicUsize::new(0));
        let (next, key) = (serial.clone(), if method == "GET" { "token" } else { "access_token" });
        let realm = Server::start(move |_| {
            respond(200, bytes_of(&json!({key: next.load(Ordering::Relaxed).to_string()})))
        });
        let realm = Arc::new(realm);
        let named = realm.clone();
        let server = Store::of(&version("1")).serve_with(move |request, response| {
            if request.header("authorization") != format!("Bearer {}", serial.load(Ordering::Relaxed)) {
                return ask_for_token(&named);
            }
            serial.fetch_add(1, Ordering::Relaxed);
            response
        });
        let lab = Lab::with_registries();
        log_in(&lab, &server.address, &entry);
        lab.resolve(&server.name()).unwrap();
        let request = &realm.requests()[0];
        assert_eq!(request.method, method);
        assert_eq!(format!("{} {} {}", request.path, request.header("authorization"), request.body), sent);
    }
}

/// Starts a registry that needs the password, and redirects requests for blobs to `storage`.
fn with_password(store: &Store, storage: &Server) -> Server {
    let storage = storage.address.clone();
    store.serve_with(move |request, response| {
        if request.header("authorization") != format!("Basic {LOGIN}") {
            respond(401, "").with("www-authenticate", "Basic realm=ours")
        } else if request.path.contains("/blobs/") {
            respond(307, "").with("location", &format!("http://{storage}{}", request.path))
        } else {
            response
        }
    })
}

#[test]
fn credentials_do_not_follow_a_redirect_or_its_challenge() {
    let store = Store::of(&version("1"));
    let (lab, storage) = (Lab::with_registries(), store.serve());
    let server = with_password(&store, &storage);
    log_in(&lab, &server.address, &json!({"auth": LOGIN}));
    lab.resolve(&server.name()).unwrap();
    assert_eq!(
        storage.requests().iter().map(|request| request.header("authorization")).collect::<Vec<_>>(),
        ["", ""]
    );

    let (lab, realm) = (Lab::with_registries(), Arc::new(Server::start(|_| respond(200, ""))));
    let named = realm.clone();
    let server = with_password(&store, &Server::start(move |_| ask_for_token(&named)));
    log_in(&lab, &server.address, &json!({"auth": LOGIN}));
    assert_fails!(lab.resolve(&server.name()), Error::Registry(_));
    assert!(realm.requests().is_empty());
}

#[test]
fn a_specific_helper_takes_precedence_over_the_store_and_a_failure_is_reported() {
    let store = Store::of(&version("1"));
    let (lab, server) = (Lab::with_registries(), with_password(&store, &store.serve()));
    let answer = json!({"Username": "user", "Secret": "secret"});
    lab.script(
        "docker-credential-good",
        &format!(r#"read -r host; [ "$1 $host" = 'get {}' ] && echo '{answer}'"#, server.address),
    );
    lab.script("docker-credential-locked", "echo 'keyring is locked' >&2; exit 1");
    let resolve = |config: Value| {
        lab.write("config.json", config.to_string());
        lab.resolve(&server.name())
    };
    assert_fails!(resolve(json!({"credsStore": "locked"})), Error::Denied { credentials, .. } if credentials.contains("is locked"));
    assert_fails!(resolve(json!({"auths": "secret"})), Error::Denied { .. });
    assert!(lab.warnings().ends_with("config.json: line 1 is not valid"));
    resolve(json!({"credsStore": "good", "auths": {&server.address: {}}})).unwrap();
    resolve(json!({"credsStore": "locked", "credHelpers": {&server.address: "good"}})).unwrap();
}

#[test]
fn the_loopback_interface_is_never_proxied() {
    let (mut lab, proxy) = (Lab::with_registries(), Server::start(|_| respond(502, "")));
    lab.sources.proxy = Some(Proxy { url: format!("http://{}", proxy.address), exceptions: String::new() });
    lab.resolve(&Store::of(&version("1")).serve().name()).unwrap();
    assert!(proxy.requests().is_empty());
}
