//! The name and the life of a certificate, which rustls does not show.

use std::ops::Range;

use rustls::pki_types::CertificateDer;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::parse_x509_certificate;

use crate::base::text::{harmless, shortened};

const SUBJECT_BYTES_MAX: usize = 100;

#[derive(Clone)]
pub(super) struct Certificate {
    pub(super) der: CertificateDer<'static>,
    /// The subject, quoted for a message.
    pub(super) subject: String,
    /// The life of the certificate, in Unix seconds.
    pub(super) validity: Range<u64>,
    /// The end of its life, as a date.
    pub(super) end_date: String,
    pub(super) public_key: Vec<u8>,
    pub(super) signature_algorithm: String,
}

impl Certificate {
    pub(super) fn parse(der: CertificateDer<'static>) -> Result<Self, &'static str> {
        let (rest, parsed) = parse_x509_certificate(&der).map_err(|_| "is damaged")?;
        if !rest.is_empty() {
            return Err("has trust settings, which bruit does not apply; remove them with `openssl x509`");
        }

        let [start, end] = [parsed.validity().not_before, parsed.validity().not_after];
        let [start_seconds, end_seconds] =
            [start, end].map(|time| u64::try_from(time.timestamp()).unwrap_or(0));
        let algorithm = &parsed.signature_algorithm.algorithm;

        Ok(Self {
            subject: format!(
                "\"{}\"",
                harmless(&shortened(&parsed.subject().to_string(), SUBJECT_BYTES_MAX))
            ),
            validity: start_seconds..end_seconds,
            end_date: end.to_datetime().date().to_string(),
            public_key: parsed.public_key().raw.to_vec(),
            signature_algorithm: oid2sn(algorithm, oid_registry())
                .unwrap_or("an unknown algorithm")
                .to_owned(),
            der,
        })
    }

    /// Returns whether a Unix time lies within the certificate's life, which includes its last second.
    pub(super) fn is_valid_at(&self, time: u64) -> bool {
        (self.validity.start..=self.validity.end).contains(&time)
    }
}

/// Returns the first time from `now` at which one of these certificates expires. Those that have expired before
/// were not needed for the verification.
pub(super) fn next_expiry(chain: &[CertificateDer<'_>], now: u64) -> u64 {
    let parsed = chain.iter().filter_map(|der| parse_x509_certificate(der).ok());
    let ends = parsed.filter_map(|(_, parsed)| u64::try_from(parsed.validity().not_after.timestamp()).ok());
    ends.filter(|end| *end >= now).min().unwrap_or(u64::MAX)
}
