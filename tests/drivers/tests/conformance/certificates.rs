//! Creates certificates when a test runs, and selects the transport of a scenario.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;

use bruit::transport::Transport;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use tempfile::TempDir;

use crate::support::cluster_name;

thread_local! {
    static TRANSPORT: RefCell<Transport> = RefCell::default();
}

/// Runs a scenario whose nodes use the transport with this name.
pub(crate) fn over(name: &str, scenario: impl FnOnce()) {
    let files = (name == "tls").then(|| Authority::new().issue(|_| {}));
    let plain = if name == "tcp" { Transport::tcp() } else { Transport::udp() };

    TRANSPORT.set(files.as_ref().map_or(plain, TlsFiles::transport));
    scenario();
    TRANSPORT.set(Transport::udp());
}

pub(crate) fn transport_of_scenario() -> Transport {
    TRANSPORT.with_borrow(Transport::clone)
}

pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn new() -> Self {
        Self::with("authority", None, |_| {})
    }

    /// Creates a root, or an intermediate CA if there is an `issuer`.
    pub(crate) fn with(
        name: &str,
        issuer: Option<&Self>,
        change: impl FnOnce(&mut CertificateParams),
    ) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        change(&mut params);

        let key = KeyPair::generate().expect("a key");
        let signed = match issuer {
            Some(issuer) => CertifiedIssuer::signed_by(params, key, &issuer.0),
            None => CertifiedIssuer::self_signed(params, key),
        };
        Self(signed.expect("a CA"))
    }

    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Issues a member's certificate, which is valid unless `change` spoils it.
    pub(crate) fn issue(&self, change: impl FnOnce(&mut CertificateParams)) -> TlsFiles {
        let mut params = CertificateParams::new([cluster_name()]).expect("a valid name");
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        change(&mut params);

        let key = KeyPair::generate().expect("a key");
        let files = TlsFiles(tempfile::tempdir().expect("a directory"));
        files.write("ca.crt", &self.pem());
        files.write("tls.crt", &params.signed_by(&key, &self.0).expect("a certificate").pem());
        files.write("tls.key", &key.serialize_pem());
        files
    }
}

pub(crate) struct TlsFiles(TempDir);

impl TlsFiles {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect("the file exists")
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("the file can be written");
    }

    pub(crate) fn transport(&self) -> Transport {
        Transport::tls(self.path("ca.crt"), self.path("tls.crt"), self.path("tls.key"))
    }
}
