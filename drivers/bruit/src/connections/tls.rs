//! Mutual TLS 1.3 with rustls.
//!
//! A certificate proves membership, not identity: it needs the CA's signature and the name that all members
//! share.

mod credentials;

use std::io::{self, Read as _, Write as _};
use std::path::PathBuf;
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
use credentials::{Credentials, Files};

const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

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
    fn current(&self) -> Arc<Credentials> {
        Arc::clone(&lock(&self.current))
    }

    /// Adopts changed files once they are valid together.
    fn reload(&self) -> io::Result<()> {
        let contents = self.files.read()?;
        if contents != self.current().contents {
            let credentials = self.files.load(contents)?;
            *lock(&self.current) = Arc::new(credentials);
        }
        Ok(())
    }

    /// Warns in the last fifth of the certificate's life.
    fn expiry_warning(&self) -> Option<HealthWarning> {
        let validity = self.current().validity.clone();
        let left = validity.end.saturating_sub(UnixTime::now().as_secs());
        if left > validity.end.saturating_sub(validity.start) / 5 {
            return None;
        }

        let when = match left {
            0 => "has expired".to_owned(),
            _ => format!("expires in {}", span(Duration::from_secs(left))),
        };
        let text =
            format!("the certificate in {} {when}; replace it and its key", self.files.paths[1].display());
        Some(HealthWarning::new(WarningId::CertificateExpiring, text))
    }
}

impl Certificates for Watched {
    fn client(&self) -> io::Result<Box<dyn Session>> {
        let connection =
            rustls::ClientConnection::new(Arc::clone(&self.current().client), self.files.name.clone());
        Ok(Box::new(TlsSession {
            connection: connection.map_err(io::Error::other)?.into(),
            unchecked_name: None,
        }))
    }

    fn server(&self) -> io::Result<Box<dyn Session>> {
        let connection = rustls::ServerConnection::new(Arc::clone(&self.current().server));
        let unchecked_name = Some(self.files.name.clone());
        Ok(Box::new(TlsSession { connection: connection.map_err(io::Error::other)?.into(), unchecked_name }))
    }

    fn warnings(&self) -> Vec<HealthWarning> {
        let unusable = lock(&self.reload_error).as_ref().map(|error| {
            let text = format!("cannot reload the TLS files, so the previous ones stay in use: {error}");
            HealthWarning::new(WarningId::TlsFilesUnusable, text)
        });
        unusable.into_iter().chain(self.expiry_warning()).collect()
    }

    fn expiry(&self) -> u64 {
        self.current().validity.end
    }
}

struct TlsSession {
    connection: rustls::Connection,
    /// The name that the client's certificate must have, until it is checked. rustls checks only that of a
    /// server.
    unchecked_name: Option<ServerName<'static>>,
}

impl TlsSession {
    fn check_client_name(&mut self) -> Result<(), rustls::Error> {
        let Some(name) = &self.unchecked_name else { return Ok(()) };
        let chain = self.connection.peer_certificates().unwrap_or_default();
        let certificate = chain.first().ok_or(rustls::Error::NoCertificatesPresented)?;

        rustls::client::verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
        self.unchecked_name = None;
        Ok(())
    }
}

/// A CA with the same subject and another key shows as a wrong signature, so that gets an explanation.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other errors describe themselves")]
fn refuse(error: rustls::Error) -> io::Error {
    match error {
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => io::Error::new(MISMATCH, "its certificate is from another CA"),
        rustls::Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
            io::Error::new(MISMATCH, "it does not trust the CA of this member's certificate")
        }
        error => io::Error::new(MISMATCH, error),
    }
}

impl Session for TlsSession {
    fn is_ready(&self) -> bool {
        !self.connection.is_handshaking() && !self.connection.wants_write()
    }

    fn write_records(&mut self, socket: &mut TcpStream) -> io::Result<()> {
        while self.connection.wants_write() && progress(self.connection.write_tls(socket))?.is_some() {}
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
            self.check_client_name().map_err(refuse)?;

            let start = plaintext.len();
            plaintext.resize(start + state.plaintext_bytes_to_read(), 0);
            self.connection.reader().read_exact(&mut plaintext[start..])?;
        }
        Ok(plaintext)
    }
}
