//! Tests with the real programs that `scripts/setup.sh images` installs.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use netsplit_images::{Engine, Error, Image, Proxy, Source};
use serde_json::{Value, json};

use crate::assert_fails;
use crate::build::bytes_of;
use crate::lab::{Lab, run, tree};
use crate::registries::{LOGIN, log_in};
use crate::server::{Request, Server, listen, respond};

const BUILT: &str = "localhost/chain:v1";

/// Keeps the storage of podman and buildah inside the lab.
fn storage(lab: &Lab) -> Vec<String> {
    let option = |name: &str| format!("--{name}={}", lab.path(name).display());
    vec![option("root"), option("runroot"), "--storage-driver=vfs".to_owned()]
}

fn buildah(lab: &Lab, arguments: &[&str]) -> String {
    let output = run(Command::new("buildah").args(storage(lab)).args(arguments).current_dir(lab.path("")));
    String::from_utf8(output).unwrap().trim().to_owned()
}

/// Builds an image whose second layer deletes a file and a folder of the first.
fn build(lab: &Lab) {
    lab.write("passwd", "node:x:1000:1001::/:/bin/sh\n");
    let first = buildah(lab, &["from", "scratch"]);
    for path in ["/etc/passwd", "/gone", "/folder/gone"] {
        buildah(lab, &["copy", &first, "passwd", path]);
    }
    buildah(lab, &["commit", &first, "localhost/base"]);
    let second = buildah(lab, &["from", "--pull-never", "localhost/base"]);
    let root = std::path::PathBuf::from(buildah(lab, &["mount", &second]));
    fs::remove_file(root.join("gone")).unwrap();
    fs::remove_dir_all(root.join("folder")).unwrap();
    std::os::unix::fs::symlink("/etc", root.join("link")).unwrap();
    buildah(lab, &["config", "--user=node", "--env=CHAIN=ours", &second]);
    buildah(lab, &["commit", &second, BUILT]);
}

fn assert_is_built(image: &Image) {
    assert_eq!(tree(&image.root), ["etc/passwd=node:x:1000:1001::/:/bin/sh\n", "link->/etc"]);
    assert_eq!(image.ids(None).unwrap(), (1000, 1001));
    assert!(image.environment.contains(&("CHAIN".to_owned(), "ours".to_owned())));
}

/// Debian's `docker-registry`, with the built image as `our/chain:latest`.
struct Registry {
    process: Child,
    address: String,
    digest: String,
}

impl Registry {
    fn start(lab: &Lab, auth: &Value, tls: &Value, push_options: &[&str]) -> Self {
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let mut config = json!({
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": lab.path("registry")}},
            "http": {"addr": address, "tls": tls},
        });
        if !auth.is_null() {
            config["auth"] = auth.clone();
        }
        let log = File::create(lab.path("registry.log")).unwrap();
        let mut command = Command::new("docker-registry");
        command.arg("serve").arg(lab.write("registry.yml", config.to_string()));
        let process = command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        let mut registry = Self { process, address, digest: String::new() };
        // `until` of the testkit would add tokio to this crate's build.
        let began = Instant::now();
        while TcpStream::connect(&registry.address).is_err() {
            let is_starting =
                registry.process.try_wait().unwrap().is_none() && began.elapsed().as_secs() < 60;
            assert!(is_starting, "{}", fs::read_to_string(lab.path("registry.log")).unwrap());
            thread::sleep(Duration::from_millis(20));
        }
        build(lab);
        let push = ["push", "--tls-verify=false", "--creds=user:secret", "--digestfile=digest"];
        buildah(lab, &[&push[..], push_options, &[BUILT, &format!("docker://{}", registry.name())]].concat());
        registry.digest = fs::read_to_string(lab.path("digest")).unwrap();
        registry
    }

    fn name(&self) -> String {
        format!("{}/our/chain", self.address)
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

fn openssl(lab: &Lab, arguments: &str) -> Vec<u8> {
    run(Command::new("openssl").args(arguments.split_whitespace()).current_dir(lab.path("")))
}

/// Writes `key.pem` and the self-signed `cert.pem`.
fn make_certificate(lab: &Lab) {
    openssl(
        lab,
        "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=ours \
         -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:registry.invalid,IP:127.0.0.1",
    );
}

#[test]
fn podman_provides_an_image_directly_and_in_both_archives() {
    let mut lab = Lab::new();
    build(&lab);
    let arguments = [storage(&lab), vec![format!("--tmpdir={}", lab.path("tmp").display())]].concat();
    for format in ["docker-archive", "oci-archive"] {
        let archive = lab.path(format);
        run(Command::new("podman")
            .args(&arguments)
            .args(["save", "--format", format, BUILT, "-o"])
            .arg(&archive));
        let other = Lab::new();
        assert_eq!(other.cache.load(&archive, None, &other.seen).unwrap()[0].names, [BUILT]);
        assert_is_built(&other.resolve("chain:v1").unwrap().image);
    }
    let arguments = arguments.into_iter().map(Into::into).collect();
    lab.sources.engines = vec![Engine { arguments, timeout: Duration::from_mins(1), ..Engine::podman() }];
    let resolved = lab.resolve("chain:v1").unwrap();
    assert_is_built(&resolved.image);
    assert_eq!((resolved.source, &resolved.digest), (Source::Podman, &resolved.image.id));
    assert_fails!(lab.resolve("chain:v2"), Error::NotFound(_));

    // A finding names the image by its digest, which must also work with an empty cache.
    let pinned = format!("chain@{}", resolved.digest);
    drop(resolved);
    lab.cache.remove(&pinned).unwrap();
    assert_eq!(lab.resolve(&pinned).unwrap().source, Source::Podman);
}

#[test]
fn an_open_registry_serves_each_format_and_may_go_away() {
    for option in ["--format=v2s2", "--compression-format=zstd", "--compression-format=zstd:chunked"] {
        let lab = Lab::with_registries();
        let registry = Registry::start(&lab, &Value::Null, &json!({}), &[option]);
        let name = registry.name();
        let resolved = lab.resolve(&name).unwrap();
        assert_is_built(&resolved.image);
        assert_eq!(resolved.digest, registry.digest);
        assert_is_built(
            &Lab::with_registries().resolve(&format!("{name}@{}", resolved.digest)).unwrap().image,
        );
        assert_fails!(lab.resolve(&format!("{name}:missing")), Error::NotFound(_));
        drop(registry);
        assert_fails!(lab.resolve(&name), Error::Unreachable { .. });
        assert_eq!(lab.resolve(&format!("{name}@{}", resolved.digest)).unwrap().source, Source::Cache);
    }
}

#[test]
fn a_registry_with_a_password_accepts_stored_credentials_and_a_helper() {
    let lab = Lab::with_registries();
    let users = lab.write("htpasswd", run(Command::new("htpasswd").args(["-Bbn", "user", "secret"])));
    let registry =
        Registry::start(&lab, &json!({"htpasswd": {"realm": "ours", "path": users}}), &json!({}), &[]);
    assert_fails!(lab.resolve(&registry.name()), Error::Denied { .. });
    log_in(&lab, &registry.address, &json!({"auth": BASE64_STANDARD.encode("user:wrong")}));
    assert_fails!(lab.resolve(&registry.name()), Error::Denied { credentials, .. } if credentials.contains("config.json"));
    log_in(&lab, &registry.address, &json!({"auth": LOGIN}));
    assert_is_built(&lab.resolve(&registry.name()).unwrap().image);

    let lab = Lab::with_registries();
    lab.script("docker-credential-ours", r#"echo '{"Username": "user", "Secret": "secret"}'"#);
    lab.write("config.json", r#"{"credsStore": "ours"}"#);
    assert_is_built(&lab.resolve(&registry.name()).unwrap().image);
}

#[test]
fn a_registry_accepts_the_token_of_its_token_server() {
    let lab = Lab::with_registries();
    make_certificate(&lab);
    let header = json!({"alg": "RS256", "x5c": [BASE64_STANDARD.encode(openssl(&lab, "x509 -in cert.pem -outform DER"))]});
    let access = json!([{"type": "repository", "name": "our/chain", "actions": ["pull", "push"]}]);
    let claims = json!({"iss": "ours", "aud": "ours", "exp": u32::MAX, "access": access});
    let signed = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(bytes_of(&part))).join(".");
    lab.write("signed", &signed);
    let token = format!(
        "{signed}.{}",
        BASE64_URL_SAFE_NO_PAD.encode(openssl(&lab, "dgst -sha256 -sign key.pem signed"))
    );
    let tokens = Server::start(move |request| {
        let is_known = request.header("authorization") == format!("Basic {LOGIN}");
        if is_known { respond(200, bytes_of(&json!({"token": token}))) } else { respond(401, "") }
    });
    let realm = format!("http://{}/token", tokens.address);
    let auth =
        json!({"realm": realm, "service": "ours", "issuer": "ours", "rootcertbundle": lab.path("cert.pem")});
    let registry = Registry::start(&lab, &json!({"token": auth}), &json!({}), &[]);
    assert_fails!(lab.resolve(&registry.name()), Error::Denied { .. });
    log_in(&lab, &registry.address, &json!({"auth": LOGIN}));
    assert_is_built(&lab.resolve(&registry.name()).unwrap().image);
}

#[test]
fn https_needs_a_trusted_certificate_and_works_through_a_proxy() {
    let (mut lab, stranger) = (Lab::with_registries(), Lab::new());
    make_certificate(&lab);
    make_certificate(&stranger);
    let tls = json!({"certificate": lab.path("cert.pem"), "key": lab.path("key.pem")});
    let registry = Registry::start(&lab, &Value::Null, &tls, &[]);
    lab.sources.certificates = Some(stranger.path("cert.pem"));
    assert_fails!(lab.resolve(&registry.name()), Error::Unreachable { reason, .. } if reason.contains("SSL_CERT_FILE"));
    lab.sources.certificates = Some(lab.path("cert.pem"));
    assert_is_built(&lab.resolve(&registry.name()).unwrap().image);
    lab.cache.remove(&registry.name()).unwrap();

    // Only this proxy knows the name `registry.invalid`, and it leads to the test's own registry.
    let address = registry.address.clone();
    let proxy = listen(move |mut client| {
        let request = Request::read(&client)?;
        assert_eq!(request.path, "registry.invalid:443");
        assert_eq!(request.header("proxy-authorization"), format!("Basic {LOGIN}"));
        let mut server = TcpStream::connect(&address)?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        io::copy(&mut server, &mut client).map(drop)
    });
    lab.sources.proxy =
        Some(Proxy { url: format!("http://user:secret@{proxy}"), exceptions: "a.test".to_owned() });
    assert_is_built(&lab.resolve("registry.invalid/our/chain").unwrap().image);
}
