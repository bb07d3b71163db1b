//! The TLS files as issuers and editors write them, their expiry, and the errors that they cause.

use std::error::Error as _;
use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use bruit::diagnostics::WarningId;
use bruit::internal::check_certificates;
use bruit::transport::Transport;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;

use crate::certificates::{Authority, TlsFiles};
use crate::support::cluster_name;
use crate::tcp::{metric, warning};
use crate::tls::{answers, expire, expire_in, start};

const NAMES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];
const HOUR: Duration = Duration::from_secs(3_600);

fn check(files: &TlsFiles) -> Result<(), String> {
    check_certificates(&files.transport(), &cluster_name())
        .map_err(|error| error.source().expect("a cause").to_string())
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Returns files with an intermediate CA, whose chain starts with the leaf.
fn with_intermediate(root: &Authority, intermediate: &Authority) -> TlsFiles {
    let files = intermediate.issue(|_| {});
    files.write("ca.crt", &root.pem());
    files.write("tls.crt", &(files.read("tls.crt") + &intermediate.pem()));
    files
}

#[test]
fn every_section_of_an_ordinary_file_counts() {
    let forms: [fn(&str) -> Vec<u8>; 7] = [
        |text| text.replace("-----\n-----", "----------").trim_end().into(),
        |text| format!("\u{feff}{text}").into(),
        |text| text.replace('\n', "\r\n").into(),
        |text| text.replace('\n', "\n    ").into(),
        |text| text.replace('\n', " ").into(),
        |text| {
            text.replace(" CERTIFICATE", " TRUSTED CERTIFICATE")
                .replace("-----BEGIN", "subject=x\n-----BEGIN")
                .into()
        },
        utf16,
    ];

    let (root, second) = (Authority::new(), Authority::with("second", None, |_| {}));
    let intermediate = Authority::with("intermediate", Some(&root), |_| {});
    for form in forms {
        let files = with_intermediate(&root, &intermediate);
        files.write("ca.crt", &(root.pem() + &second.pem()));
        for name in NAMES {
            fs::write(files.path(name), form(&files.read(name))).expect("written");
        }
        assert!(answers(&start("a", files.transport()), &root, Some(&second.issue(|_| {}))));
    }
}

#[test]
fn one_file_may_have_the_key_and_a_chain_with_the_leaf_last() {
    let root = Authority::new();
    let intermediate = Authority::with("intermediate", Some(&root), |_| {});
    let files = intermediate.issue(|_| {});

    let all = [root.pem(), intermediate.pem(), files.read("tls.crt"), files.read("tls.key")].concat();
    files.write("ca.crt", &root.pem());
    files.write("tls.crt", &all);
    files.write("tls.key", &all);
    assert_eq!(check(&files), Ok(()));
}

#[test]
fn a_name_between_the_sections_is_no_marker() {
    let files = Authority::new().issue(|_| {});
    let certificate = files.read("tls.crt");

    for name in ["SHOP-BACK-END-CA", "CORP-ENDPOINT-CA", "RE-BEGIN", "FRONT-END CERTIFICATE", "A--END-CA"] {
        files.write("tls.crt", &format!("issuer=CN={name}\n{certificate}        Subject: CN = {name}\n"));
        assert_eq!(check(&files), Ok(()), "{name}");
    }
}

#[test]
fn a_section_that_cannot_be_used_is_refused_with_its_cause() {
    let authority = Authority::new();
    let valid = authority.pem();
    let line = valid.lines().count() + 1;

    for (appended, cause) in [
        (valid[..200].to_owned(), format!("line {line} has no intact END")),
        (valid.replace("-----BEGIN", "----BEGIN"), "no intact BEGIN".to_owned()),
        (valid.replace("-----", "\u{2014}\u{2013}"), "no intact BEGIN".to_owned()),
        (valid.replace("-----BEGIN", "BEGIN").replace('\n', ""), "no intact BEGIN".to_owned()),
        ("-----BEGIN".to_owned(), "no intact BEGIN".to_owned()),
        (format!("#{valid}"), format!("line {line} is commented out")),
        (valid.replace('\n', "\\n"), format!("line {line} is not valid base64")),
        (valid.replace("CERTIFICATE", "X509 CRL"), "revocation list".to_owned()),
        (valid.replace("CERTIFICATE", "PKCS7"), "neither a certificate nor".to_owned()),
        (valid.replacen("\nMII", "\nAAA", 1), "certificate 2 is damaged".to_owned()),
    ] {
        let files = authority.issue(|_| {});
        files.write("ca.crt", &format!("{valid}{appended}"));
        let error = check(&files).expect_err("refused");
        assert!(error.contains(&cause), "{error}");
    }
}

/// Returns pieces of a key as base64, and as decimal or hexadecimal bytes of that text and of its content.
fn pieces_of_key(pem: &str) -> Vec<String> {
    let base64: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).expect("a key");

    let mut pieces: Vec<String> =
        (0..base64.len() - 8).map(|start| base64[start..start + 8].to_owned()).collect();
    for bytes in base64.as_bytes().windows(6).chain(key.secret_der().windows(6)) {
        pieces.push(bytes.iter().map(u8::to_string).collect::<Vec<_>>().concat());
        pieces.push(bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat());
    }
    pieces
}

#[test]
fn no_error_contains_a_part_of_the_key() {
    let files = Authority::new().issue(|_| {});
    let key = files.read("tls.key");
    let pieces = pieces_of_key(&key);

    let mut errors = 0;
    for name in NAMES {
        let intact = files.read(name);
        let text = format!("{key}{}", files.read("tls.crt"));
        let cuts = (0..key.len())
            .step_by(7)
            .flat_map(|at| [text[..at].into(), [&text[..at], &text[at + 6..]].concat()]);
        let mangled = [
            text.replace('\n', "\\n"),
            text.replace("KEY-----\n", "KEY "),
            text.replace("PRIVATE KEY", "CERTIFICATE"),
            text.replace("PRIVATE KEY", "RSA PRIVATE KEY"),
        ];

        for damaged in cuts.chain(mangled).flat_map(|text: String| [utf16(&text)[2..].to_vec(), text.into()])
        {
            fs::write(files.path(name), damaged).expect("written");
            let Err(error) = check(&files) else { continue };

            errors += 1;
            let bare = error.replace("0x", "").replace([' ', ',', ':'], "");
            assert!(!pieces.iter().any(|piece| bare.contains(piece)), "{error}");
        }
        files.write(name, &intact);
    }
    assert!(errors > 300, "{errors}");

    let as_path = Transport::tls(files.path("ca.crt"), files.path("tls.crt"), &key);
    let error = check_certificates(&as_path, &cluster_name()).expect_err("there is no such file");
    assert!(!pieces.iter().any(|piece| format!("{error} {error:?}").contains(piece)));
}

#[test]
fn the_first_end_in_the_chain_is_reported_with_its_name() {
    let unused = Authority::with("unused", None, expire_in(HOUR / 2));
    let (lasting, expiring) = (Authority::new(), Authority::with("root", None, expire_in(HOUR)));

    for (root, life, name, file) in
        [(&lasting, HOUR, "CN=issuer", "tls.crt"), (&expiring, HOUR * 2, "CN=root", "ca.crt")]
    {
        let files = with_intermediate(root, &Authority::with("issuer", Some(root), expire_in(life)));
        files.write("ca.crt", &(unused.pem() + &root.pem()));
        let node = start("a", files.transport());
        node.start().expect("starts");

        let text = warning(&node, WarningId::CertificateExpiring);
        assert!(text.contains(name) && text.contains(file), "{text}");
        let left = metric(&node, "tls_certificate_expiry_seconds")
            - UNIX_EPOCH.elapsed().expect("a clock").as_secs();
        assert!((3_000..=3_600).contains(&left), "{left}");
    }
}

#[test]
fn an_expired_ca_admits_nobody_and_causes_a_warning() {
    let (current, former) = (Authority::new(), Authority::with("former", None, expire));
    let files = current.issue(|_| {});
    files.write("ca.crt", &(current.pem() + &former.pem()));
    let node = start("a", files.transport());
    node.start().expect("starts");

    assert!(answers(&node, &current, Some(&files)));
    assert!(!answers(&node, &current, Some(&former.issue(|_| {}))));
    assert!(warning(&node, WarningId::CertificateExpiring).contains("no longer trusted"));
}

#[test]
fn a_chain_that_needs_an_invalid_ca_is_refused() {
    let expired = Authority::with("root", None, expire);
    let future = Authority::with("root", None, |params| params.not_before = rcgen::date_time_ymd(4000, 1, 1));

    for (root, cause) in [(expired, "has expired on 2001-01-01"), (future, "is not valid yet")] {
        let files = root.issue(|_| {});
        for others in [String::new(), Authority::new().pem()] {
            files.write("ca.crt", &(root.pem() + &others));
            let error = check(&files).expect_err("refused");
            assert!(error.contains(&format!("ca.crt: the CA \"CN=root\" {cause}")), "{error}");
        }
    }
}

#[cfg(unix)]
#[test]
fn only_a_key_that_others_can_write_is_refused() {
    use std::os::unix::fs::PermissionsExt as _;

    let files = Authority::new().issue(|_| {});
    for (mode, is_accepted) in [(0o644, true), (0o440, true), (0o666, false)] {
        fs::set_permissions(files.path("tls.key"), fs::Permissions::from_mode(mode)).expect("set");
        assert_eq!(check(&files).is_ok(), is_accepted, "{mode:o}");
    }
}
