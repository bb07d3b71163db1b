//! The transport over TLS: which certificates start a member and admit a peer, and their reload.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bruit::diagnostics::WarningId;
use bruit::transport::Transport;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, date_time_ymd};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::certificates::{Authority, TlsFiles};
use crate::support::{DriverKind, Node, TIMEOUT, cluster_name, until};
use crate::tcp::{assert_closed, metric, start_error, warning, warning_text, with};
use crate::transport::{has, join_all, put};

pub(crate) fn start(name: &str, transport: Transport) -> Node {
    DriverKind::Udp.start_with(name, with(transport))
}

fn rename(params: &mut CertificateParams) {
    params.subject_alt_names = CertificateParams::new(["other".to_owned()]).expect("valid").subject_alt_names;
}

fn omit_client_usage(params: &mut CertificateParams) {
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
}

pub(crate) fn expire(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2001, 1, 1);
}

/// Returns a change that ends a certificate's long life soon.
pub(crate) fn expire_in(time: Duration) -> impl Fn(&mut CertificateParams) {
    move |params| {
        params.not_before = date_time_ymd(1971, 1, 1);
        params.not_after = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().expect("a clock") + time;
    }
}

pub(crate) fn answers(node: &Node, authority: &Authority, files: Option<&TlsFiles>) -> bool {
    connect(node, authority, files).is_some()
}

/// Returns a connection if the node answers the poll of a client that trusts its CA, and shows this certificate.
fn connect(node: &Node, authority: &Authority, files: Option<&TlsFiles>) -> Option<TcpStream> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes()).expect("PEM")).expect("a CA");
    let builder =
        rustls::ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let builder =
        builder.with_safe_default_protocol_versions().expect("TLS 1.3").with_root_certificates(roots);

    let config = match files {
        Some(files) => {
            let certificate = CertificateDer::from_pem_file(files.path("tls.crt")).expect("PEM");
            let key = PrivateKeyDer::from_pem_file(files.path("tls.key")).expect("PEM");
            builder.with_client_auth_cert(vec![certificate], key).expect("a matching key")
        }
        None => builder.with_no_client_auth(),
    };

    let session = rustls::ClientConnection::new(Arc::new(config), cluster_name().try_into().expect("a name"));
    let socket = TcpStream::connect(node.local_addr()).expect("connected");
    socket.set_read_timeout(Some(TIMEOUT)).expect("set");

    let mut stream = rustls::StreamOwned::new(session.expect("a session"), socket);
    let greeting_and_poll = b"\0\x25bruit-tcp/1 127.0.0.1:1 127.0.0.1:2 3\0\0";
    stream.write_all(greeting_and_poll).and_then(|()| stream.read_exact(&mut [0])).ok()?;
    Some(stream.sock)
}

#[test]
fn a_wrong_file_stops_the_start_with_its_name_and_the_reason() {
    let authority = Authority::new();
    let other = Authority::new().issue(|_| {});
    let replaced = |name, text: &str| {
        let files = authority.issue(|_| {});
        files.write(name, text);
        files
    };

    for (files, name, reason) in [
        (authority.issue(rename), "tls.crt", "not valid for name"),
        (authority.issue(omit_client_usage), "tls.crt", "client authentication"),
        (authority.issue(expire), "tls.crt", "expired"),
        (replaced("ca.crt", &other.read("ca.crt")), "tls.crt", "no CA in"),
        (replaced("ca.crt", ""), "ca.crt", "no certificate"),
        (replaced("tls.key", &other.read("tls.key")), "tls.key", "not the key"),
        (replaced("tls.key", "text"), "tls.key", "no unencrypted private key"),
    ] {
        let error = start_error(with(files.transport()));
        assert!(
            error.starts_with(&files.path(name).display().to_string()) && error.contains(reason),
            "{error}"
        );
    }
}

#[test]
fn only_a_client_with_a_valid_certificate_gets_an_answer() {
    let authority = Authority::new();
    let files = authority.issue(|_| {});
    let node = start("a", files.transport());

    assert!(answers(&node, &authority, Some(&files)));
    assert!(!answers(&node, &authority, None));
    until("the monitor is counted", || metric(&node, "tcp_refusals") == 1);
    assert_eq!(warning_text(&node, WarningId::HandshakeFailed), None);

    for invalid in [rename, omit_client_usage, expire].map(|change| authority.issue(change)) {
        assert!(!answers(&node, &authority, Some(&invalid)));
    }
    assert!(!answers(&node, &authority, Some(&Authority::new().issue(|_| {}))));
}

#[test]
fn both_ends_report_another_transport_authority_or_name() {
    let authority = Authority::new();
    let [valid, renamed, foreign] =
        [authority.issue(|_| {}), authority.issue(rename), Authority::new().issue(|_| {})];

    let pairs = [
        (valid.transport(), Transport::tcp(), "does not accept tcp"),
        (Transport::tcp(), valid.transport(), "does not accept tls"),
        (valid.transport(), foreign.transport(), "from another CA"),
        (valid.transport(), renamed.transport().server_name("other"), "not valid for name"),
    ];
    let pairs = pairs.map(|(seed, joiner, reason)| {
        let (seed, joiner) = (start("a", seed), start("b", joiner));
        seed.start().expect("starts");
        joiner.join([seed.local_addr()]).expect("joins");
        (seed, joiner, reason)
    });

    for (seed, joiner, reason) in pairs {
        let text = warning(&joiner, WarningId::HandshakeFailed);
        assert!(text.contains(&seed.local_addr().to_string()) && text.contains(reason), "{text}");
        assert!(
            warning(&seed, WarningId::HandshakeFailed).starts_with("refused a connection from 127.0.0.1")
        );
        assert_eq!(seed.status().members, 1);
    }
}

#[test]
fn changed_files_are_adopted_only_when_they_are_valid_together() {
    let (old, new) = (Authority::new(), Authority::new());
    let (files, peer_files) = (old.issue(|_| {}), old.issue(|_| {}));
    let node = start("a", files.transport());

    // The new certificate is valid, and in the last fifth of its life.
    let renewed = new.issue(expire_in(TIMEOUT * 10));
    files.write("tls.crt", &renewed.read("tls.crt"));
    node.start().expect("starts");
    assert!(warning(&node, WarningId::TlsFilesUnusable).contains("tls.crt"));

    let nodes = [node, DriverKind::TokioOne.start_with("b", with(peer_files.transport()))];
    join_all(&nodes);
    put(&nodes[1], "colour", "red");
    until("the previous files still work", || has(&nodes[0], "colour", "red"));

    let expiry = metric(&nodes[0], "tls_certificate_expiry_seconds");
    files.write("tls.key", &renewed.read("tls.key"));
    files.write("ca.crt", &new.pem());
    assert!(warning(&nodes[0], WarningId::CertificateExpiring).contains("expires in"));
    assert!(metric(&nodes[0], "tls_certificate_expiry_seconds") < expiry);
    assert!(answers(&nodes[0], &new, Some(&renewed)) && !answers(&nodes[0], &new, Some(&peer_files)));
}

#[test]
fn a_migrating_member_warns_that_it_needs_no_certificate() {
    let files = Authority::new().issue(|_| {});
    let node = start("a", files.transport().also_accept(Transport::udp()));
    node.start().expect("starts");
    assert!(warning(&node, WarningId::TransportMigration).contains("without a certificate can join"));
}

#[test]
fn a_connection_ends_with_its_certificate_or_its_ca() {
    let (old, new) = (Authority::new(), Authority::new());
    let (files, renewed) = (old.issue(|_| {}), new.issue(|_| {}));
    let node = start("a", files.transport());

    let lasting = connect(&node, &old, Some(&files)).expect("accepted");
    let expiring = old.issue(expire_in(Duration::from_secs(4)));
    assert_closed(connect(&node, &old, Some(&expiring)).expect("accepted"));
    assert!(lasting.set_nonblocking(true).and_then(|()| lasting.peek(&mut [0])).is_err(), "still open");

    for name in ["ca.crt", "tls.crt", "tls.key"] {
        files.write(name, &renewed.read(name));
    }
    lasting.set_nonblocking(false).expect("set");
    assert_closed(lasting);
}

#[test]
fn a_ca_that_expires_while_a_member_runs_loses_its_trust_even_if_no_reload_succeeds() {
    let lasting = Authority::new();
    let expiring = Authority::with("expiring", None, expire_in(Duration::from_secs(5)));
    let (with_both, with_one) = (lasting.issue(|_| {}), expiring.issue(|_| {}));
    with_both.write("ca.crt", &(lasting.pem() + &expiring.pem()));

    let nodes = [(&with_both, &lasting), (&with_one, &expiring)].map(|(files, authority)| {
        let node = start("a", files.transport());
        let connection = connect(&node, authority, Some(&with_one)).expect("accepted");
        (node, authority, connection)
    });
    with_both.write("ca.crt", "");

    let [node, _] = nodes.map(|(node, authority, connection)| {
        assert_closed(connection);
        assert!(!answers(&node, authority, Some(&with_one)));
        node
    });
    assert!(answers(&node, &lasting, Some(&with_both)));
}

#[test]
fn two_tls_transports_are_refused() {
    let [first, second] = [(); 2].map(|()| Authority::new().issue(|_| {}));
    assert!(
        start_error(with(first.transport().also_accept(second.transport()))).contains("one set of TLS files")
    );
}
