//! The journal of a node that runs. If it cannot be written, the node goes on without it, and the journal goes on
//! in a new segment once it can.

use std::path::PathBuf;
use std::time::Duration;

use bruit_core::{Action, Event, Node, Time};

use crate::journal::{Journal, JournalError, Plan};
use crate::trouble::Trouble;

/// The pause before a stopped journal is tried again. It is tried with an event, so that it wakes nobody.
const PAUSE: Duration = Duration::from_secs(10);

/// The journal, if there is one.
#[derive(Debug, Default)]
pub(super) enum Recorder {
    #[default]
    Off,
    Writing(Box<Journal>),
    Stopped {
        plan: Box<Plan>,
        again: Time,
    },
}

impl Recorder {
    /// Begins a journal with a node that has taken no event. On a full disk it begins later, which is told.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub(super) fn start(plan: Plan, node: &Node, now: Time) -> Result<(Self, Option<Trouble>), JournalError> {
        match plan.begin(node) {
            Ok(journal) => Ok((Self::Writing(Box::new(journal)), None)),
            Err(error) if error.is_full_disk() => Ok((
                Self::Stopped { plan: Box::new(plan.later()), again: now + PAUSE },
                Some(stopped(&error)),
            )),
            Err(error) => Err(error),
        }
    }

    /// Prepares the record of an event that the node is about to take. [`finish`](Self::finish) must follow.
    /// Returns the file if the journal goes on with it.
    pub(super) fn begin(&mut self, event: &Event<'_>, now: Time, node: &Node) -> Option<PathBuf> {
        let again = self.go_on(now, node);
        if let Self::Writing(journal) = self {
            journal.begin(event, now);
        }
        again
    }

    /// Tries a stopped journal again, if it is time.
    fn go_on(&mut self, now: Time, node: &Node) -> Option<PathBuf> {
        let Self::Stopped { plan, again } = self else { return None };
        if now < *again {
            return None;
        }
        *again = now + PAUSE;
        let journal = plan.has_room().then(|| plan.begin(node).ok())??;
        let path = journal.path().to_owned();
        *self = Self::Writing(Box::new(journal));
        Some(path)
    }

    /// Writes the record of the event with the actions of the node. Returns what to tell if that fails.
    pub(super) fn finish<'a>(
        &mut self,
        actions: impl Iterator<Item = Action<'a>>,
        node: &Node,
        now: Time,
    ) -> Option<Trouble> {
        let Self::Writing(journal) = self else { return None };
        let error = journal.finish(actions, node).err()?;
        let Self::Writing(journal) = std::mem::take(self) else { return None };
        if !error.may_pass() {
            return Some(Trouble::Journal { error: format!("{error}; nothing more is recorded") });
        }
        *self = Self::Stopped { plan: Box::new(journal.stop()), again: now + PAUSE };
        Some(stopped(&error))
    }
}

fn stopped(error: &JournalError) -> Trouble {
    Trouble::Journal { error: format!("{error}; nothing is recorded until writes succeed again") }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Boot, Config, NodeId, Outbox};

    use super::*;
    use crate::journal::{Item, JournalSettings, replay_or_list};

    /// A node with its journal.
    struct Recorded {
        node: Node,
        recorder: Recorder,
        now: Time,
    }

    impl Recorded {
        fn start(dir: &std::path::Path) -> Self {
            let addr = "127.0.0.1:7000".parse().expect("an address");
            let boot = Boot::new(NodeId(1), "one", addr, 5, [3; 32]);
            let node = Node::new(boot.clone(), Config::local("test"), Time::ZERO).expect("valid");
            let plan = Plan::new(JournalSettings::new(dir), boot, &node, Time::ZERO);
            let (recorder, trouble) = Recorder::start(plan, &node, Time::ZERO).expect("it begins");
            assert_eq!(trouble, None);
            Self { node, recorder, now: Time::ZERO }
        }

        /// Gives the node so many datagrams of a kilobyte, and returns what is told.
        fn take(&mut self, datagrams: usize) -> Vec<String> {
            let (mut told, mut out) = (Vec::new(), Outbox::new());
            let from = "127.0.0.1:7001".parse().expect("an address");
            for _ in 0..datagrams {
                let event = Event::Datagram { from, bytes: &[7; 1_000] };
                out.clear();
                let again = self.recorder.begin(&event, self.now, &self.node);
                told.extend(again.map(|path| Trouble::JournalAgain { path }.to_string()));
                self.node.handle_into(event, self.now, &mut out);
                told.extend(
                    self.recorder.finish(out.iter(), &self.node, self.now).map(|trouble| trouble.to_string()),
                );
            }
            told
        }
    }

    #[test]
    fn a_journal_that_stopped_goes_on_and_both_are_told_once_and_the_replay_names_the_gap() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut recorded = Recorded::start(dir.path());
        assert_eq!(recorded.take(50), Vec::<String>::new());
        let Recorder::Writing(journal) = &mut recorded.recorder else { panic!("it writes") };
        journal.ask = |_, _, _| Err(std::io::ErrorKind::StorageFull.into());
        let told = recorded.take(100);
        assert_eq!(told.len(), 1, "{told:?}");
        assert!(told[0].contains("nothing is recorded until"), "{told:?}");
        recorded.now = recorded.now + PAUSE;
        let told = recorded.take(100);
        assert_eq!(told.len(), 1, "{told:?}");
        assert!(told[0].contains("resumed in") && told[0].contains("journal-000003.bruit"), "{told:?}");
        drop(recorded);

        let mut events = 0;
        let read = replay_or_list(dir.path(), |item| events += u64::from(matches!(item, Item::Replayed(_))));
        let (report, others) = read.expect("the same");
        assert!((150..200).contains(&events), "{events} events");
        assert_eq!((report.segments, report.boots, others.len()), (2, 1, 1));
        let reason = others[0].reason().to_string();
        assert!(reason.starts_with("events are missing before") && reason.contains("000003"), "{reason}");
    }

    #[cfg(unix)]
    #[test]
    fn a_journal_whose_directory_is_removed_goes_on_in_a_new_one() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("journal");
        let mut recorded = Recorded::start(&path);
        std::fs::remove_dir_all(&path).expect("removed");
        assert_eq!(recorded.take(100).len(), 1, "it is told once");
        recorded.now = recorded.now + PAUSE;
        assert_eq!(recorded.take(100).len(), 1);
        drop(recorded);
        let (report, _) = replay_or_list(&path, |_| {}).expect("the same");
        assert_eq!((report.segments, report.events), (1, 100));
    }
}
