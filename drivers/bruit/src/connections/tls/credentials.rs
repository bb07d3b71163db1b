//! Reads and checks the CA, the certificate and the key. No error contains the content of a file.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use zeroize::Zeroizing;

use super::certificate::Certificate;
use super::pem::Sections;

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
    /// `None` if no CA is valid any more.
    pub(super) configs: Option<Configs>,
    /// The Unix time at which the trusted CAs were valid. rustls ignores the dates of a trust anchor.
    checked_at: u64,
    /// All CAs of the file, including the untrusted ones.
    pub(super) authorities: Vec<Certificate>,
    /// The certificate whose expiry ends this member's chain, and its file.
    pub(super) first_to_expire: (Certificate, PathBuf),
    pub(super) contents: Contents,
}

pub(super) struct Configs {
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
}

/// What the three files contain.
struct Parsed {
    authorities: Vec<Certificate>,
    /// This member's certificate, followed by its issuers.
    chain: Vec<Certificate>,
    key: PrivateKeyDer<'static>,
    provider: Arc<CryptoProvider>,
}

impl Credentials {
    /// Returns whether a CA has expired or become valid since these credentials were built.
    pub(super) fn has_outdated_anchors(&self, now: u64) -> bool {
        self.authorities.iter().any(|ca| ca.is_valid_at(now) != ca.is_valid_at(self.checked_at))
    }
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

/// Fails if every user can replace the key. A readable key passes, because that is the default of a Kubernetes secret.
#[cfg(unix)]
fn check_key_mode(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;

    let metadata = path.metadata().map_err(in_file(path))?;
    if metadata.is_file() && metadata.permissions().mode() & 0o002 != 0 {
        return Err(in_file(path)("every user can write this key file; restrict it with `chmod o-w`"));
    }
    Ok(())
}

/// Returns at least one certificate.
fn certificates(pem: &[u8]) -> Result<Vec<Certificate>, String> {
    let all = Sections::parse(pem)?.certificates;
    if all.is_empty() {
        return Err("the file has no certificate in PEM format".to_owned());
    }

    let parse =
        |(der, number)| Certificate::parse(der).map_err(|cause| format!("certificate {number} {cause}"));
    all.into_iter().zip(1..).map(|pair: (_, usize)| parse(pair)).collect()
}

fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    match <[_; 1]>::try_from(Sections::parse(pem)?.keys) {
        Ok([key]) => Ok(key),
        Err(keys) if keys.is_empty() => {
            Err("the file has no unencrypted private key in PEM format".to_owned())
        }
        Err(keys) => Err(format!("the file has {} private keys; keep only the current one", keys.len())),
    }
}

/// Prefers the provider that the application has installed.
fn provider() -> io::Result<Arc<CryptoProvider>> {
    let installed = CryptoProvider::get_default().cloned();
    #[cfg(feature = "tls")]
    let installed = installed.or_else(|| Some(Arc::new(rustls::crypto::aws_lc_rs::default_provider())));
    #[cfg(feature = "tls-ring")]
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but the application has chosen it")]
    let installed = installed.or_else(|| Some(Arc::new(rustls::crypto::ring::default_provider())));

    installed.ok_or_else(|| {
        io::Error::other("install a rustls `CryptoProvider` first, or enable the feature `tls` or `tls-ring`")
    })
}

fn ders(certificates: &[Certificate]) -> Vec<CertificateDer<'static>> {
    certificates.iter().map(|certificate| certificate.der.clone()).collect()
}

/// Checks that a CA has signed the first certificate of a chain.
fn verify_issuer(
    chain: &[Certificate],
    roots: &RootCertStore,
    provider: &CryptoProvider,
) -> Result<(), rustls::Error> {
    let own = ParsedCertificate::try_from(&chain[0].der)?;
    let algorithms = provider.signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&own, roots, &ders(&chain[1..]), UnixTime::now(), algorithms)
}

impl Files {
    pub(super) fn read(&self) -> io::Result<Contents> {
        let [ca, certificate, key] = self.paths.each_ref().map(|path| read(path));
        let contents = [ca?, certificate?, key?];

        #[cfg(unix)]
        check_key_mode(&self.paths[2])?;
        Ok(contents)
    }

    /// Fails unless this member would accept its own certificate, both from a client and from a server.
    pub(super) fn load(&self, contents: Contents) -> io::Result<Credentials> {
        let now = UnixTime::now().as_secs();
        let parsed = self.parse(&contents)?;
        let roots = self.roots(&parsed.authorities, now)?;
        let Parsed { authorities, chain, provider, .. } = &parsed;
        let invalid = |error| in_file(&self.paths[1])(self.explain(&error, chain));

        verify_issuer(chain, &roots, provider)
            .map_err(|error| self.untrusted_issuer(&parsed, now).unwrap_or_else(|| invalid(error)))?;
        let configs = self.configs(&parsed, roots)?;
        self.verify_usage(chain, &*configs.verifier).map_err(invalid)?;

        Ok(Credentials {
            configs: Some(configs),
            checked_at: now,
            first_to_expire: self.first_to_expire(chain, authorities, provider),
            authorities: parsed.authorities,
            contents,
        })
    }

    /// Returns the same credentials, with the CAs that are valid at `now`. Unlike a reload, this must not fail if
    /// this member's own chain has ended, because an expired CA would then stay trusted.
    pub(super) fn renew_anchors(&self, previous: &Credentials, now: u64) -> Credentials {
        let configs = self
            .parse(&previous.contents)
            .and_then(|parsed| self.configs(&parsed, self.roots(&parsed.authorities, now)?));

        Credentials {
            configs: configs.ok(),
            checked_at: now,
            authorities: previous.authorities.clone(),
            first_to_expire: previous.first_to_expire.clone(),
            contents: previous.contents.clone(),
        }
    }

    fn parse(&self, contents: &Contents) -> io::Result<Parsed> {
        let [ca_path, certificate_path, key_path] = &self.paths;
        let authorities = certificates(&contents[0]).map_err(in_file(ca_path))?;
        let mut chain = certificates(&contents[1]).map_err(in_file(certificate_path))?;
        let key = private_key(&contents[2]).map_err(in_file(key_path))?;

        let provider = provider()?;
        self.put_own_first(&mut chain, &key, &provider).map_err(in_file(key_path))?;
        Ok(Parsed { authorities, chain, key, provider })
    }

    /// Returns the CAs that are valid at `now` as trust anchors.
    fn roots(&self, authorities: &[Certificate], now: u64) -> io::Result<RootCertStore> {
        let mut roots = RootCertStore::empty();
        for Certificate { der, subject, .. } in authorities.iter().filter(|ca| ca.is_valid_at(now)) {
            roots
                .add(der.clone())
                .map_err(|_| in_file(&self.paths[0])(format!("{subject} is not usable as a CA")))?;
        }
        Ok(roots)
    }

    /// Fails if there are no roots.
    fn configs(
        &self,
        Parsed { chain, key, provider, .. }: &Parsed,
        roots: RootCertStore,
    ) -> io::Result<Configs> {
        let [ca_path, _, key_path] = &self.paths;
        let roots = Arc::new(roots);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        let verifier = verifier.build().map_err(in_file(ca_path))?;

        let mut client = ClientConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&[&TLS13])
            .and_then(|builder| {
                builder.with_root_certificates(roots).with_client_auth_cert(ders(chain), key.clone_key())
            })
            .map_err(in_file(key_path))?;
        let mut server = ServerConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&[&TLS13])
            .and_then(|builder| {
                builder
                    .with_client_cert_verifier(Arc::clone(&verifier))
                    .with_single_cert(ders(chain), key.clone_key())
            })
            .map_err(in_file(key_path))?;

        // A resumed session would skip the verification.
        client.resumption = Resumption::disabled();
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(Configs { client: Arc::new(client), server: Arc::new(server), verifier })
    }

    /// Returns an error that names the CA of this member's chain, if only its dates prevent the verification.
    fn untrusted_issuer(
        &self,
        Parsed { authorities, chain, provider, .. }: &Parsed,
        now: u64,
    ) -> Option<io::Error> {
        let has_signed = |ca: &&Certificate| {
            let mut roots = RootCertStore::empty();
            roots.add(ca.der.clone()).is_ok() && verify_issuer(chain, &roots, provider).is_ok()
        };
        let Certificate { subject, validity, end_date, .. } =
            authorities.iter().filter(|ca| !ca.is_valid_at(now)).find(has_signed)?;

        let own = self.paths[1].display();
        Some(in_file(&self.paths[0])(if now < validity.start {
            format!("the CA {subject} is not valid yet, and has signed {own}; check this host's clock")
        } else {
            format!(
                "the CA {subject} has expired on {end_date}, and has signed {own}; renew or replace the CA"
            )
        }))
    }

    /// Moves the certificate of the key to the front of the chain, which issuers write in either order.
    fn put_own_first(
        &self,
        chain: &mut [Certificate],
        key: &PrivateKeyDer<'_>,
        provider: &CryptoProvider,
    ) -> Result<(), String> {
        let signer = provider.key_provider.load_private_key(key.clone_key()).map_err(|_| {
            "the key is damaged, or of an unsupported kind; use ECDSA with P-256 or P-384, Ed25519, or RSA with 2,048 \
             to 4,096 bits"
        })?;
        let Some(public_key) = signer.public_key() else { return Ok(()) };

        let index = chain.iter().position(|certificate| certificate.public_key == *public_key);
        let index = index
            .ok_or_else(|| format!("this is not the key of a certificate in {}", self.paths[1].display()))?;
        chain[..=index].rotate_right(1);
        Ok(())
    }

    /// Checks the name of this member's certificate, and that a server would accept it.
    fn verify_usage(
        &self,
        chain: &[Certificate],
        verifier: &dyn ClientCertVerifier,
    ) -> Result<(), rustls::Error> {
        verify_server_name(&ParsedCertificate::try_from(&chain[0].der)?, &self.name)?;
        verifier.verify_client_cert(&chain[0].der, &ders(&chain[1..]), UnixTime::now()).map(drop)
    }

    /// Removes the issuers in the order of their expiry, until the chain breaks. A file can contain further ones,
    /// such as a CA that is being replaced, whose expiry does no harm.
    fn first_to_expire(
        &self,
        chain: &[Certificate],
        authorities: &[Certificate],
        provider: &CryptoProvider,
    ) -> (Certificate, PathBuf) {
        let [ca_path, certificate_path, _] = &self.paths;
        let intermediates = chain[1..].iter().map(|issuer| (issuer, certificate_path));
        let mut issuers: Vec<_> =
            intermediates.chain(authorities.iter().map(|issuer| (issuer, ca_path))).collect();
        issuers.retain(|(issuer, _)| issuer.validity.end < chain[0].validity.end);
        issuers.sort_by_key(|(issuer, _)| issuer.validity.end);

        let (mut chain_left, mut authorities_left) = (chain.to_vec(), authorities.to_vec());
        for (issuer, path) in issuers {
            chain_left.retain(|other| other.der != issuer.der);
            authorities_left.retain(|other| other.der != issuer.der);

            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(ders(&authorities_left));
            if verify_issuer(&chain_left, &roots, provider).is_err() {
                return (issuer.clone(), path.clone());
            }
        }
        (chain[0].clone(), certificate_path.clone())
    }

    /// Describes an error in this member's chain. The texts of rustls speak of a peer.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other errors describe themselves")]
    fn explain(&self, error: &rustls::Error, chain: &[Certificate]) -> String {
        let rustls::Error::InvalidCertificate(reason) = error else { return error.to_string() };

        // Some errors have no public variant.
        let text = reason.to_string();
        match reason {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => format!(
                "no CA in {} has signed this certificate; if an intermediate CA has, append it to this file",
                self.paths[0].display()
            ),
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                let Certificate { subject, end_date, .. } =
                    chain.iter().min_by_key(|certificate| certificate.validity.end).unwrap_or(&chain[0]);
                format!("the certificate {subject} has expired on {end_date}; renew it")
            }
            CertificateError::NotValidForNameContext { .. } => format!(
                "{text}; it needs that DNS name in its subjectAltName. The TLS server name selects the name, and its \
                 default is the cluster's name"
            ),
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                let algorithms: Vec<&str> =
                    chain.iter().map(|each| each.signature_algorithm.as_str()).collect();
                format!(
                    "unsupported signature ({}); sign with SHA-256, by ECDSA or RSA",
                    algorithms.join(", ")
                )
            }
            _ if text.contains("CriticalExtension") => {
                "the chain has an unsupported critical extension, such as certificate policies".to_owned()
            }
            _ if text.contains("CaUsedAsEndEntity") => {
                "this is a CA's certificate; swap the files, or issue one with CA:FALSE".to_owned()
            }
            _ if text.contains("UnsupportedCertVersion") => {
                "the certificate has no extensions (version 1); issue one with a subjectAltName".to_owned()
            }
            _ if text.contains("NameConstraint") => {
                "a name constraint of its CA is violated, or restricts URIs or subjects, which is unsupported"
                    .to_owned()
            }
            _ => text,
        }
    }
}
