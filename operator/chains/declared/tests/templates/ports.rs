//! Tests the validation of named ports and `tls`, and the files of the certificate.

use super::{build, validate};

fn chain(fields: &str) -> String {
    format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Chain\nmetadata: {{name: mine}}\n\
         spec: {{block: {{id: get('/id')}}, command: node, height: get('/'), {fields}}}"
    )
}

#[test]
fn wrong_ports_and_certificate_paths_are_refused() {
    let nine: Vec<String> = (1..=9).map(|n| format!("p{n}: {{port: {n}}}")).collect();
    for (fields, words) in [
        ("ports: {named: {http: {port: 80}}}", "named.http: the name is reserved"),
        ("ports: {named: {ab: {port: 80}, aB: {port: 81}}}", "only in case"),
        ("ports: {named: {a-b: {port: 80}}}", "a port's name is a letter"),
        ("ports: {named: {a: {}}}", "named.a.port"),
        ("ports: {named: {a: {port: 0}}}", "named.a.port"),
        ("ports: {named: {a: {port: 26601}}}", "26601 is already the port `api`"),
        ("ports: {named: {a: {port: 26604}}}", "named.a.port: netsplit's probes"),
        ("ports: {named: {a: {port: 80, rpcPath: rpc}}}", "named.a.rpcPath: must be a path"),
        ("ports: {named: {a: {port: 80, process: geth}}}", "named.a.process"),
        (&format!("ports: {{named: {{{}}}}}", nine.join(", ")), "at most 8"),
        (
            r#"ports: {named: {beacon: {port: 80}}}, peers: "get('/') or get('/', port='baecon')""#,
            "spec.peers: the Chain `mine` has no port `baecon` in `ports.named`, did you mean `beacon`?",
        ),
        (r#"peers: "rpcAt('admin', 'peers')""#, "has no port `admin`"),
        ("tls: {certificate: ../a, key: b}", "tls.certificate: is not a path inside"),
        ("tls: {certificate: a, key: a}", "tls.key: another file has this path"),
        ("tls: {certificate: a, key: b}, files: {a: text}", "tls.certificate: another file"),
        ("tls: {certificate: a, key: b, ports: [c]}", "has no port `c`"),
        ("tls: {certificate: a, key: b}, metricsPath: /metrics", "scraped over plain HTTP"),
    ] {
        let error = validate(&chain(fields), "mine").expect_err(fields);
        assert!(error.contains(words), "{fields}: {error}");
    }
}

#[test]
fn the_certificate_is_the_same_each_time_and_its_key_is_private() {
    let files = || {
        let files = build(&chain("tls: {certificate: a, key: b}"), "mine").unwrap().remove(0).files;
        files.into_iter().map(|file| (file.mode, file.bytes)).collect::<Vec<_>>()
    };
    let first = files();
    assert_eq!(first, files());
    assert!(first[0].1.starts_with(b"-----BEGIN CERTIFICATE-----"));
    assert_eq!(first[1].0, 0o600);
}
