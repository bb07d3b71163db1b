//! Lists the events of a segment that another version wrote. The events are not replayed, because that
//! version may behave differently.

use std::borrow::Cow;
use std::path::PathBuf;

use bruit_core::{Event, Time};

use super::CRATE_VERSION;
use super::error::JournalError;
use super::frames::Frames;
use super::record::EventRecord;
use crate::disk::migrations;

/// An event from a segment that another version wrote. It was read, but not replayed.
#[derive(Debug)]
#[non_exhaustive]
pub struct Entry<'a> {
    /// The number of the segment.
    pub segment: u32,
    /// The number of the event in the segment, from 1.
    pub number: u64,
    /// The time of the event, if this version can read it.
    pub now: Option<Time>,
    /// The event, if this version can read it.
    pub event: Option<Event<'a>>,
}

/// A segment that was not fully replayed: it is from another version, is damaged or truncated, or follows a
/// gap.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The file.
    pub path: PathBuf,
    /// The number of the segment.
    pub segment: u32,
    /// The version that wrote the segment if it differs from this one; otherwise empty.
    pub version: String,
    /// The number of events, including those that this version cannot read.
    pub events: u64,
    /// The number of events that this version cannot read.
    pub unreadable: u64,
    /// The running hash that was recorded with the last event; 0 if there is none.
    pub hash: u64,
    /// True if the segment ends in the middle of a record.
    pub torn: bool,
    fault: Fault,
}

/// The reason why a segment was not replayed to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Another version wrote the segment.
    Version,
    /// The segment is damaged. Contains the byte offset and a description. Earlier events were replayed.
    Damaged(usize, &'static str),
    /// The IPv6 scope ids are unknown, because the first segment of the boot is missing.
    Scopes,
    /// The segment ends in the middle of a record.
    Torn,
    /// Events are missing before the segment.
    Gap,
}

impl Listing {
    /// Returns why the segment was not replayed.
    #[must_use]
    pub fn reason(&self) -> JournalError {
        let path = self.path.clone();
        match self.fault {
            Fault::Damaged(at, reason) => JournalError::Damaged { path, at, reason },
            Fault::Version => {
                JournalError::Version { path, found: self.version.clone(), ours: CRATE_VERSION }
            }
            Fault::Scopes => JournalError::Scopes(path),
            Fault::Torn => JournalError::Torn(path),
            Fault::Gap => JournalError::Gap(path),
        }
    }

    const fn of(segment: u32, path: PathBuf, fault: Fault) -> Self {
        let torn = matches!(fault, Fault::Torn);
        Self { path, segment, version: String::new(), events: 0, unreadable: 0, hash: 0, torn, fault }
    }

    /// Describes a segment that cannot be replayed without the first segment of its boot.
    pub(super) const fn without_scopes(segment: u32, path: PathBuf) -> Self {
        Self::of(segment, path, Fault::Scopes)
    }

    /// Describes a replayed segment that ends in the middle of a record.
    pub(super) const fn torn(segment: u32, path: PathBuf) -> Self {
        Self::of(segment, path, Fault::Torn)
    }

    /// Describes a segment that follows missing events.
    pub(super) const fn gap(segment: u32, path: PathBuf) -> Self {
        Self::of(segment, path, Fault::Gap)
    }

    /// Describes a segment that is damaged at byte `at`.
    pub(super) const fn damaged(segment: u32, path: PathBuf, at: usize, reason: &'static str) -> Self {
        Self::of(segment, path, Fault::Damaged(at, reason))
    }

    /// Reads the records that follow the header, and calls `each` for every record.
    pub(super) fn read(
        mut frames: Frames<'_>,
        version: &str,
        segment: u32,
        mut each: impl FnMut(&Entry<'_>),
    ) -> Result<Self, JournalError> {
        let _node = frames.required_frame()?;

        let mut events = 0;
        let mut unreadable = 0;
        let mut last_hash = 0;
        while let Some((body, hash)) = frames.record()? {
            events += 1;
            last_hash = hash;
            let entry = entry(segment, events, body, version);
            unreadable += u64::from(entry.event.is_none());
            each(&entry);
        }

        let path = frames.path().to_owned();
        let version = version.to_owned();
        let torn = frames.torn;
        Ok(Self { path, segment, version, events, unreadable, hash: last_hash, torn, fault: Fault::Version })
    }
}

fn entry<'a>(segment: u32, number: u64, body: &'a [u8], version: &str) -> Entry<'a> {
    let Ok((now, rest)) = postcard::take_from_bytes::<Time>(body) else {
        return Entry { segment, number, now: None, event: None };
    };
    Entry { segment, number, now: Some(now), event: event(rest, version) }
}

/// Decodes an event that `version` wrote.
fn event<'a>(bytes: &'a [u8], version: &str) -> Option<Event<'a>> {
    let (event, rest) = match migrations::journal_event(bytes, version) {
        // Only commands are converted, and they borrow nothing.
        Cow::Owned(converted) => {
            let (event, rest) = postcard::take_from_bytes::<EventRecord<'_>>(&converted).ok()?;
            let Event::Command(command) = event.into_event() else { return None };
            (Event::Command(command), rest.len())
        }
        Cow::Borrowed(bytes) => {
            let (event, rest) = postcard::take_from_bytes::<EventRecord<'_>>(bytes).ok()?;
            (event.into_event(), rest.len())
        }
    };

    // Treat the event as unknown if bytes remain, because they belong to a field that this version lacks.
    (rest == 0).then_some(event)
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use bruit_core::Command;

    use super::*;

    #[test]
    fn commands_recorded_by_version_0_1_0_are_still_decoded() {
        let encode = |command| {
            let record = (Time::ZERO, EventRecord::Command(Cow::Owned(command)));
            postcard::to_vec(&record).expect("serialised")
        };

        let mut body = encode(Command::SetPriority(7));
        let command = Event::Command(Command::SetPriority(7));
        assert_eq!(entry(1, 1, &body, "0.1.1").event.as_ref(), Some(&command));
        body[2] -= 1;
        assert_eq!(entry(1, 1, &body, "0.1.0").event.as_ref(), Some(&command));

        let early = encode(Command::SetMeta(vec![7]));
        assert_eq!(entry(1, 1, &early, "0.1.0").event, entry(1, 1, &early, "0.1.1").event);
    }

    #[test]
    fn unknown_event_is_listed_with_its_time() {
        let body = postcard::to_vec(&(Time::from_secs(3), EventRecord::Tick)).expect("serialised");
        assert_eq!(entry(1, 1, &body, "0.1.1").event, Some(Event::Tick));

        let (kind, time) = body.split_last().expect("a kind");
        for unknown in [&[99][..], &[*kind, 0], &[]] {
            let body = [time, unknown].concat();
            let entry = entry(1, 1, &body, "0.1.1");
            assert_eq!((entry.now, entry.event), (Some(Time::from_secs(3)), None), "{unknown:?}");
        }
    }
}
