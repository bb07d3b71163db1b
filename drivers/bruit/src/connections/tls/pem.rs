//! Divides a PEM file into its certificates and keys.
//!
//! The usual parsers skip what they do not understand, such as two markers on one line, and quote the file in their
//! errors. Here every section is used or refused, and an error contains only a line number.

use data_encoding::BASE64;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

use crate::base::text::decode;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
/// The dashes of a marker, and those with which an editor may have replaced them.
const DASH_CHARS: [char; 5] = ['-', '\u{2010}', '\u{2011}', '\u{2013}', '\u{2014}'];
/// The last words of the usual labels.
const LABEL_ENDINGS: [&str; 5] = ["CERTIFICATE", "KEY", "PARAMETERS", "CRL", "REQUEST"];

#[derive(Default)]
pub(super) struct Sections {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) keys: Vec<PrivateKeyDer<'static>>,
}

impl Sections {
    /// Parses a file. Text between the sections is a comment, as OpenSSL writes it.
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text =
            Zeroizing::new(decode(bytes).map_err(|error| format!("the file is not PEM text: {error}"))?);
        let mut sections = Self::default();
        let mut line = 1;

        let mut pieces = text.split(BEGIN).enumerate().peekable();
        while let Some((index, piece)) = pieces.next() {
            let comment = match index {
                0 => piece,
                _ => sections.add(piece).map_err(|cause| format!("the section at line {line} {cause}"))?,
            };

            line += piece.matches('\n').count();
            if let Some(lines_after) = comment.rsplit('\n').position(has_marker) {
                return Err(format!("the section at line {} has no intact BEGIN line", line - lines_after));
            }
            if pieces.peek().is_some() && comment.rsplit('\n').next().is_some_and(|start| start.contains('#'))
            {
                return Err(format!("the section at line {line} is commented out; remove it"));
            }
        }
        Ok(sections)
    }

    /// Adds the section at the start of a text that follows [`BEGIN`], and returns the rest.
    fn add<'a>(&mut self, text: &'a str) -> Result<&'a str, &'static str> {
        let (label, rest) = text.split_once(DASHES).ok_or("has a damaged BEGIN line")?;
        let (body, rest) = rest
            .split_once(&format!("{END}{label}{DASHES}"))
            .ok_or("has no intact END line; the file may be truncated")?;
        if label == "ENCRYPTED PRIVATE KEY" || body.contains("Proc-Type:") {
            return Err("is an encrypted key; decrypt it with `openssl pkey`");
        }

        let base64 = Zeroizing::new(body.split_whitespace().collect::<String>());
        let der = BASE64
            .decode(base64.as_bytes())
            .map_err(|_| "is not valid base64; check for escaped line breaks")?;
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => self.certificates.push(der.into()),
            "PRIVATE KEY" => self.keys.push(PrivateKeyDer::Pkcs8(der.into())),
            "RSA PRIVATE KEY" => self.keys.push(PrivateKeyDer::Pkcs1(der.into())),
            "EC PRIVATE KEY" => self.keys.push(PrivateKeyDer::Sec1(der.into())),
            // The key that follows names its curve again.
            "EC PARAMETERS" => {}
            "X509 CRL" => return Err("is a revocation list, which bruit does not apply; remove it"),
            "CERTIFICATE REQUEST" => return Err("is a signing request, not a certificate"),
            _ => return Err("is neither a certificate nor a private key; convert or remove it"),
        }
        Ok(rest)
    }
}

/// Returns whether a line outside the sections has the rest of a marker. A name in a comment, such as
/// `issuer=CN=BACK-END-CA`, is none.
fn has_marker(line: &str) -> bool {
    line.match_indices(DASH_CHARS).any(|(at, dash)| {
        let before = &line[..at];
        let after = &line[at + dash.len()..];
        let Some(rest) = after.strip_prefix("BEGIN").or_else(|| after.strip_prefix("END")) else {
            return false;
        };

        let starts_line = before.trim().chars().all(|char| DASH_CHARS.contains(&char));
        let joins_words = dash == "-" && before.ends_with(char::is_alphanumeric);
        let label = rest.split(DASH_CHARS).next().unwrap_or_default().trim_end();
        let has_label = LABEL_ENDINGS.iter().any(|ending| label.ends_with(ending));
        starts_line || has_label && !joins_words
    })
}
