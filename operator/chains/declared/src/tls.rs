//! Makes the certificate of a testnet's nodes, and TLS connections that trust only that certificate.

use std::sync::Arc;

use netsplit_chain_api::{ArtifactFile, Connector, Io};
use netsplit_spec::ports::Tls;
use rcgen::{CertificateParams, DnType, KeyPair};
use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
use tokio_rustls::TlsConnector;

/// The name under which netsplit calls every node, so that the certificate is independent of addresses.
const HOST: &str = "localhost";
/// The bytes that precede an Ed25519 secret in its PKCS #8 encoding (RFC 8410).
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// A self-signed certificate and its key.
pub(crate) struct Certificate {
    signed: rcgen::Certificate,
    key: KeyPair,
}

impl Certificate {
    /// Derives the certificate from a testnet's seed. The bytes must be the same each time, because a changed
    /// file replaces a pod. This rules out ECDSA, whose signatures ring randomizes.
    pub fn of(seed: u64) -> Self {
        // Stored testnets depend on this text.
        let secret = netsplit_chain_api::keys::derive(seed, "netsplit testnet v1 tls certificate", HOST);
        let key =
            KeyPair::try_from([&PKCS8_PREFIX[..], &secret[..]].concat()).expect("any 32 bytes are a key");
        let names = [HOST, "127.0.0.1", "::1"].map(str::to_owned);
        let mut params = CertificateParams::new(names).expect("the names are valid");
        params.distinguished_name.push(DnType::CommonName, "netsplit node");
        Self { signed: params.self_signed(&key).expect("the parameters are valid"), key }
    }

    pub fn files(&self, paths: &Tls) -> [ArtifactFile; 2] {
        [(&paths.certificate, self.signed.pem(), 0o644), (&paths.key, self.key.serialize_pem(), 0o600)]
            .map(|(path, pem, mode)| ArtifactFile { path: path.into(), bytes: pem.into(), mode })
    }

    /// Wraps the connections of `plain` in TLS.
    pub fn secure(&self, plain: Connector) -> Connector {
        let mut roots = RootCertStore::empty();
        roots.add(self.signed.der().clone()).expect("the certificate is well formed");
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = TlsConnector::from(Arc::new(config));
        Arc::new(move || {
            let tls = tls.clone();
            let connecting = plain();
            Box::pin(async move {
                let host = ServerName::try_from(HOST).expect("the name is valid");
                Ok(Box::new(tls.connect(host, connecting.await?).await?) as Box<dyn Io>)
            })
        })
    }
}

#[expect(deprecated, reason = "ring has no post-quantum key exchange, but is the only provider (Cargo.toml)")]
fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use rustls::{ServerConfig, pki_types::PrivatePkcs8KeyDer};
    use tokio_rustls::TlsAcceptor;

    use super::*;

    #[tokio::test]
    async fn only_the_certificate_of_the_testnet_is_trusted() {
        let Certificate { signed, key } = Certificate::of(1);
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![signed.der().clone()],
                PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
            );
        let server = TlsAcceptor::from(Arc::new(config.unwrap()));
        let plain: Connector = Arc::new(move || {
            let (near, far) = tokio::io::duplex(1 << 16);
            tokio::spawn(server.accept(far));
            std::future::ready(Ok(Box::new(near) as Box<dyn Io>)).boxed()
        });
        assert!(Certificate::of(1).secure(Arc::clone(&plain))().await.is_ok());
        let error = Certificate::of(2).secure(plain)().await.err().unwrap();
        assert!(error.to_string().contains("invalid peer certificate"), "{error}");
    }
}
