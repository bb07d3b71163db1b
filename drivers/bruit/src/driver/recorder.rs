//! Records the journal of a running node. After a write error, the node continues without a journal, and
//! recording resumes in a new segment once writes succeed again.

use std::path::PathBuf;
use std::time::Duration;

use bruit_core::{Action, Event, Node, Time};

use crate::base::trouble::Trouble;
use crate::disk::journal::{Journal, JournalError, PendingJournal};

/// The delay before recording is retried after a write error. The first event after the delay triggers the
/// retry, so no timer is needed.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The state of journal recording.
#[derive(Debug, Default)]
pub(super) enum Recorder {
    #[default]
    Off,
    Writing(Box<Journal>),
    Stopped {
        plan: Box<PendingJournal>,
        retry_at: Time,
    },
}

impl Recorder {
    /// Starts the journal of a node that has not handled any event. If the disk is full, recording starts
    /// later, and the returned [`Trouble`] reports the delay.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub(super) fn start(
        plan: PendingJournal,
        node: &Node,
        now: Time,
    ) -> Result<(Self, Option<Trouble>), JournalError> {
        match plan.begin(node) {
            Ok(journal) => Ok((Self::Writing(Box::new(journal)), None)),
            Err(error) if error.is_full_disk() => Ok((
                Self::Stopped { plan: Box::new(plan.delayed()), retry_at: now + RETRY_DELAY },
                Some(stop_report(&error)),
            )),
            Err(error) => Err(error),
        }
    }

    /// Prepares the record of an event that the node is about to handle. Call [`finish`](Self::finish)
    /// afterwards. If a stopped journal resumes with this event, returns the path of its new file.
    pub(super) fn begin(&mut self, event: &Event<'_>, now: Time, node: &Node) -> Option<PathBuf> {
        let resumed = self.try_resume(now, node);
        if let Self::Writing(journal) = self {
            journal.begin(event, now);
        }
        resumed
    }

    /// Tries to reopen a stopped journal once the retry delay has passed.
    fn try_resume(&mut self, now: Time, node: &Node) -> Option<PathBuf> {
        let Self::Stopped { plan, retry_at } = self else { return None };
        if now < *retry_at {
            return None;
        }
        *retry_at = now + RETRY_DELAY;

        if !plan.has_space() {
            return None;
        }
        let journal = plan.begin(node).ok()?;
        let path = journal.path().to_owned();
        *self = Self::Writing(Box::new(journal));
        Some(path)
    }

    /// Writes the record of the event and of the node's actions. Returns the error to report if the write
    /// fails.
    pub(super) fn finish<'a>(
        &mut self,
        actions: impl Iterator<Item = Action<'a>>,
        node: &Node,
        now: Time,
    ) -> Option<Trouble> {
        let Self::Writing(journal) = self else { return None };
        let error = journal.finish(actions, node).err()?;

        let Self::Writing(journal) = std::mem::take(self) else { return None };
        if !error.is_transient() {
            return Some(Trouble::Journal { error: format!("{error}; nothing more is recorded") });
        }
        *self = Self::Stopped { plan: Box::new(journal.stop()), retry_at: now + RETRY_DELAY };
        Some(stop_report(&error))
    }
}

fn stop_report(error: &JournalError) -> Trouble {
    Trouble::Journal { error: format!("{error}; nothing is recorded until writes succeed again") }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Boot, Config, NodeId, Outbox};

    use super::*;
    use crate::disk::journal::{Item, JournalSettings, replay_or_list};

    /// A node with its journal.
    struct RecordedNode {
        node: Node,
        recorder: Recorder,
        now: Time,
    }

    impl RecordedNode {
        fn start(dir: &std::path::Path) -> Self {
            let addr = "127.0.0.1:7000".parse().expect("an address");
            let boot = Boot::new(NodeId(1), "one", addr, 5, [3; 32]);
            let node = Node::new(boot.clone(), Config::local("test"), Time::ZERO).expect("valid");
            let plan = PendingJournal::new(JournalSettings::new(dir), boot, &node, Time::ZERO);
            let (recorder, trouble) = Recorder::start(plan, &node, Time::ZERO).expect("the journal starts");
            assert_eq!(trouble, None);
            Self { node, recorder, now: Time::ZERO }
        }

        /// Feeds 1 kB datagrams to the node, and returns the recorder's reports.
        fn feed(&mut self, datagrams: usize) -> Vec<String> {
            let mut reports = Vec::new();
            let mut out = Outbox::new();
            let from = "127.0.0.1:7001".parse().expect("an address");
            for _ in 0..datagrams {
                let event = Event::Datagram { from, bytes: &[7; 1_000] };
                out.clear();
                let resumed = self.recorder.begin(&event, self.now, &self.node);

                reports.extend(resumed.map(|path| Trouble::JournalAgain { path }.to_string()));
                self.node.handle_into(event, self.now, &mut out);
                reports.extend(
                    self.recorder.finish(out.iter(), &self.node, self.now).map(|trouble| trouble.to_string()),
                );
            }
            reports
        }
    }

    #[test]
    fn the_journal_resumes_once_the_disk_has_space_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut recorded = RecordedNode::start(dir.path());
        assert_eq!(recorded.feed(50), Vec::<String>::new());

        let Recorder::Writing(journal) = &mut recorded.recorder else { panic!("the journal has stopped") };
        journal.check_space = |_, _, _| Err(std::io::ErrorKind::StorageFull.into());
        let reports = recorded.feed(100);
        assert_eq!(reports.len(), 1, "{reports:?}");
        assert!(reports[0].contains("nothing is recorded until"), "{reports:?}");

        recorded.now = recorded.now + RETRY_DELAY;
        let reports = recorded.feed(100);
        assert_eq!(reports.len(), 1, "{reports:?}");
        assert!(
            reports[0].contains("resumed in") && reports[0].contains("journal-000003.bruit"),
            "{reports:?}"
        );
        drop(recorded);

        let mut events = 0;
        let read = replay_or_list(dir.path(), |item| events += u64::from(matches!(item, Item::Replayed(_))));
        let (report, listings) = read.expect("the replay matches");
        assert!((150..200).contains(&events), "{events} events");
        assert_eq!((report.segments, report.boots, listings.len()), (2, 1, 1));
        let reason = listings[0].reason().to_string();
        assert!(reason.starts_with("events are missing before") && reason.contains("000003"), "{reason}");
    }

    #[cfg(unix)]
    #[test]
    fn journal_recreates_its_removed_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("journal");
        let mut recorded = RecordedNode::start(&path);

        std::fs::remove_dir_all(&path).expect("removed");
        assert_eq!(recorded.feed(100).len(), 1, "the failure is reported once");

        recorded.now = recorded.now + RETRY_DELAY;
        assert_eq!(recorded.feed(100).len(), 1);

        drop(recorded);
        let (report, _) = replay_or_list(&path, |_| {}).expect("the replay matches");
        assert_eq!((report.segments, report.events), (1, 100));
    }
}
