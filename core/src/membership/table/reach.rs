//! How a member is reached that does not simply answer at the address in its record (rule B16).

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;

/// What is known of the ways to one member. Nearly all members have nothing of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::membership) struct Reach {
    /// Another address at which the member has proven to be: its path.
    pub(in crate::membership) path: Option<SocketAddr>,
    /// An unvalidated address from which the member has sent while its path was in use. Validation starts when the
    /// path stops responding.
    pub(in crate::membership) candidate: Option<SocketAddr>,
    /// Whether datagrams for the member go to the path, because the address in its record is silent.
    pub(in crate::membership) uses_path: bool,
    /// The probes in a row that were not answered from the address in the record.
    pub(in crate::membership) missed: u8,
    /// The probes in a row that the member has answered from neither address.
    pub(in crate::membership) silent: u8,
    /// Whether the probe under way is late: the member may have moved on.
    pub(in crate::membership) is_late: bool,
    /// Whether the application was told that the address in the record does not answer.
    pub(in crate::membership) is_told: bool,
    /// Whether the member was heard from the address in its record since that was silent, or since the path was
    /// learnt. It is looked for there first, because somebody else may speak for it elsewhere.
    pub(in crate::membership) is_back: bool,
    /// Whether that was so since the last probe began. If so, a probe that was not answered does not count against it.
    pub(in crate::membership) is_heard: bool,
}

/// Which address of a member has answered a probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::membership) struct Answers {
    pub(in crate::membership) record: bool,
    pub(in crate::membership) path: bool,
}

impl Reach {
    /// What a probe with these answers says.
    pub(in crate::membership) fn after(self, answers: Answers) -> Self {
        let missed = self.missed.saturating_add(1);
        match answers {
            Answers { record: true, .. } => Self { path: self.path, ..Self::default() },
            Answers { path: true, .. } => {
                Self { uses_path: true, missed, silent: 0, is_late: false, is_back: false, ..self }
            }
            _ => {
                let silent = self.silent.saturating_add(1);
                Self { missed, silent, is_late: false, is_back: self.is_heard, ..self }
            }
        }
    }

    /// Whether another address would be taken as the path. One that is used and answers is not replaced, and
    /// neither is one from which the member was heard last: a thief could take it.
    pub(in crate::membership) const fn is_open(self) -> bool {
        self.silent > 0 || self.is_late || !self.uses_path && (self.path.is_none() || self.is_back)
    }

    /// What it says that the member was heard from the address in its record.
    pub(in crate::membership) fn heard_at_record(self) -> Self {
        let is_back = self.missed > 0 || self.path.is_some();
        Self { is_back, is_heard: is_back, ..self }
    }

    /// What is left of it when the member publishes another address. A path that answers is used until that one
    /// does.
    pub(in crate::membership) fn moved_to(self, addr: SocketAddr) -> Self {
        let path = self.path.filter(|path| *path != addr);
        let uses_path = self.uses_path && self.silent == 0 && path.is_some();
        if uses_path { Self { is_back: false, ..self } } else { Self { path, ..Self::default() } }
    }

    /// Whether a probe pings the path at once, and not only after the address in the record was silent.
    pub(in crate::membership) const fn needs_path(self) -> bool {
        !self.is_back && (self.uses_path || self.silent > 0)
    }
}

/// The members of which something is known, by id.
pub(super) type Reaches = BTreeMap<NodeId, Reach>;

#[cfg(test)]
mod tests {
    use super::*;

    // Rule B16.
    #[test]
    fn the_path_is_used_only_while_the_address_in_the_record_is_silent() {
        let path = Some("10.0.0.2:7".parse().expect("an address"));
        let answered = |record, path| Answers { record, path };
        let mut reach = Reach { path, ..Reach::default() };
        assert!(!reach.needs_path());
        reach = reach.after(answered(false, false));
        assert!(reach.is_open() && !reach.uses_path && reach.needs_path());
        reach = reach.after(answered(false, true));
        assert_eq!((reach.uses_path, reach.missed, reach.silent), (true, 2, 0));
        assert!(!reach.is_open(), "it answers");
        assert!(Reach { is_late: true, ..reach }.is_open(), "the member may have moved on");
        reach = reach.after(answered(false, false));
        assert!(reach.uses_path && reach.is_open(), "it may be replaced while it is silent");
        assert_eq!(reach.after(answered(true, true)), Reach { path, ..Reach::default() });
        assert!(
            reach.needs_path() && !reach.heard_at_record().needs_path(),
            "it is looked for at home first"
        );
        let heard = reach.heard_at_record().after(answered(false, false));
        assert!(!heard.needs_path(), "it was there while it was probed");
        let probed = Reach { is_heard: false, ..heard };
        assert!(probed.after(answered(false, false)).needs_path(), "it has gone again");
        let [path, other] = ["10.0.0.2:7", "10.0.0.3:7"].map(|addr| addr.parse().expect("an address"));
        assert_eq!(reach.moved_to(path), Reach::default(), "the member has published its path");
        assert!(reach.after(answered(false, true)).moved_to(other).uses_path, "it still answers there");
        assert!(!reach.moved_to(other).uses_path, "it was silent there, too");
    }
}
