//! Mutual TLS 1.3 with rustls.
//!
//! A certificate proves membership, not identity: it needs the CA's signature and the name that all members
//! share.

mod certificate;
mod credentials;
mod pem;

use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use mio::net::TcpStream;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{AlertDescription, CertificateError};

use super::connection::MISMATCH;
use super::hub::lock;
use super::stream::{Certificates, Session, progress};
use crate::base::path::anchored;
use crate::base::text::span;
use crate::monitoring::health::{HealthWarning, WarningId};
use certificate::{Certificate, next_expiry};
use credentials::{Configs, Credentials, Files};

const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// A certificate causes a warning in the last fifth of its life, but not earlier than this before its end.
const EXPIRY_WARNING_SECONDS_MAX: u64 = 30 * 86_400;
/// No handshake lasts this long.
const HANDSHAKE_SECONDS_MAX: u64 = 60;
/// The log of a reload names this many CAs. A system's bundle has over a hundred.
const LOGGED_AUTHORITIES_MAX: usize = 5;

struct Watched {
    files: Files,
    current: Mutex<Arc<Credentials>>,
    reload_error: Mutex<Option<String>>,
}

/// Loads the files, and starts a thread that reloads them. A slow disk therefore delays no connection.
pub(super) fn watch(paths: &[PathBuf; 3], name: &str) -> io::Result<Arc<dyn Certificates>> {
    let name = ServerName::try_from(name.to_owned()).map_err(|_| {
        io::Error::other(format!(
            "{name:?} is not a DNS name; set the name in the certificates as the TLS server name"
        ))
    })?;

    // An error names its file, and would so print a key that was passed in place of its path.
    if paths
        .iter()
        .map(|path| path.to_string_lossy())
        .any(|path| path.contains("-----BEGIN") || path.contains('\n'))
    {
        return Err(io::Error::other("a TLS option contains PEM text; pass the path of a file instead"));
    }
    let files = Files { paths: paths.each_ref().map(|path| anchored(path)), name };

    let current = Mutex::new(Arc::new(files.load(files.read()?)?));
    let watched = Arc::new(Watched { files, current, reload_error: Mutex::default() });

    let weak = Arc::downgrade(&watched);
    thread::Builder::new().name("bruit-tls".to_owned()).spawn(move || keep_reloading(&weak))?;
    Ok(watched)
}

fn keep_reloading(watched: &Weak<Watched>) {
    loop {
        thread::sleep(RELOAD_INTERVAL);
        let Some(watched) = watched.upgrade() else { return };

        let error = watched.reload().err();
        *lock(&watched.reload_error) = error.map(|error| error.to_string());
    }
}

impl Watched {
    /// Returns the credentials, whose CAs are valid now. That needs no file, so a failed or hung reload cannot
    /// prolong the life of a CA.
    fn valid_credentials(&self) -> Arc<Credentials> {
        let mut current = lock(&self.current);
        let now = UnixTime::now().as_secs();
        if current.has_outdated_anchors(now) {
            *current = Arc::new(self.files.renew_anchors(&current, now));
        }
        Arc::clone(&current)
    }

    fn configs<'a>(&self, credentials: &'a Credentials) -> io::Result<&'a Configs> {
        credentials.configs.as_ref().ok_or_else(|| {
            io::Error::other(format!("no CA in {} is valid; replace it", self.files.paths[0].display()))
        })
    }

    fn session(&self, connection: rustls::Connection, credentials: &Arc<Credentials>) -> Box<dyn Session> {
        let peer = Peer::Unchecked(self.files.name.clone());
        Box::new(TlsSession { connection, credentials: Arc::downgrade(credentials), peer })
    }

    /// Adopts changed files once they are valid together.
    fn reload(&self) -> io::Result<()> {
        let contents = self.files.read()?;
        if contents != self.valid_credentials().contents {
            let credentials = self.files.load(contents)?;
            tracing::info!(target: "bruit::tls", event = "tls-reloaded", "reloaded the TLS files: {}", summary(&credentials));
            *lock(&self.current) = Arc::new(credentials);
        }
        Ok(())
    }

    /// Warns before this member's chain expires, and about an expired CA, whose members are cut off.
    fn expiry_warning(&self) -> Option<HealthWarning> {
        let (current, now) = (self.valid_credentials(), UnixTime::now().as_secs());
        let (first, path) = &current.first_to_expire;
        let left = first.validity.end.saturating_sub(now);
        let life = first.validity.end.saturating_sub(first.validity.start);

        let text = if left == 0 {
            format!("{} has expired; replace it", describe(first, path))
        } else if left <= (life / 5).min(EXPIRY_WARNING_SECONDS_MAX) {
            format!("{} expires in {}; replace it", describe(first, path), span(Duration::from_secs(left)))
        } else {
            let expired = current.authorities.iter().find(|authority| authority.validity.end < now)?;
            format!(
                "{} has expired, and is no longer trusted; remove it",
                describe(expired, &self.files.paths[0])
            )
        };
        Some(HealthWarning::new(WarningId::CertificateExpiring, text))
    }
}

fn describe(certificate: &Certificate, path: &Path) -> String {
    format!("the certificate {} in {}", certificate.subject, path.display())
}

/// Lets an operator verify each step of a rotation.
fn summary(Credentials { authorities, first_to_expire: (first, path), .. }: &Credentials) -> String {
    let now = UnixTime::now().as_secs();
    let authorities: Vec<_> = authorities.iter().filter(|ca| ca.is_valid_at(now)).collect();

    let latest = authorities.iter().skip(authorities.len().saturating_sub(LOGGED_AUTHORITIES_MAX));
    let names: Vec<String> = latest.map(|ca| format!("{} until {}", ca.subject, ca.end_date)).collect();
    let omitted = if names.len() < authorities.len() { "..., " } else { "" };
    format!(
        "trusted CAs: {} ({omitted}{}); the chain expires on {} with {}",
        authorities.len(),
        names.join(", "),
        first.end_date,
        describe(first, path)
    )
}

impl Certificates for Watched {
    fn client(&self) -> io::Result<Box<dyn Session>> {
        let credentials = self.valid_credentials();
        let connection = rustls::ClientConnection::new(
            Arc::clone(&self.configs(&credentials)?.client),
            self.files.name.clone(),
        );
        Ok(self.session(connection.map_err(io::Error::other)?.into(), &credentials))
    }

    fn server(&self) -> io::Result<Box<dyn Session>> {
        let credentials = self.valid_credentials();
        let connection = rustls::ServerConnection::new(Arc::clone(&self.configs(&credentials)?.server));
        Ok(self.session(connection.map_err(io::Error::other)?.into(), &credentials))
    }

    fn warnings(&self) -> Vec<HealthWarning> {
        let unusable = lock(&self.reload_error).as_ref().map(|error| {
            let text = format!("cannot reload the TLS files, so the previous ones stay in use: {error}");
            HealthWarning::new(WarningId::TlsFilesUnusable, text)
        });
        unusable.into_iter().chain(self.expiry_warning()).collect()
    }

    fn expiry(&self) -> u64 {
        self.valid_credentials().first_to_expire.0.validity.end
    }
}

/// The certificates of the other end of a connection.
enum Peer {
    /// The first one must have this name. rustls checks only that of a server.
    Unchecked(ServerName<'static>),
    /// The other end closes the connection when this member's chain expires, so only this time matters here.
    ValidUntil(u64),
}

struct TlsSession {
    connection: rustls::Connection,
    /// The files of the handshake, which a reload drops.
    credentials: Weak<Credentials>,
    peer: Peer,
}

impl TlsSession {
    fn check_peer(&mut self) -> Result<(), rustls::Error> {
        let Peer::Unchecked(name) = &self.peer else { return Ok(()) };
        let chain = self.connection.peer_certificates().unwrap_or_default();
        let certificate = chain.first().ok_or(rustls::Error::NoCertificatesPresented)?;
        rustls::client::verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;

        // A certificate that has expired since its verification must count.
        let verified_at = UnixTime::now().as_secs().saturating_sub(HANDSHAKE_SECONDS_MAX);
        self.peer = Peer::ValidUntil(next_expiry(chain, verified_at));
        Ok(())
    }
}

/// Hides the vectored write of a socket, which can raise SIGPIPE. The plain write cannot.
struct PlainWrites<'a>(&'a mut TcpStream);

impl io::Write for PlainWrites<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// A CA with the same subject and another key shows as a wrong signature, so that gets an explanation.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other errors describe themselves")]
fn refuse(error: rustls::Error) -> io::Error {
    match error {
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => io::Error::new(MISMATCH, "its certificate is from another CA, or from an expired one"),
        rustls::Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
            io::Error::new(MISMATCH, "it does not trust the CA of this member's certificate")
        }
        // Every member has a certificate and TLS 1.3, so this is a monitor or a scanner.
        error @ (rustls::Error::NoCertificatesPresented | rustls::Error::PeerIncompatible(_)) => {
            io::Error::other(error)
        }
        error => io::Error::new(MISMATCH, error),
    }
}

impl Session for TlsSession {
    fn is_ready(&self) -> bool {
        !self.connection.is_handshaking() && !self.connection.wants_write()
    }

    fn is_outdated(&self) -> bool {
        let now = UnixTime::now().as_secs();
        let has_expired = matches!(self.peer, Peer::ValidUntil(end) if end < now);
        has_expired
            || self.credentials.upgrade().is_none_or(|credentials| credentials.has_outdated_anchors(now))
    }

    fn write_records(&mut self, socket: &mut TcpStream) -> io::Result<()> {
        let mut socket = PlainWrites(socket);
        while self.connection.wants_write() && progress(self.connection.write_tls(&mut socket))?.is_some() {}
        Ok(())
    }

    fn encrypt(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.connection.writer().write(bytes)
    }

    fn decrypt(&mut self, mut records: &[u8]) -> io::Result<Vec<u8>> {
        let mut plaintext = Vec::new();

        while !records.is_empty() && self.connection.read_tls(&mut records)? > 0 {
            let state = self.connection.process_new_packets().map_err(refuse)?;
            if self.connection.is_handshaking() {
                continue;
            }
            self.check_peer().map_err(refuse)?;

            let start = plaintext.len();
            plaintext.resize(start + state.plaintext_bytes_to_read(), 0);
            self.connection.reader().read_exact(&mut plaintext[start..])?;
        }
        Ok(plaintext)
    }
}
