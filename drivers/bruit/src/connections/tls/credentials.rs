//! Reads and checks the CA, the certificate and the key.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use zeroize::Zeroizing;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The contents of the three files.
pub(super) type Contents = [Zeroizing<Vec<u8>>; 3];

pub(super) struct Files {
    /// The CA, the certificate and the key.
    pub(super) paths: [PathBuf; 3],
    /// The name that the certificate of every member must have.
    pub(super) name: ServerName<'static>,
}

pub(super) struct Credentials {
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
    /// The life of the certificate, in Unix seconds.
    pub(super) validity: Range<u64>,
    pub(super) contents: Contents,
}

/// Returns a function that adds the name of a file to an error.
fn in_file<E: Display>(path: &Path) -> impl Fn(E) -> io::Error {
    move |error| io::Error::other(format!("{}: {error}", path.display()))
}

fn read(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::new());
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(in_file(path))?;

    if bytes.len() as u64 > FILE_BYTES_MAX { Err(in_file(path)("the file exceeds 1 MiB")) } else { Ok(bytes) }
}

/// Returns at least one certificate.
fn certificates(pem: &[u8], path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    // The parser's error quotes the file, which may also contain the private key.
    let invalid =
        |_| in_file(path)("the file is not valid PEM; check that its line breaks and its end are intact");
    let all = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    if all.is_empty() { Err(in_file(path)("the file has no certificate in PEM format")) } else { Ok(all) }
}

/// Prefers the provider that the application has installed.
fn provider() -> io::Result<Arc<CryptoProvider>> {
    let installed = CryptoProvider::get_default().cloned();
    #[cfg(feature = "tls")]
    let installed = installed.or_else(|| Some(Arc::new(rustls::crypto::aws_lc_rs::default_provider())));

    installed.ok_or_else(|| {
        io::Error::other("install a rustls `CryptoProvider` first, or enable the feature `tls`")
    })
}

/// Returns the life of a valid certificate. The errors for distant times reveal it, which saves an X.509
/// parser.
fn validity(chain: &[CertificateDer<'_>], verifier: &dyn ClientCertVerifier) -> Range<u64> {
    let limit = |seconds| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        match verifier.verify_client_cert(&chain[0], &chain[1..], time) {
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidYetContext { not_before: limit, .. }
                | CertificateError::ExpiredContext { not_after: limit, .. },
            )) => limit.as_secs(),
            Ok(_) | Err(_) => seconds,
        }
    };
    limit(0)..limit(1 << 40)
}

impl Files {
    pub(super) fn read(&self) -> io::Result<Contents> {
        let [ca, certificate, key] = self.paths.each_ref().map(|path| read(path));
        Ok([ca?, certificate?, key?])
    }

    /// Fails unless this member would accept its own certificate, both from a client and from a server.
    pub(super) fn load(&self, contents: Contents) -> io::Result<Credentials> {
        let [ca_path, certificate_path, key_path] = &self.paths;
        let mut roots = RootCertStore::empty();
        for root in certificates(&contents[0], ca_path)? {
            roots.add(root).map_err(in_file(ca_path))?;
        }
        let chain = certificates(&contents[1], certificate_path)?;
        let key = PrivateKeyDer::from_pem_slice(&contents[2])
            .map_err(|_| in_file(key_path)("the file has no unencrypted private key in PEM format"))?;

        let (provider, roots) = (provider()?, Arc::new(roots));
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let verifier = verifier.build().map_err(in_file(ca_path))?;
        self.verify(&chain, &roots, &*verifier, &provider).map_err(in_file(certificate_path))?;
        let validity = validity(&chain, &*verifier);

        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .and_then(|builder| {
                builder.with_root_certificates(roots).with_client_auth_cert(chain.clone(), key.clone_key())
            })
            .map_err(|error| in_file(key_path)(self.explain(&error)))?;
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .and_then(|builder| builder.with_client_cert_verifier(verifier).with_single_cert(chain, key))
            .map_err(in_file(key_path))?;

        // A resumed session would skip the verification.
        client.resumption = Resumption::disabled();
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(Credentials { client: Arc::new(client), server: Arc::new(server), validity, contents })
    }

    fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        roots: &RootCertStore,
        verifier: &dyn ClientCertVerifier,
        provider: &CryptoProvider,
    ) -> Result<(), String> {
        let (issuers, now) = (&chain[1..], UnixTime::now());
        let algorithms = provider.signature_verification_algorithms.all;

        let result = ParsedCertificate::try_from(&chain[0]).and_then(|own| {
            verify_server_cert_signed_by_trust_anchor(&own, roots, issuers, now, algorithms)?;
            verify_server_name(&own, &self.name)?;
            verifier.verify_client_cert(&chain[0], issuers, now)
        });
        result.map(drop).map_err(|error| self.explain(&error))
    }

    /// Describes an error in this member's files. The texts of rustls speak of a peer.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other errors describe themselves")]
    fn explain(&self, error: &rustls::Error) -> String {
        let [ca, certificate, _] = self.paths.each_ref().map(|path| path.display());
        match error {
            rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            ) => {
                format!("no CA in {ca} has signed this certificate")
            }
            rustls::Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            ) => "the certificate has expired; renew it".to_owned(),
            rustls::Error::InvalidCertificate(reason @ CertificateError::NotValidForNameContext { .. }) => {
                format!(
                    "{reason}; the TLS server name selects that name, and its default is the cluster's name"
                )
            }
            // This error has no public variant.
            rustls::Error::InvalidCertificate(reason) if reason.to_string().contains("CaUsedAsEndEntity") => {
                "this is a CA's certificate; swap the files, or issue one with CA:FALSE".to_owned()
            }
            rustls::Error::InvalidCertificate(reason) => reason.to_string(),
            rustls::Error::InconsistentKeys(_) => {
                format!("this is not the key of the certificate in {certificate}")
            }
            _ => error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_does_not_quote_a_file_whose_line_breaks_are_lost() {
        let pem = b"-----BEGIN PRIVATE KEY----- c2VjcmV0 -----END PRIVATE KEY----- x\n";
        let error = certificates(pem, Path::new("member.pem")).expect_err("invalid").to_string();
        assert_eq!(
            error,
            "member.pem: the file is not valid PEM; check that its line breaks and its end are intact"
        );
    }
}
