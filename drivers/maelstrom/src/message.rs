//! Parses and serialises Maelstrom's JSON lines. Values remain JSON text, so that a client reads back exactly
//! the digits and the key order that it sent.

use std::collections::BTreeMap;

use bruit_core::wire;
use data_encoding::BASE64;
use serde_json::value::RawValue;

/// The Maelstrom error codes that this node uses. All except `Timeout` are definite: the operation has not
/// taken effect and never will.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    Timeout = 0,
    NotSupported = 10,
    TemporarilyUnavailable = 11,
    MalformedRequest = 12,
    KeyDoesNotExist = 20,
    PreconditionFailed = 22,
}

/// The reason why a request is not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestError {
    pub(crate) code: Code,
    pub(crate) text: String,
}

impl RequestError {
    pub(crate) fn new(code: Code, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }

    pub(crate) fn malformed(text: impl Into<String>) -> Self {
        Self::new(Code::MalformedRequest, text)
    }
}

/// The type of a response, and an optional extra field whose value is JSON text.
pub(crate) type Response = (&'static str, Option<(&'static str, String)>);

/// The sender of a request, and the id that the response must repeat.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    name: String,
    msg_id: Option<String>,
}

impl Caller {
    /// Serialises the response of the node `src`.
    pub(crate) fn reply(&self, src: &str, response: &Result<Response, RequestError>) -> String {
        let mut fields = Vec::with_capacity(3);
        fields.extend(self.msg_id.as_deref().map(|id| ("in_reply_to", id)));

        match response {
            Ok((kind, field)) => {
                fields.extend(field.iter().map(|(key, value)| (*key, value.as_str())));
                line(src, &self.name, kind, &fields)
            }
            Err(RequestError { code, text }) => {
                let code = (*code as u8).to_string();
                let text = quote(text);
                fields.extend([("code", code.as_str()), ("text", text.as_str())]);
                line(src, &self.name, "error", &fields)
            }
        }
    }
}

/// The fields of a JSON object, each as JSON text. The last duplicate of a field wins.
type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// A received message: its sender, its receiver and the fields of its body.
#[derive(Debug)]
pub(crate) struct Message<'a> {
    /// The sender's name.
    pub(crate) src: String,
    /// The receiver's name, if present.
    pub(crate) dest: Option<String>,
    /// The fields of the body; `None` if `body` is not an object.
    body: Option<Fields<'a>>,
}

impl<'a> Message<'a> {
    /// Parses a line. Fails unless the line is a JSON object with a `src` to respond to.
    pub(crate) fn parse(line: &'a [u8]) -> Result<Self, String> {
        let fields: Fields<'a> = serde_json::from_slice(line).map_err(|error| error.to_string())?;
        let name = |key| fields.get(key).and_then(|raw| serde_json::from_str::<String>(raw.get()).ok());
        let src = name("src").ok_or("no src")?;
        let body = fields.get("body").and_then(|raw| serde_json::from_str(raw.get()).ok());
        Ok(Self { src, dest: name("dest"), body })
    }

    /// The JSON text of a field of the body.
    pub(crate) fn raw(&self, key: &str) -> Option<&'a str> {
        self.body.as_ref()?.get(key).map(|raw| raw.get())
    }

    /// A field of the body, if it exists and has this type.
    pub(crate) fn field<T: serde::Deserialize<'a>>(&self, key: &str) -> Option<T> {
        serde_json::from_str(self.raw(key)?).ok()
    }

    /// Returns whether the message is a reply. Responding to replies could cause an endless loop between two
    /// nodes.
    pub(crate) fn is_reply(&self, kind: Option<&str>) -> bool {
        self.raw("in_reply_to").is_some_and(|text| text != "null") || kind == Some("error")
    }

    pub(crate) fn caller(&self) -> Caller {
        Caller { name: self.src.clone(), msg_id: self.msg_id().map(str::to_owned) }
    }

    /// Returns the message id, which the response repeats in `in_reply_to`.
    pub(crate) fn msg_id(&self) -> Option<&'a str> {
        self.raw("msg_id").filter(|text| *text != "null")
    }
}

/// Writes the beginning of a line, up to the type of its body. The names may contain any characters.
fn start_line(src: &str, dest: &str, kind: &str, extra_capacity: usize) -> String {
    let mut line = String::with_capacity(64 + src.len() + dest.len() + kind.len() + extra_capacity);
    for (key, value) in [("{\"src\":", src), (",\"dest\":", dest), (",\"body\":{\"type\":", kind)] {
        line.push_str(key);
        line.push_str(&quote(value));
    }
    line
}

/// Serialises a message. The values in `fields` must be JSON text.
pub(crate) fn line(src: &str, dest: &str, kind: &str, fields: &[(&str, &str)]) -> String {
    let extra_capacity = fields.iter().map(|(key, value)| key.len() + value.len() + 4).sum();
    let mut line = start_line(src, dest, kind, extra_capacity);
    for (key, value) in fields {
        line.push_str(",\"");
        line.push_str(key);
        line.push_str("\":");
        line.push_str(value);
    }
    line.push_str("}}");
    line
}

/// The type of the messages that carry a datagram.
pub(crate) const DATAGRAM: &str = "bruit";

/// The maximum length of a datagram's human-readable summary.
const SUMMARY_CHARS_MAX: usize = 100;

/// Serialises a datagram for another node, with a summary of its contents. The line has about 2 kB with this
/// crate's presets, and 88 kB with the maximum MTU.
pub(crate) fn datagram(src: &str, dest: &str, bytes: &[u8]) -> String {
    let mut line = start_line(src, dest, DATAGRAM, bytes.len() * 4 / 3 + SUMMARY_CHARS_MAX + 32);
    line.push_str(",\"says\":");
    line.push_str(&quote(&summary(bytes)));
    line.push_str(",\"data\":\"");
    BASE64.encode_append(bytes, &mut line);
    line.push_str("\"}}");
    line
}

/// The messages in a datagram as text, for the diagrams that Maelstrom draws.
fn summary(bytes: &[u8]) -> String {
    let Ok(datagram) = wire::describe(bytes) else { return String::new() };
    let text = datagram.to_string();
    let messages = text.split_once(": ").map_or("", |(_, messages)| messages);
    match messages.char_indices().nth(SUMMARY_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &messages[..end]),
        None => messages.to_owned(),
    }
}

/// Decodes the field `data` of a line that carries a datagram.
pub(crate) fn decode(data: &str) -> Option<Vec<u8>> {
    BASE64.decode(data.as_bytes()).ok()
}

/// Encodes `text` as a JSON string.
pub(crate) fn quote(text: &str) -> String {
    serde_json::to_string(text).expect("a string is always JSON")
}

/// Returns `bytes` as text if they are one JSON value without a line break.
pub(crate) fn as_value(bytes: &[u8]) -> Option<&str> {
    let text = serde_json::from_slice::<&RawValue>(bytes).ok()?.get();
    (!text.contains('\n')).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_parsed_and_written() {
        let text = br#" {"id":7,"dest":"n\u0031","src":"c1","body":{"msg_id":3,"type":"echo","echo":{"b":1.50,"a":[ ]}}} "#;
        let message = Message::parse(text).expect("a message");
        assert_eq!((message.src.as_str(), message.dest.as_deref()), ("c1", Some("n1")));
        assert_eq!(message.msg_id(), Some("3"));
        assert_eq!(message.raw("echo"), Some(r#"{"b":1.50,"a":[ ]}"#));

        let fields = [("in_reply_to", "3"), ("echo", "null")];
        assert_eq!(
            line("n1", "c\"1", "echo_ok", &fields),
            r#"{"src":"n1","dest":"c\"1","body":{"type":"echo_ok","in_reply_to":3,"echo":null}}"#
        );
    }

    #[test]
    fn line_without_a_sender_is_an_error() {
        for text in ["", "x", "[]", "3", "{}", r#"{"src":1,"body":{}}"#, r#"{"src":"c1"} {}"#, "\u{7f}"] {
            assert!(Message::parse(text.as_bytes()).is_err(), "{text}");
        }
        assert!(Message::parse(b"{\"src\":\"\xff\"}").is_err());
    }

    #[test]
    fn a_line_is_parsed_even_if_its_body_is_not_an_object() {
        for text in [r#"{"src":"c1"}"#, r#"{"src":"c1","body":[1]}"#, r#"{"src":"c1","body":null}"#] {
            let message = Message::parse(text.as_bytes()).expect("a sender");
            assert_eq!(message.raw("type"), None, "{text}");
        }
    }

    #[test]
    fn a_datagram_survives_encoding_as_a_json_line() {
        let text = datagram("n1", "n2", b"foo");
        assert_eq!(text, r#"{"src":"n1","dest":"n2","body":{"type":"bruit","says":"","data":"Zm9v"}}"#);
        let extract_datagram =
            |line: &str| decode(&Message::parse(line.as_bytes()).ok()?.field::<String>("data")?);
        assert_eq!(extract_datagram(&text).as_deref(), Some(b"foo".as_slice()));
        assert_eq!(extract_datagram(&text.replace("Zm9v", "Zm9")), None);
    }

    #[test]
    fn payload_must_be_single_line_json_value() {
        assert_eq!(as_value(b" [1, 2] "), Some("[1, 2]"));
        for bytes in [b"".as_slice(), b"1 2", b"[1,\n2]", b"\xff", b"x"] {
            assert_eq!(as_value(bytes), None);
        }
    }
}
