//! TLS connections to external clusters. Requires the `tls` feature.
//!
//! A server's certificate must match its host name, and be signed by a CA that the system trusts.
//! As in OpenSSL, the variables `SSL_CERT_FILE` and `SSL_CERT_DIR` select other CAs.

use std::io;
use std::net::TcpStream;
use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::adapter::Socket;

static AUTHORITIES: LazyLock<Vec<CertificateDer<'static>>> =
    LazyLock::new(|| rustls_native_certs::load_native_certs().certs);

/// Returns the settings for an HTTP client.
pub(crate) fn http_config() -> TlsConfig {
    let authorities = AUTHORITIES.iter().map(|authority| Certificate::from_der(authority));
    TlsConfig::builder()
        .unversioned_rustls_crypto_provider(provider())
        .root_certs(RootCerts::from(authorities))
        .build()
}

/// Completes the handshake with `address` up front, so that a bad certificate fails before any
/// request is sent.
pub(crate) fn secure(mut stream: TcpStream, address: &str) -> io::Result<Box<dyn Socket>> {
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(AUTHORITIES.iter().cloned());
    let config = ClientConfig::builder_with_provider(provider());
    let config = config.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    let config = config.with_root_certificates(authorities).with_no_client_auth();

    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut connection = ClientConnection::new(Arc::new(config), host).map_err(io::Error::other)?;
    connection.complete_io(&mut stream)?;
    Ok(Box::new(StreamOwned::new(connection, stream)))
}

#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but it builds quickly and everywhere"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

impl Socket for StreamOwned<ClientConnection, TcpStream> {
    fn tcp(&self) -> &TcpStream {
        &self.sock
    }
}
