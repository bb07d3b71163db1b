//! Builds histories of register requests for tests. Each process has at most one request in flight.

use bruit_core::registers::{Register, RegisterError, RegisterRequest, RegisterResponse, RequestId};
use bruit_core::{Answer, Command, Notice, Version};
use serde_json::{from_value, json};

use crate::checks::registers::operation::RegisterResult;
use crate::checks::tests::fixture::Fixture;

pub(crate) const ABSENT: RegisterResult = Ok(RegisterResponse::Value(None));
pub(crate) const UNKNOWN: RegisterResult = Err(RegisterError::Unknown);

pub(crate) fn get() -> RegisterRequest {
    RegisterRequest::get("k")
}

pub(crate) fn put(text: &str) -> RegisterRequest {
    RegisterRequest::put("k", text)
}

pub(crate) const fn version(number: u64) -> Version {
    Version { epoch: 1, number }
}

pub(crate) const fn written(number: u64) -> RegisterResult {
    Ok(RegisterResponse::Written(version(number)))
}

pub(crate) fn value(text: &str, number: u64) -> RegisterResult {
    Ok(RegisterResponse::Value(Some(register(text, number))))
}

pub(crate) fn listed(rows: &[(&str, &str, u64)]) -> RegisterResult {
    let rows = rows.iter().map(|(key, text, number)| ((*key).to_owned(), register(text, *number)));
    Ok(RegisterResponse::List(rows.collect()))
}

fn register(text: &str, number: u64) -> Register {
    from_value(json!({ "value": text.as_bytes(), "version": version(number) })).expect("the fields match")
}

fn request_id() -> RequestId {
    from_value(json!(1)).expect("an id is a number")
}

impl Fixture {
    pub(crate) fn accepts(&mut self, node: usize, command: &Command) -> &mut Self {
        self.receives_command(node, command).answers(node, Ok(Answer::Requested(request_id())))
    }

    pub(crate) fn submits(&mut self, node: usize, request: RegisterRequest) -> &mut Self {
        self.accepts(node, &Command::Register(request))
    }

    pub(crate) fn completes(&mut self, node: usize, result: RegisterResult) -> &mut Self {
        self.notices(node, &Notice::Register { id: request_id(), result })
    }

    pub(crate) fn calls(
        &mut self,
        node: usize,
        request: RegisterRequest,
        result: RegisterResult,
    ) -> &mut Self {
        self.submits(node, request).completes(node, result)
    }
}
