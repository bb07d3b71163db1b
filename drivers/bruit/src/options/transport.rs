//! The choice between UDP, TCP and TLS.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

use super::choices::Naming;
use crate::error::StartError;

/// How the datagrams of a member travel: over UDP, which is the default, over TCP, or over mutual TLS.
///
/// TCP needs the feature `tcp`, and TLS the feature `tls`, `tls-ring` or `tls-no-provider`. Without it, the member does
/// not start. It never falls back to another transport. See the guide "TCP and TLS" for the limits, and for a
/// migration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias = "TCP", alias = "TLS")]
#[non_exhaustive]
#[must_use]
pub struct Transport {
    pub(crate) sent: Protocol,
    pub(crate) also_accepted: Option<Protocol>,
    /// The files of the CA, the certificate and the key.
    pub(crate) tls_files: Option<[PathBuf; 3]>,
    pub(crate) server_name: Option<String>,
}

impl Transport {
    /// Returns the default transport.
    pub fn udp() -> Self {
        Self::default()
    }

    /// Returns TCP without encryption. A keyring encrypts it like UDP.
    pub fn tcp() -> Self {
        Self { sent: Protocol::Tcp, ..Self::default() }
    }

    /// Returns mutual TLS 1.3 with these PEM files, which are reloaded when they change.
    ///
    /// The certificate needs the [server name](Self::server_name), and the usages `serverAuth` and
    /// `clientAuth`.
    pub fn tls(ca: impl Into<PathBuf>, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        let tls_files = Some([ca.into(), certificate.into(), key.into()]);
        Self { sent: Protocol::Tls, tls_files, ..Self::default() }
    }

    /// Sets the DNS name that the certificate of every member must have. The default is the name of the
    /// cluster.
    pub fn server_name(self, name: impl Into<String>) -> Self {
        Self { server_name: Some(name.into()), ..self }
    }

    /// Also accepts `other`, while the cluster changes its transport. **A member without a certificate can
    /// then join.**
    ///
    /// A member with two different TLS transports does not start. To accept a second CA, append it to the CA file.
    pub fn also_accept(self, other: Self) -> Self {
        Self {
            sent: self.sent,
            also_accepted: Some(other.sent)
                .filter(|sent| *sent != self.sent || *sent == Protocol::Tls && other != self),
            tls_files: self.tls_files.or(other.tls_files),
            server_name: self.server_name.or(other.server_name),
        }
    }

    /// Returns whether the member has a certificate.
    #[doc(hidden)]
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.accepts(Protocol::Tls)
    }

    /// Returns whether every peer needs a certificate.
    #[must_use]
    pub fn is_tls_only(&self) -> bool {
        !self.accepts(Protocol::Udp) && !self.accepts(Protocol::Tcp)
    }

    /// Checks that a member without keys is out of the reach of other hosts, unless they need a certificate.
    /// `addrs` are its bound address, its advertised address and its multicast group.
    ///
    /// # Errors
    /// One of the addresses is not a loopback address.
    #[doc(hidden)]
    pub fn check_without_keys(&self, addrs: [Option<SocketAddr>; 3]) -> Result<(), StartError> {
        let exposed = addrs.into_iter().flatten().find(|addr| !addr.ip().to_canonical().is_loopback());
        exposed.filter(|_| !self.is_tls_only()).map_or(Ok(()), |addr| Err(StartError::Unprotected { addr }))
    }

    pub(crate) fn accepts(&self, protocol: Protocol) -> bool {
        self.sent == protocol || self.also_accepted == Some(protocol)
    }

    /// Returns whether the member listens on a TCP port.
    #[doc(hidden)]
    #[must_use]
    pub fn has_connections(&self) -> bool {
        self.accepts(Protocol::Tcp) || self.accepts(Protocol::Tls)
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.sent)?;
        self.also_accepted.map_or(Ok(()), |other| write!(f, ", also accepts {other}"))
    }
}

/// The value of `--transport` and `--also-accept`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants are named after the protocols")]
pub enum Protocol {
    #[default]
    Udp,
    Tcp,
    Tls,
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Udp => "udp",
            Self::Tcp => "tcp",
            Self::Tls => "tls",
        })
    }
}

impl FromStr for Protocol {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_named = |protocol: &Self| text.trim().eq_ignore_ascii_case(&protocol.to_string());
        [Self::Udp, Self::Tcp, Self::Tls].into_iter().find(is_named).ok_or("must be one of udp, tcp, tls")
    }
}

/// Combines the options `transport`, `also-accept`, `tls-ca-file`, `tls-cert-file`, `tls-key-file` and
/// `tls-server-name`.
///
/// # Errors
/// TLS lacks a file, or has options although it is not used. The message starts with an option's name.
pub fn transport(
    (sent, also_accepted): (Protocol, Option<Protocol>),
    files: [Option<PathBuf>; 3],
    server_name: Option<String>,
    naming: Naming,
) -> Result<Transport, String> {
    let [transport, also_accept] = ["transport", "also-accept"].map(|option| naming.of(option));
    if also_accepted == Some(sent) {
        return Err(format!("{also_accept} must differ from {transport}, which is {sent}"));
    }

    let names =
        ["tls-ca-file", "tls-cert-file", "tls-key-file", "tls-server-name"].map(|name| naming.of(name));
    let is_given = || files.iter().map(Option::is_some);
    let chosen = Transport { sent, also_accepted, tls_files: None, server_name };

    // A forgotten `tls` would leave the traffic unprotected.
    if !chosen.accepts(Protocol::Tls) {
        return match is_given().chain([chosen.server_name.is_some()]).position(|is_given| is_given) {
            Some(index) => {
                Err(format!("{} has no effect unless {transport} or {also_accept} is tls", names[index]))
            }
            None => Ok(chosen),
        };
    }

    if let Some(index) = is_given().position(|is_given| !is_given) {
        return Err(format!("{} is missing: TLS needs a CA, a certificate and its key", names[index]));
    }
    Ok(Transport { tls_files: Some(files.map(Option::unwrap_or_default)), ..chosen })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn combine(sent: &str, also_accepted: Option<&str>, files: [&str; 3]) -> Result<Transport, String> {
        let parse = |text: &str| text.parse().expect("a protocol");
        let files = files.map(|path| (!path.is_empty()).then(|| path.into()));
        transport((parse(sent), also_accepted.map(parse)), files, None, Naming::Flags)
    }

    #[test]
    fn options_give_the_same_transport_as_the_constructors() {
        let migrating = Transport::udp().also_accept(Transport::tls("a", "b", "c"));
        assert_eq!(combine("udp", Some(" TLS"), ["a", "b", "c"]), Ok(migrating));
        assert_eq!(combine("tcp", None, [""; 3]), Ok(Transport::tcp()));
    }

    #[test]
    fn incomplete_or_unused_options_are_refused() {
        for (result, start) in [
            (combine("tls", None, ["a", "", "c"]), "--tls-cert-file is missing"),
            (combine("tcp", None, ["", "", "c"]), "--tls-key-file has no effect"),
            (combine("tcp", Some("tcp"), [""; 3]), "--also-accept must differ"),
        ] {
            assert!(result.as_ref().is_err_and(|error| error.starts_with(start)), "{result:?}");
        }
    }
}
