//! The transport of a run. A file in the run's directory names it, so that the workers can find it too.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use bruit::transport::Transport;

const NAME_FILE: &str = "transport";
/// The certificate signs itself, so it is the CA too.
const TLS_FILES: [(&str, &str); 3] =
    [("--tls-ca-file", "tls.crt"), ("--tls-cert-file", "tls.crt"), ("--tls-key-file", "tls.key")];

/// Records the transport, and creates a certificate for TLS.
pub(super) fn prepare(name: &str, dir: &Path) -> io::Result<()> {
    fs::write(dir.join(NAME_FILE), name)?;
    if name != "tls" {
        return Ok(());
    }

    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=chaos \
        -addext subjectAltName=DNS:chaos -addext basicConstraints=CA:FALSE -keyout tls.key -out tls.crt";
    let output = Command::new("openssl").args(arguments.split_whitespace()).current_dir(dir).output()?;
    let error = || io::Error::other(format!("openssl: {}", String::from_utf8_lossy(&output.stderr)));
    if output.status.success() { Ok(()) } else { Err(error()) }
}

fn name(dir: &Path) -> String {
    fs::read_to_string(dir.join(NAME_FILE)).expect("the run has recorded its transport")
}

/// Adds no option for UDP, which is the default.
pub(super) fn configure_agent(agent: &mut Command, dir: &Path) {
    let name = name(dir);
    if name != "udp" {
        agent.args(["--transport", &name]);
    }
    for (option, file) in TLS_FILES.into_iter().filter(|_| name == "tls") {
        agent.arg(option).arg(dir.join(file));
    }
}

pub(super) fn of_worker(dir: &Path) -> Transport {
    let [ca, certificate, key] = TLS_FILES.map(|(_, file)| dir.join(file));
    match name(dir).as_str() {
        "tls" => Transport::tls(ca, certificate, key),
        "tcp" => Transport::tcp(),
        _ => Transport::udp(),
    }
}
