//! Decides whether a request concerns a key that an earlier write changes, and so may have to follow it (rule I8).

use crate::api::register::{RegisterOp, RegisterRequest};
use crate::api::write::Write;

/// Orders the parts of a write as [`overlaps`] needs them: prefixes first, and then by key. The last write to a key
/// stays the last.
pub(super) fn sort_writes(request: &mut RegisterRequest) {
    if let RegisterOp::Write(writes) = &mut request.op {
        writes.sort_by(|one, other| {
            (!one.kind.is_prefix(), &one.key).cmp(&(!other.kind.is_prefix(), &other.key))
        });
    }
}

/// Returns the parts of a sorted write that concern a prefix, and the others.
fn split(request: &RegisterRequest) -> (&[Write], &[Write]) {
    let writes = request.writes();
    writes.split_at(writes.iter().take_while(|write| write.kind.is_prefix()).count())
}

/// Returns whether `request` concerns a key that `write` changes or checks.
pub(super) fn overlaps(request: &RegisterRequest, write: &RegisterRequest) -> bool {
    let RegisterOp::Write(_) = &request.op else {
        return if request.is_list() {
            concerns_prefix(write, &request.key)
        } else {
            concerns_key(write, &request.key)
        };
    };
    let RegisterOp::Write(_) = &write.op else { return concerns_key(request, &write.key) };

    // The keys of a write usually share a prefix, so the ranges decide most pairs.
    let ((own_prefixes, own), (other_prefixes, other)) = (split(request), split(write));
    let precedes = |one: &[Write], other: &[Write]| {
        one.last().zip(other.first()).is_none_or(|(last, first)| last.key < first.key)
    };
    let is_apart = precedes(own, other) || precedes(other, own);

    own_prefixes.iter().any(|own| concerns_prefix(write, &own.key))
        || other_prefixes.iter().any(|other| concerns_prefix(request, &other.key))
        || !is_apart && own.iter().any(|own| concerns_key(write, &own.key))
}

fn concerns_key(write: &RegisterRequest, key: &str) -> bool {
    let RegisterOp::Write(_) = &write.op else { return write.key == key };
    let (prefixes, writes) = split(write);
    prefixes.iter().any(|prefix| key.starts_with(&prefix.key))
        || writes.binary_search_by(|write| write.key.as_str().cmp(key)).is_ok()
}

fn concerns_prefix(write: &RegisterRequest, prefix: &str) -> bool {
    write.parts().any(|(key, kind, _)| key.starts_with(prefix) || kind.is_prefix() && prefix.starts_with(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(keys: &str) -> RegisterRequest {
        let mut request = RegisterRequest::write(keys.split(' ').map(Write::delete));
        sort_writes(&mut request);
        request
    }

    // Rule I8.
    #[test]
    fn deleted_prefix_concerns_all_its_keys() {
        let mut replace = RegisterRequest::write([Write::put("a", ""), Write::delete_prefix("m/")]);
        sort_writes(&mut replace);
        for other in [
            write("z m/1"),
            RegisterRequest::put("m/", ""),
            RegisterRequest::delete_prefix("m/1"),
            write("a"),
        ] {
            assert!(overlaps(&other, &replace) && overlaps(&replace, &other), "{other:?}");
        }
        assert!(
            overlaps(&RegisterRequest::list("m/1"), &replace)
                && overlaps(&RegisterRequest::list(""), &replace)
        );
        assert!(
            !overlaps(&write("m n"), &replace) && !overlaps(&RegisterRequest::delete_prefix("n"), &replace)
        );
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
