//! The table server's certificate and the live page's token. Both are generated once for each installation,
//! and stored in a Secret that all operator pods share.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use k8s_openapi::{
    ByteString,
    api::core::v1::Secret,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{Api, Client, api::PostParams};
use netsplit_backend_kubernetes::TablesTls;
use netsplit_web::Token;

const NAME: &str = "netsplit-tables-tls";
const CA: &str = "ca.crt";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
const PAGE_TOKEN: &str = "page-token";
/// The annotation that records the DNS name for which the certificate was issued.
const HOST: &str = "netsplit.dev/host";

/// Returns the certificate for the name `dns` and the page's token, generating and storing them if necessary.
pub async fn get_or_make(
    client: &Client,
    namespace: &str,
    dns: &str,
    owner: Option<&OwnerReference>,
) -> Result<(TablesTls, Token)> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    loop {
        let found = secrets.get_opt(NAME).await.with_context(|| format!("cannot read the Secret {NAME}"))?;
        let known = found.as_ref().and_then(|found| read(found, dns));
        let token = found.as_ref().and_then(read_token);
        if let (Some(tls), Some(token)) = (&known, &token) {
            return Ok((tls.clone(), token.clone()));
        }
        if found.as_ref().is_some_and(|found| !is_ours(found)) {
            bail!(
                "the Secret {NAME} in namespace {namespace} is not netsplit's: install netsplit in another namespace, or delete it if \
                 it is unused (`kubectl -n {namespace} delete secret {NAME}`)"
            );
        }
        let tls = match known {
            Some(tls) => tls,
            None => TablesTls::generate(dns).context("cannot make the table server's certificate")?,
        };
        let token = token.unwrap_or_else(Token::random);
        let mut made = secret(&tls, dns, &token);
        made.metadata.owner_references = owner.map(|owner| vec![owner.clone()]);
        let written = if let Some(found) = found {
            // The Secret is replaced, because agents could not verify the server with a certificate for
            // another name.
            made.metadata.resource_version = found.metadata.resource_version;
            secrets.replace(NAME, &PostParams::default(), &made).await
        } else {
            secrets.create(&PostParams::default(), &made).await
        };
        match written {
            Ok(_) => return Ok((tls, token)),
            // Another operator wrote the Secret first, so the next iteration reads its certificate.
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            Err(error) => return Err(error).with_context(|| format!("cannot write the Secret {NAME}")),
        }
    }
}

/// Returns the page token of the operators in a namespace, or `None` if their release has no live page.
pub async fn page_token(client: &Client, namespace: &str) -> kube::Result<Option<Token>> {
    Ok(read_token(&Api::namespaced(client.clone(), namespace).get(NAME).await?))
}

fn read_token(secret: &Secret) -> Option<Token> {
    Token::read(str::from_utf8(&secret.data.as_ref()?.get(PAGE_TOKEN)?.0).ok()?)
}

fn secret(tls: &TablesTls, dns: &str, token: &Token) -> Secret {
    let token = token.reveal().to_owned();
    let data =
        [(CA, &tls.ca_pem), (CERTIFICATE, &tls.certificate_pem), (KEY, &tls.key_pem), (PAGE_TOKEN, &token)];
    let entry = |(key, pem): (&str, &String)| (key.to_owned(), ByteString(pem.clone().into_bytes()));
    Secret {
        metadata: ObjectMeta {
            name: Some(NAME.to_owned()),
            annotations: Some(BTreeMap::from([(HOST.to_owned(), dns.to_owned())])),
            labels: Some(BTreeMap::from([(
                "app.kubernetes.io/managed-by".to_owned(),
                "netsplit".to_owned(),
            )])),
            ..ObjectMeta::default()
        },
        type_: Some("kubernetes.io/tls".to_owned()),
        data: Some(data.into_iter().map(entry).collect()),
        ..Secret::default()
    }
}

/// Returns whether an operator created this Secret. Operators always set the [`HOST`] annotation.
fn is_ours(secret: &Secret) -> bool {
    secret.metadata.annotations.as_ref().is_some_and(|all| all.contains_key(HOST))
}

fn read(secret: &Secret, dns: &str) -> Option<TablesTls> {
    let host = secret.metadata.annotations.as_ref()?.get(HOST)?;
    let text = |key: &str| String::from_utf8(secret.data.as_ref()?.get(key)?.0.clone()).ok();
    let tls = TablesTls { ca_pem: text(CA)?, certificate_pem: text(CERTIFICATE)?, key_pem: text(KEY)? };
    (host == dns).then_some(tls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_read_from_its_secret_for_its_own_name_only() {
        let tls = TablesTls::generate("tables.ns.svc").unwrap();
        let kept = secret(&tls, "tables.ns.svc", &Token::random());
        assert_eq!(read(&kept, "tables.ns.svc"), Some(tls));
        assert_eq!(read(&kept, "tables.other.svc"), None);
        assert!(is_ours(&kept) && !is_ours(&Secret::default()));
    }
}
