//! The key of bruit's members, and the certificate of its peers. The benchmark `regions` uses them too.

use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;

use tonic::transport::{Certificate, Channel, ClientTlsConfig};

use crate::Result;

/// A key that protects nothing, in the format of a key file.
pub(crate) const KEY: &str = "YmVuY2htYXJrcyBvZiBicnVpdCwgbm90IHNlY3JldCE=";

/// Writes `tls.crt` and `tls.key` to the current directory.
pub(crate) fn create_certificate(addresses: &[Ipv4Addr]) -> Result<()> {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../certificate"));
    let status = script.args(addresses.iter().map(Ipv4Addr::to_string)).status()?;
    if status.success() { Ok(()) } else { Err("cannot create a certificate; is openssl on the PATH?".into()) }
}

/// Connects to a gRPC server that has the certificate in the current directory.
pub(crate) async fn connect(url: String) -> Result<Channel> {
    let certificate = Certificate::from_pem(fs::read("tls.crt")?);
    let tls = ClientTlsConfig::new().ca_certificate(certificate);
    Ok(Channel::from_shared(url)?.tls_config(tls)?.connect().await?)
}
