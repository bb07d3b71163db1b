//! The name and the life of a certificate, which rustls does not show.
//!
//! Only these fields are read here. rustls verifies the certificate.

use std::ops::Range;

use const_oid::db::DB;
use der::asn1::{AnyRef, GeneralizedTime, ObjectIdentifier, UtcTime};
use der::{DateTime, Decode, Encode, Reader, SliceReader, Tag, Tagged};
use rustls::pki_types::CertificateDer;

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
        let fields = Fields::read(&der).ok_or("is damaged")?;
        if fields.has_trailer {
            return Err("has trust settings, which bruit does not apply; remove them with `openssl x509`");
        }

        let [start, end] = fields.validity;
        let subject = distinguished_name(fields.subject).ok_or("is damaged")?;
        Ok(Self {
            subject: format!("\"{}\"", harmless(&shortened(&subject, SUBJECT_BYTES_MAX))),
            validity: start.unix_duration().as_secs()..end.unix_duration().as_secs(),
            end_date: format!("{}-{:02}-{:02}", end.year(), end.month(), end.day()),
            public_key: fields.public_key.to_der().map_err(|_| "is damaged")?,
            signature_algorithm: DB.by_oid(&fields.algorithm).unwrap_or("an unknown algorithm").to_owned(),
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
    let fields = chain.iter().filter_map(|der| Fields::read(der));
    let ends = fields.map(|fields| fields.validity[1].unix_duration().as_secs());
    ends.filter(|end| *end >= now).min().unwrap_or(u64::MAX)
}

/// The fields of a certificate that bruit needs (RFC 5280, section 4.1).
struct Fields<'a> {
    algorithm: ObjectIdentifier,
    validity: [DateTime; 2],
    subject: AnyRef<'a>,
    public_key: AnyRef<'a>,
    has_trailer: bool,
}

impl<'a> Fields<'a> {
    fn read(bytes: &'a [u8]) -> Option<Self> {
        let (certificate, trailer) = AnyRef::from_der_partial(bytes).ok()?;
        let [signed, algorithm, _signature] = *elements(certificate)? else { return None };

        // A certificate of version 1 omits its version.
        let signed = elements(signed)?;
        let versionless = &signed[usize::from(signed.first()?.tag().is_context_specific())..];
        let [_serial, _algorithm, _issuer, validity, subject, public_key, ..] = *versionless else {
            return None;
        };
        let [start, end] = *elements(validity)? else { return None };

        Some(Self {
            algorithm: elements(algorithm)?.first()?.decode_as().ok()?,
            validity: [time(start)?, time(end)?],
            subject,
            public_key,
            has_trailer: !trailer.is_empty(),
        })
    }
}

/// Returns the elements of a sequence or a set.
fn elements(parent: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(parent.value()).ok()?;
    let mut elements = Vec::new();
    while !reader.is_finished() {
        elements.push(reader.decode().ok()?);
    }
    Some(elements)
}

/// Decodes a time. One before 1970, which the decoder rejects, counts as the start of that year.
fn time(encoded: AnyRef<'_>) -> Option<DateTime> {
    let short = encoded.decode_as().map(|time: UtcTime| time.to_date_time());
    let any = short.or_else(|_| encoded.decode_as().map(|time: GeneralizedTime| time.to_date_time()));
    let years = if encoded.tag() == Tag::UtcTime { "50".."70" } else { "0000".."1970" };
    let year = str::from_utf8(encoded.value().get(..years.end.len())?).ok()?;
    any.ok().or_else(|| DateTime::new(1970, 1, 1, 0, 0, 0).ok().filter(|_| years.contains(&year)))
}

/// Formats a name such as `O=shop, CN=root`.
fn distinguished_name(name: AnyRef<'_>) -> Option<String> {
    let mut attributes = Vec::new();
    for set in elements(name)? {
        for attribute in elements(set)? {
            let [kind, value] = *elements(attribute)? else { return None };
            let kind: ObjectIdentifier = kind.decode_as().ok()?;
            let abbreviation = DB.find_names_for_oid(kind).min_by_key(|name| name.len());
            let kind = abbreviation.map_or_else(|| kind.to_string(), str::to_uppercase);
            attributes.push(format!("{kind}={}", String::from_utf8_lossy(value.value())));
        }
    }
    Some(attributes.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_before_1970_counts_as_its_start() {
        let year = |tag, text: &str| time(AnyRef::new(tag, text.as_bytes()).ok()?).map(|time| time.year());
        assert_eq!(year(Tag::UtcTime, "500101000000Z"), Some(1970));
        assert_eq!(year(Tag::GeneralizedTime, "19000101000000Z"), Some(1970));
        assert_eq!(year(Tag::UtcTime, "300101000000Z"), Some(2030));
        assert_eq!(year(Tag::UtcTime, "301301000000Z"), None);
        assert_eq!(year(Tag::GeneralizedTime, "20601301000000Z"), None);
    }

    #[test]
    fn name_lists_its_attributes_in_order() {
        let name = b"\x30\x18\x31\x0a\x30\x08\x06\x03\x55\x04\x0a\x0c\x01a\x31\x0a\x30\x08\x06\x03\x55\x04\x03\x0c\x01b";
        let name = AnyRef::from_der(name).expect("the encoding is valid");
        assert_eq!(distinguished_name(name).as_deref(), Some("O=a, CN=b"));
    }

    #[test]
    fn both_kinds_of_time_are_read() {
        let year = |der: &[u8]| Some(time(AnyRef::from_der(der).ok()?)?.year());
        assert_eq!(year(b"\x17\x0d490101000000Z"), Some(2049));
        assert_eq!(year(b"\x18\x0f99991231235959Z"), Some(9999));
        assert_eq!(year(b"\x17\x0d500101000000Z"), Some(1970), "1950 precedes the Unix epoch");
    }
}
