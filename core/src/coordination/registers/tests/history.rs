//! Checks that the calls to one register are linearizable.
//!
//! Each write has a unique value, and versions order the writes, so no search is needed.

use std::vec::Vec;

use super::RegisterResult;
use crate::api::command::Expect;
use crate::base::id::Version;
use crate::base::sorted::SortedMap;
use crate::coordination::registers::{RegisterError, RegisterOp, RegisterRequest, RegisterResponse};

/// A request and its result. `start` and `end` are positions in the order of all events.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) boot: u64,
    pub(super) request: RegisterRequest,
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) result: RegisterResult,
}

impl Call {
    /// Returns the register's version directly after this call, if the result shows it. No value counts as 0.
    pub(super) fn observed_version(&self) -> Option<Version> {
        match &self.result {
            Ok(RegisterResponse::Written(version)) => Some(*version),
            Ok(RegisterResponse::Value(register)) => {
                Some(register.as_ref().map(|register| register.version).unwrap_or_default())
            }
            Err(RegisterError::Conflict { version }) => Some(version.unwrap_or_default()),
            _ => None,
        }
    }
}

pub(super) fn assert_linearizable(calls: &[&Call]) {
    let observations: Vec<(&Call, Version)> =
        calls.iter().filter_map(|call| Some((*call, call.observed_version()?))).collect();
    for (call, version) in &observations {
        for (earlier, earlier_version) in observations.iter().filter(|(earlier, _)| earlier.end < call.start)
        {
            assert!(earlier_version <= version, "{call:?} does not see {earlier:?}");
            if let (Some(earlier_fence), Some(fence)) = (earlier.request.fence, call.request.fence) {
                assert!(earlier_fence.token <= fence.token, "{call:?} is not fenced by {earlier:?}");
            }
        }
    }

    let versions = versions_by_value(calls);
    for call in calls {
        if let RegisterOp::Put(value) = &call.request.op
            && let Some(version) = versions.get(value)
        {
            assert_write_may_have_version(call, *version, &observations);
        }
    }
}

/// Returns the version of each value that was read or acknowledged.
fn versions_by_value<'a>(calls: &[&'a Call]) -> SortedMap<&'a Vec<u8>, Version> {
    let mut versions = SortedMap::new();
    for call in calls {
        let (value, version) = match (&call.request.op, &call.result) {
            (RegisterOp::Put(value), Ok(RegisterResponse::Written(version))) => (value, *version),
            (_, Ok(RegisterResponse::Value(Some(register)))) => (&register.value, register.version),
            _ => continue,
        };
        assert_eq!(*versions.entry(value).or_insert(version), version, "a write ran twice: {call:?}");
    }
    versions
}

fn assert_write_may_have_version(write: &Call, version: Version, observations: &[(&Call, Version)]) {
    core::assert_matches!(
        write.result,
        Ok(_) | Err(RegisterError::Unknown),
        "a failed write is visible: {write:?}"
    );

    for (other, seen) in observations {
        if let Expect::Version(expected) = write.request.expect {
            assert!(*seen <= expected || version <= *seen, "{write:?} overwrote {other:?}");
        }

        // A later result in the same process settles an unknown outcome (rule I8).
        if other.boot == write.boot && write.end < other.start {
            assert!(version <= *seen, "{write:?} took effect after {other:?}");
        }
    }
}
