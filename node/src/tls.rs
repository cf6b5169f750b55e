//! TLS: the certificates of a node, and the authorities whose certificates it accepts.
//!
//! The files are read again when they have changed, so a renewed certificate needs no restart. Open
//! connections keep the certificate with which they began.

use std::env;
use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, PoisonError, RwLock};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, ClientConnection, ConfigBuilder, Error, InvalidMessage, RootCertStore,
    ServerConfig, StreamOwned, WantsVerifier,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::config::{Address, Serve};

/// The time between two checks of the files.
const PAUSE: Duration = Duration::from_secs(1);

/// The largest record on the wire. It can only be decrypted as a whole.
pub(crate) const MAX_RECORD_BYTES: usize = 5 + (16 << 10) + (2 << 10);

/// The usual files with the authorities that a system trusts.
const SYSTEM: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The reason why the files that the options name cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsError {
    #[error("{0} {1}: {2}")]
    Unreadable(&'static str, PathBuf, io::Error),
    #[error("{0} {1}: there is no certificate in PEM format")]
    NoCertificate(&'static str, PathBuf),
    #[error("{0} {1}: {2}")]
    Unusable(&'static str, PathBuf, Error),
    #[error("--tls-key {0}: there is no private key in PEM format")]
    NoKey(PathBuf),
    #[error("--tls-key {key}: it does not belong to {cert}")]
    WrongKey { key: PathBuf, cert: PathBuf },
    #[error("--tls-ca: {0}")]
    Verifier(#[from] VerifierBuilderError),
}

/// The certificates of a node. Without a certificate of its own, the ports of the node do not speak
/// TLS.
pub(crate) struct Tls {
    files: Files,
    current: RwLock<Arc<Current>>,
}

/// The files that the options name.
struct Files {
    /// The certificate with its chain, and the private key.
    own: Option<[PathBuf; 2]>,
    authority: Option<PathBuf>,
}

/// The content of these files.
#[derive(PartialEq)]
struct Content {
    own: Option<[Vec<u8>; 2]>,
    authority: Option<Vec<u8>>,
}

/// The settings of new connections.
struct Current {
    content: Content,
    http: Option<Arc<ServerConfig>>,
    redis: Option<Arc<ServerConfig>>,
    /// For connections with other nodes, if the options name an authority.
    client: Option<Arc<ClientConfig>>,
}

/// A connection with another node.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connection of a command, which waits for each answer.
pub(crate) trait BlockingStream: Read + Write {}

impl<S: Read + Write> BlockingStream for S {}

impl Tls {
    /// Reads the files that the options name.
    pub(crate) fn new(options: &Serve) -> Result<Self, TlsError> {
        let own = options.tls_cert.clone().zip(options.tls_key.clone()).map(|(cert, key)| [cert, key]);
        let files = Files { own, authority: options.tls_ca.clone() };
        let current = RwLock::new(Arc::new(files.settings(files.read()?)?));
        Ok(Tls { files, current })
    }

    /// Reads the files again whenever they have changed. A change of time stamps is no sign: the
    /// contents are compared. Warns when the certificate has expired.
    pub(crate) async fn follow(self: Arc<Self>) {
        // Without files there is nothing to follow.
        if self.files.own.is_none() && self.files.authority.is_none() {
            return;
        }
        let (mut logged, mut warned) = (String::new(), None);
        loop {
            let problem = self.current().content.own.as_ref().and_then(|[pem, _]| outside_validity(pem));
            if std::mem::replace(&mut warned, problem) != problem
                && let Some(problem) = problem
            {
                tracing::warn!("the certificate of --tls-cert {problem}, so clients and nodes refuse it");
            }
            sleep(PAUSE).await;
            let content = self.files.read();
            if content.as_ref().is_ok_and(|content| *content == self.current().content) {
                logged.clear();
                continue;
            }
            match content.and_then(|content| self.files.settings(content)) {
                Ok(current) => {
                    *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(current);
                    tracing::info!("the certificates have changed, and new connections use them");
                    logged.clear();
                }
                // While the files are being replaced, the certificate and the key do not match. The
                // next attempt finds both. Each error is printed once.
                Err(error) if error.to_string() != logged => {
                    tracing::warn!("the previous certificates stay in use: {error}");
                    logged = error.to_string();
                }
                Err(_) => {}
            }
        }
    }

    fn current(&self) -> Arc<Current> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns true if the ports of this node speak TLS.
    pub(crate) fn is_on(&self) -> bool {
        self.files.own.is_some()
    }

    /// Returns the settings for an HTTP client, if the port speaks TLS. The client needs no
    /// certificate.
    pub(crate) fn http(&self) -> Option<TlsAcceptor> {
        self.current().http.clone().map(TlsAcceptor::from)
    }

    /// Returns the settings for a Redis client, if the port speaks TLS. The client needs a
    /// certificate if the options name an authority.
    pub(crate) fn redis(&self) -> Option<Arc<ServerConfig>> {
        self.current().redis.clone()
    }

    /// Connects to a node, over TLS if its address begins with `https://`.
    pub(crate) async fn connect(&self, address: &Address) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect((address.bare_host(), address.port)).await?;
        // Small frames must not wait for the acknowledgement of earlier ones.
        stream.set_nodelay(true)?;
        if !address.is_https {
            return Ok(Box::new(stream));
        }
        let settings = self.current().client.clone().unwrap_or_else(|| TRUSTING_SYSTEM.clone());
        let stream = TlsConnector::from(settings).connect(name(address)?, stream).await.map_err(explained)?;
        Ok(Box::new(stream))
    }
}

impl Files {
    fn read(&self) -> Result<Content, TlsError> {
        let own = match &self.own {
            Some([cert, key]) => Some([read("--tls-cert", cert)?, read("--tls-key", key)?]),
            None => None,
        };
        let authority = self.authority.as_deref().map(|file| read("--tls-ca", file)).transpose()?;
        Ok(Content { own, authority })
    }

    fn settings(&self, content: Content) -> Result<Current, TlsError> {
        let authority = match (&self.authority, &content.authority) {
            (Some(file), Some(pem)) => Some(Arc::new(authorities(file, pem)?)),
            _ => None,
        };
        let client = authority.clone().map(trusting);
        let (Some([cert_file, key_file]), Some([cert, key])) = (&self.own, &content.own) else {
            return Ok(Current { content, http: None, redis: None, client });
        };
        let chain = certificates("--tls-cert", cert_file, cert)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| TlsError::NoKey(key_file.clone()))?;
        let unusable = |error: Error| match error {
            Error::InconsistentKeys(_) => {
                TlsError::WrongKey { key: key_file.clone(), cert: cert_file.clone() }
            }
            _ => TlsError::Unusable("--tls-cert", cert_file.clone(), error),
        };
        // Browsers and `curl` usually have no certificate. The password protects the port.
        let http = server().with_no_client_auth();
        let http = Arc::new(http.with_single_cert(chain.clone(), key.clone_key()).map_err(unusable)?);
        let redis = match authority {
            // Without an authority, the password alone protects this port.
            None => http.clone(),
            Some(authority) => {
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(authority, PROVIDER.clone()).build()?;
                let redis = server().with_client_cert_verifier(verifier);
                Arc::new(redis.with_single_cert(chain, key).map_err(unusable)?)
            }
        };
        Ok(Current { content, http: Some(http), redis: Some(redis), client })
    }
}

/// The implementation of the algorithms. `ring` needs nothing but a C compiler.
#[allow(deprecated, reason = "it has no post-quantum algorithms, and neither has Noise, which is inside")]
static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(ring::default_provider()));
const SUITES: &str = "the provider has cipher suites for all versions";

fn server() -> ConfigBuilder<ServerConfig, WantsVerifier> {
    let server = ServerConfig::builder_with_provider(PROVIDER.clone()).with_safe_default_protocol_versions();
    server.expect(SUITES)
}

/// The settings for connections to nodes whose certificate is from an authority that the system
/// trusts.
static TRUSTING_SYSTEM: LazyLock<Arc<ClientConfig>> = LazyLock::new(|| {
    // OpenSSL and `curl` read this variable as well.
    let named = env::var_os("SSL_CERT_FILE").map(|file| vec![PathBuf::from(file)]);
    let files = named.unwrap_or_else(|| SYSTEM.map(PathBuf::from).into());
    let pem = files.iter().find_map(|file| fs::read(file).ok()).unwrap_or_default();
    let mut authorities = RootCertStore::empty();
    // A system may have certificates in forms that are not supported. They are left out.
    authorities.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
    trusting(Arc::new(authorities))
});

fn trusting(authorities: Arc<RootCertStore>) -> Arc<ClientConfig> {
    let client = ClientConfig::builder_with_provider(PROVIDER.clone()).with_safe_default_protocol_versions();
    // Nodes connect to the HTTP port of other nodes, which asks for no certificate.
    Arc::new(client.expect(SUITES).with_root_certificates(authorities).with_no_client_auth())
}

/// Returns the settings for connections to nodes whose certificate is from the given authority.
pub(crate) fn client(authority: &Path) -> Result<Arc<ClientConfig>, TlsError> {
    Ok(trusting(Arc::new(authorities(authority, &read("--tls-ca", authority)?)?)))
}

/// Begins TLS on a connection of a command, if the address begins with `https://`.
pub(crate) fn wrap(
    address: &Address,
    settings: Option<&Arc<ClientConfig>>,
    mut stream: std::net::TcpStream,
) -> io::Result<Box<dyn BlockingStream>> {
    if !address.is_https {
        return Ok(Box::new(stream));
    }
    let settings = settings.unwrap_or(&TRUSTING_SYSTEM).clone();
    let mut connection = ClientConnection::new(settings, name(address)?).map_err(io::Error::other)?;
    // The handshake takes place here, so that its errors are explained.
    while connection.is_handshaking() {
        connection.complete_io(&mut stream).map_err(explained)?;
    }
    Ok(Box::new(StreamOwned::new(connection, stream)))
}

fn name(address: &Address) -> io::Result<ServerName<'static>> {
    ServerName::try_from(address.bare_host().to_owned()).map_err(io::Error::other)
}

fn read(option: &'static str, file: &Path) -> Result<Vec<u8>, TlsError> {
    fs::read(file).map_err(|error| TlsError::Unreadable(option, file.into(), error))
}

fn authorities(file: &Path, pem: &[u8]) -> Result<RootCertStore, TlsError> {
    let mut authorities = RootCertStore::empty();
    for certificate in certificates("--tls-ca", file, pem)? {
        // The user has named this file, so an unusable certificate in it is an error. Those of the
        // system are left out instead.
        authorities.add(certificate).map_err(|error| TlsError::Unusable("--tls-ca", file.into(), error))?;
    }
    Ok(authorities)
}

fn certificates(
    option: &'static str,
    file: &Path,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| TlsError::NoCertificate(option, file.into()))
}

/// Returns the problem if the present time is outside the validity period of the first certificate in a file.
fn outside_validity(pem: &[u8]) -> Option<&'static str> {
    let certificate = CertificateDer::from_pem_slice(pem).ok()?;
    let (parsed, no_authority) = (ParsedCertificate::try_from(&certificate).ok()?, RootCertStore::empty());
    // The period is checked before the issuer.
    match verify_server_cert_signed_by_trust_anchor(&parsed, &no_authority, &[], UnixTime::now(), &[]) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) => Some("has expired"),
        Err(Error::InvalidCertificate(CertificateError::NotValidYetContext { .. })) => {
            Some("is not valid yet")
        }
        _ => None,
    }
}

/// Adds advice to an error with a usual cause.
fn explained(error: io::Error) -> io::Error {
    let text = match error.get_ref().and_then(|error| error.downcast_ref::<Error>()) {
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "it does not speak TLS: write its address as http://".into()
        }
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "its certificate is of an unknown authority: name that with --tls-ca".into()
        }
        // `openssl req -x509` creates such certificates by default.
        Some(Error::InvalidCertificate(error)) if error.to_string().contains("CaUsedAsEndEntity") => {
            "its certificate is one of an authority: create another one with CA:FALSE".into()
        }
        Some(Error::InvalidCertificate(error)) => format!("its certificate is not accepted: {error}"),
        _ => return error,
    };
    io::Error::new(error.kind(), text)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn the_validity_period_of_a_certificate_is_checked() {
        let problems = [[2001, 2002], [2001, 3002], [3001, 3002]].map(|years| {
            let mut params = CertificateParams::new(["localhost".into()]).unwrap();
            [params.not_before, params.not_after] = years.map(|year| date_time_ymd(year, 1, 1));
            outside_validity(params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem().as_bytes())
        });
        assert_eq!(problems, [Some("has expired"), None, Some("is not valid yet")]);
    }
}
