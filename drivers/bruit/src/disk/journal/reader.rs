//! Replay: runs the node again from each segment's checkpoint, and compares the running hash after every
//! event (rule F7).
//!
//! The functions that deserialise a node are `#[inline]`, so that only applications that replay compile them.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bruit_core::{Action, Boot, Command, Event, KeyId, Keyring, Node, Outbox, Time};

use super::error::JournalError;
use super::frames::Frames;
use super::listing::{Entry, Listing};
use super::record::{EventRecord, Head, RunningHash, scope};
use super::{CRATE_VERSION, file_name, segments};

/// One replayed event and its outcome.
#[derive(Debug)]
pub struct Step<'a> {
    /// The number of the segment.
    pub segment: u32,
    /// The number of the event in the segment, from 1.
    pub number: u64,
    /// The time of the event.
    pub now: Time,
    /// The event.
    pub event: &'a Event<'a>,
    /// The actions that the node returned.
    pub actions: &'a Outbox,
    /// The node after the event.
    pub node: &'a Node,
}

/// The result of a replay in which all hashes matched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The number of segments replayed.
    pub segments: usize,
    /// The number of boots (runs of the member's process) that the segments cover.
    pub boots: usize,
    /// The number of events replayed.
    pub events: u64,
    /// The running hash at the end of the last segment.
    pub hash: u64,
    /// The number of segments that end in the middle of a record, because the process died during a write or
    /// is still writing.
    pub torn: usize,
}

/// One event of [`replay_or_list`].
#[derive(Debug)]
pub enum Item<'a> {
    /// The event was replayed.
    Replayed(&'a Step<'a>),
    /// Another version wrote the event, so it was read but not replayed.
    Listed(&'a Entry<'a>),
}

/// Replays all segments of a directory in order, and calls `each` after every event. A segment without events
/// counts as [torn](Report::torn).
///
/// # Errors
///
/// Fails if a segment is damaged or from another version, or if the replay diverges. [`replay_or_list`]
/// continues past such segments.
pub fn replay(dir: &Path, mut each: impl FnMut(&Step<'_>)) -> Result<Report, JournalError> {
    let mut replay = Replay::new(None);
    let mut empty_error = None;
    for_each_segment(dir, |number, path, bytes| {
        let (frames, head) = match open(path, bytes) {
            Err(error) if error.is_empty_segment() => {
                replay.report.torn += 1;
                empty_error = Some(error);
                return Ok(());
            }
            opened => opened?,
        };

        match written_by(&frames, head)? {
            CRATE_VERSION => replay.run(number, frames, head, &mut each),
            version => {
                let path = frames.path().to_owned();
                let found = version.to_owned();
                Err(JournalError::Version { path, found, ours: CRATE_VERSION })
            }
        }
    })?;

    match empty_error {
        Some(error) if replay.report.segments == 0 => Err(error),
        _ => Ok(replay.report),
    }
}

/// Replays the segments that this version wrote, and lists the events of the others without running a node.
///
/// Calls `each` after every event, in segment order. A damaged segment is replayed up to the damage. Returns
/// a report of the replay, which may be empty, and the segments that were not fully replayed.
///
/// # Errors
///
/// Fails if the directory cannot be read or the replay diverges.
pub fn replay_or_list(
    dir: &Path,
    each: impl FnMut(Item<'_>),
) -> Result<(Report, Vec<Listing>), JournalError> {
    replay_or_list_with(dir, None, each)
}

/// Like [`replay_or_list`], but with the encryption keys that the member used.
///
/// # Errors
///
/// Fails like [`replay_or_list`], or if a key is missing.
pub fn replay_or_list_with(
    dir: &Path,
    keys: Option<Keyring>,
    mut each: impl FnMut(Item<'_>),
) -> Result<(Report, Vec<Listing>), JournalError> {
    let mut replay = Replay::new(keys);
    let mut listings = Vec::new();
    let mut next = None;
    for_each_segment(dir, |number, path, bytes| {
        if next.replace(number.wrapping_add(1)).is_some_and(|next| next != number) {
            listings.push(Listing::gap(number, path.clone()));
        }

        let torn = replay.report.torn;
        match replay.run_or_list(number, path.clone(), bytes, &mut each) {
            Err(JournalError::Damaged { path, at, reason }) => {
                listings.push(Listing::damaged(number, path, at, reason));
            }
            Err(JournalError::Scopes(path)) => listings.push(Listing::without_scopes(number, path)),
            read => listings.extend(read?),
        }

        if replay.report.torn > torn {
            listings.push(Listing::torn(number, path));
        }
        Ok(())
    })?;

    Ok((replay.report, listings))
}

/// Reads the segments of a directory in order. `read` gets the number, the path and the bytes of each.
fn for_each_segment(
    dir: &Path,
    mut read: impl FnMut(u32, PathBuf, &[u8]) -> Result<(), JournalError>,
) -> Result<(), JournalError> {
    let numbers = segments(dir).map_err(|error| JournalError::io("list", dir, error))?;
    if numbers.is_empty() {
        return Err(JournalError::Empty(dir.to_owned()));
    }

    for number in numbers {
        let path = dir.join(file_name(number));
        let bytes = fs::read(&path).map_err(|error| JournalError::io("read", &path, error))?;
        read(number, path, &bytes)?;
    }
    Ok(())
}

/// Opens a segment. Returns a reader of the remaining frames, and the serialised header.
fn open(path: PathBuf, bytes: &[u8]) -> Result<(Frames<'_>, &[u8]), JournalError> {
    let mut frames = Frames::open(path, bytes)?;
    let head = frames.required_frame()?;
    Ok((frames, head))
}

/// Returns the version that wrote a segment, which is the first header field in every version.
fn written_by<'a>(frames: &Frames<'_>, head: &'a [u8]) -> Result<&'a str, JournalError> {
    let version = postcard::take_from_bytes::<&str>(head);
    version.map(|(version, _)| version).map_err(|_| frames.damaged("the head is unreadable"))
}

/// A replay of several segments.
#[derive(Debug)]
struct Replay {
    report: Report,
    previous: Option<PreviousSegment>,
    /// The member's encryption keys.
    keys: Keyring,
}

/// The replay state at the end of the previous segment.
#[derive(Debug)]
struct PreviousSegment {
    boot: Boot,
    /// The number of the segment that continues from this state. `None` if the replay was incomplete.
    next: Option<u32>,
    hash: RunningHash,
    /// The replayed node, if it has IPv6 addresses with scope ids. The replay continues with this node,
    /// because the checkpoint in the next segment lacks scope ids.
    node: Option<Node>,
}

impl Replay {
    fn new(keys: Option<Keyring>) -> Self {
        let keys = keys.unwrap_or_else(|| Keyring::from(Vec::new()));
        Self { report: Report::default(), previous: None, keys }
    }

    /// Replays a segment. If another version wrote the segment, only lists its events.
    #[inline]
    fn run_or_list(
        &mut self,
        number: u32,
        path: PathBuf,
        bytes: &[u8],
        each: &mut impl FnMut(Item<'_>),
    ) -> Result<Option<Listing>, JournalError> {
        let is_of_this_build = Segment::is_readable(path.clone(), bytes)?;
        let (frames, head) = open(path, bytes)?;

        match written_by(&frames, head)? {
            CRATE_VERSION if is_of_this_build => {
                self.run(number, frames, head, &mut |step| each(Item::Replayed(step)))?;
                Ok(None)
            }
            version => Listing::read(frames, version, number, |entry| each(Item::Listed(entry))).map(Some),
        }
    }

    #[inline]
    fn run(
        &mut self,
        number: u32,
        frames: Frames<'_>,
        head: &[u8],
        each: &mut impl FnMut(&Step<'_>),
    ) -> Result<(), JournalError> {
        let mut segment = Segment::open(frames, head)?;
        match self.previous.take().filter(|previous| previous.boot == segment.head.boot) {
            Some(PreviousSegment { next, hash, node, .. }) if next == Some(number) => {
                segment.check_continuity(hash)?;
                if let Some(node) = node {
                    segment.node = node;
                    segment.has_scopes = true;
                    segment.lost_scopes = false;
                }
            }
            Some(_) => {}
            None => self.report.boots += 1,
        }

        segment.node.restore_keys(&self.keys).map_err(|key| segment.missing_key(key))?;
        let run = segment.run(number, &self.keys, &mut self.report.events, each);

        self.report.segments += 1;
        self.report.torn += usize::from(segment.frames.torn);
        self.report.hash = segment.hash.0;

        let is_complete = run.is_ok() && !segment.frames.torn;
        self.previous = Some(PreviousSegment {
            boot: segment.head.boot,
            next: if is_complete { number.checked_add(1) } else { None },
            hash: segment.hash,
            node: (segment.has_scopes && !segment.lost_scopes).then_some(segment.node),
        });
        run
    }
}

#[derive(Debug)]
struct Segment<'a> {
    frames: Frames<'a>,
    head: Head,
    node: Node,
    hash: RunningHash,
    /// Whether the node knows IPv6 addresses with a scope id.
    has_scopes: bool,
    /// Whether the node was restored from a checkpoint, which stores no scope ids.
    lost_scopes: bool,
}

impl<'a> Segment<'a> {
    /// Returns whether the header and the serialised node of a segment can be decoded. This can fail even if
    /// the version matches, because another build may have written the segment.
    #[inline]
    fn is_readable(path: PathBuf, bytes: &[u8]) -> Result<bool, JournalError> {
        let (mut frames, head) = open(path, bytes)?;
        // A truncated or damaged node is reported later, when it is deserialised.
        let has_node = frames.required_frame().map_or(true, |node| Node::from_bytes(node).is_some());
        Ok(Head::read(head).is_some() && has_node)
    }

    /// Reads the header and the serialised node of a segment that this version wrote.
    #[inline]
    fn open(mut frames: Frames<'a>, head: &[u8]) -> Result<Self, JournalError> {
        let head = Head::read(head).ok_or_else(|| frames.damaged("the head is unreadable"))?;
        let node = frames.required_frame()?;
        let mut node = Node::from_bytes(node).ok_or_else(|| frames.damaged("the node is unreadable"))?;
        let hash = RunningHash(head.hash);

        let has_scopes = scope(head.boot.addr) != 0;
        if has_scopes && head.hash == 0 {
            // The first segment of a boot starts with a new node. Recreating that node restores the scope id
            // of its address.
            let recreated =
                Node::with_layers(node.layers(), head.boot.clone(), head.config.clone(), head.started);
            node = recreated.map_err(|_| frames.damaged("the boot parameters are invalid"))?;
        }

        let lost_scopes = head.hash != 0;
        Ok(Self { frames, head, node, hash, has_scopes, lost_scopes })
    }

    /// Checks that the segment starts with the final hash of the previous segment.
    fn check_continuity(&self, previous: RunningHash) -> Result<(), JournalError> {
        self.check_hash(0, self.hash.0, previous.0)
    }

    fn missing_key(&self, key: KeyId) -> JournalError {
        JournalError::Key { path: self.frames.path().to_owned(), key }
    }

    fn check_hash(&self, event: u64, written: u64, replayed: u64) -> Result<(), JournalError> {
        if written == replayed {
            return Ok(());
        }
        Err(JournalError::Diverged { path: self.frames.path().to_owned(), event, written, replayed })
    }

    /// Replays all events, and counts them in `events`.
    #[inline]
    fn run(
        &mut self,
        segment: u32,
        keys: &Keyring,
        events: &mut u64,
        each: &mut impl FnMut(&Step<'_>),
    ) -> Result<(), JournalError> {
        let mut out = Outbox::new();
        let mut number = 0;
        while let Some((body, written)) = self.frames.record()? {
            number += 1;
            let (now, event): (Time, EventRecord<'a>) =
                postcard::from_bytes(body).map_err(|_| self.frames.damaged("a record is unreadable"))?;
            self.has_scopes |= event.has_scopes();

            let mut event = event.into_event();
            if let Event::Command(Command::SetKeyring(keyring)) = &mut event {
                keyring.restore_keys(keys).map_err(|key| self.missing_key(key))?;
            }

            out.clear();
            self.node.handle_into(event.clone(), now, &mut out);
            self.hash.absorb(out.iter());

            if written != self.hash.0 && self.lost_scopes && (self.has_scopes || sends_without_scope(&out)) {
                return Err(JournalError::Scopes(self.frames.path().to_owned()));
            }
            self.check_hash(number, written, self.hash.0)?;

            *events += 1;
            each(&Step { segment, number, now, event: &event, actions: &out, node: &self.node });
        }
        Ok(())
    }
}

/// Returns whether the node sends to a link-local address without a scope id, which no socket accepts.
fn sends_without_scope(out: &Outbox) -> bool {
    let lacks_scope = |to: SocketAddr| matches!(to, SocketAddr::V6(to) if to.ip().is_unicast_link_local() && to.scope_id() == 0);
    out.iter().any(|action| matches!(action, Action::Send { to, .. } if lacks_scope(to)))
}
