//! Decides whether a request concerns a key that an earlier write changes, and so may have to follow it (rule I8).

use crate::api::register::{RegisterOp, RegisterRequest};

/// Orders the writes of a request by key, as [`overlaps`] needs them. The last write to a key stays the last.
pub(super) fn sort_writes(request: &mut RegisterRequest) {
    if let RegisterOp::Write(writes) = &mut request.op {
        writes.sort_by(|one, other| one.key.cmp(&other.key));
    }
}

/// Returns whether `request` reads or writes a key that `write` changes.
pub(super) fn overlaps(request: &RegisterRequest, write: &RegisterRequest) -> bool {
    let RegisterOp::Write(own) = &request.op else {
        return if request.is_list() {
            write.changes().any(|(key, ..)| key.starts_with(&request.key))
        } else {
            changes_key(write, &request.key)
        };
    };
    let RegisterOp::Write(other) = &write.op else { return changes_key(request, &write.key) };

    // The keys of a write usually share a prefix, so the ranges decide most pairs.
    let (Some(first), Some(last)) = (other.first(), other.last()) else { return false };
    let is_apart = own.last().is_none_or(|own| own.key < first.key) || own[0].key > last.key;
    !is_apart && own.iter().any(|own| changes_key(write, &own.key))
}

fn changes_key(write: &RegisterRequest, key: &str) -> bool {
    if let RegisterOp::Write(writes) = &write.op {
        writes.binary_search_by(|write| write.key.as_str().cmp(key)).is_ok()
    } else {
        write.key == key
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::write::Write;

    fn write(keys: &str) -> RegisterRequest {
        let mut request = RegisterRequest::write(keys.split(' ').map(Write::delete));
        sort_writes(&mut request);
        request
    }

    // Rule I8.
    #[test]
    fn every_key_of_a_write_counts() {
        let earlier = write("m2 b x");
        for later in
            [write("z x"), write("a b"), RegisterRequest::put("m2", ""), RegisterRequest::list_first("m", 1)]
        {
            assert!(overlaps(&later, &earlier), "{later:?}");
        }
        for later in [write("c a z"), write("y"), RegisterRequest::get(""), RegisterRequest::list("c")] {
            assert!(!overlaps(&later, &earlier), "{later:?}");
        }
        assert!(
            overlaps(&earlier, &RegisterRequest::delete("x"))
                && !overlaps(&earlier, &RegisterRequest::delete(""))
        );
    }
}
