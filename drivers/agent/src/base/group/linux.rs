//! What a command has started, as `/proc` tells it (proc_pid_stat(5), proc_pid_environ(5)).

use std::collections::BTreeMap;
use std::fs;

/// A process that has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    parent: i32,
    group: i32,
    /// The time of its start, which tells it from a later process with its id.
    started: u64,
}

impl Process {
    fn of(id: i32) -> Option<Self> {
        Self::parse(&fs::read(format!("/proc/{id}/stat")).ok()?).filter(|(_, runs)| *runs).map(|(it, _)| it)
    }

    /// The process, and whether it runs.
    fn parse(stat: &[u8]) -> Option<(Self, bool)> {
        // Its name stands in brackets, and may have any bytes.
        let behind = stat.rsplit(|byte| *byte == b')').next()?;
        let fields: Vec<_> = str::from_utf8(behind).ok()?.split_whitespace().collect();
        let [state, parent, group, ..] = fields[..] else { return None };
        let (threads, started) = (*fields.get(17)?, fields.get(19)?.parse().ok()?);
        // The first thread is a zombie as well if it has ended before the others.
        let runs = !matches!(state, "Z" | "X") || threads != "1";
        Some((Self { parent: parent.parse().ok()?, group: group.parse().ok()?, started }, runs))
    }
}

/// The processes of a command, in whichever group.
pub(super) struct Offspring {
    group: i32,
    variables: [String; 2],
    /// Those that were found last, by id. They stay known when their parents end.
    known: BTreeMap<i32, Process>,
}

impl Offspring {
    pub(super) fn new(group: i32, variables: [(&str, &str); 2]) -> Self {
        let variables = variables.map(|(name, value)| format!("{name}={value}"));
        Self { group, variables, known: BTreeMap::new() }
    }

    /// Whether any of them runs. All processes of the machine are searched only once those that are known have ended.
    pub(super) fn runs(&mut self) -> bool {
        let runs =
            |(id, known): (&i32, &Process)| Process::of(*id).is_some_and(|now| now.started == known.started);
        if !self.known.iter().any(runs) {
            self.search();
        }
        !self.known.is_empty()
    }

    /// The ids of those that run outside the group of the command.
    pub(super) fn strays(&mut self) -> Vec<i32> {
        self.search();
        self.known.iter().filter(|(_, process)| process.group != self.group).map(|(id, _)| *id).collect()
    }

    fn search(&mut self) {
        let names = fs::read_dir("/proc").into_iter().flatten().flatten();
        let ids = names.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
        let others = ids.filter(|id| id.cast_unsigned() != std::process::id());
        let (mut found, mut rest): (BTreeMap<_, _>, BTreeMap<_, _>) =
            others.filter_map(|id| Some((id, Process::of(id)?))).partition(|(id, process)| {
                let is_known = self.known.get(id).is_some_and(|known| known.started == process.started);
                process.group == self.group || is_known || self.has_variables(*id)
            });
        while let Some(id) = rest.iter().find(|(_, it)| found.contains_key(&it.parent)).map(|(id, _)| *id) {
            found.extend(rest.remove_entry(&id));
        }
        self.known = found;
    }

    fn has_variables(&self, id: i32) -> bool {
        let all = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
        self.variables.iter().all(|one| all.split(|byte| *byte == 0).any(|other| other == one.as_bytes()))
    }
}

/// Whether the first process of a group was started by this one.
pub(crate) fn is_started_by(group: i32, process: Option<i32>) -> bool {
    let first = fs::read(format!("/proc/{group}/stat")).ok().and_then(|stat| Process::parse(&stat));
    first.is_some_and(|(first, _)| Some(first.parent) == process)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_read_whatever_its_name_and_a_zombie_has_ended() {
        let stat = |state: &str, threads: u32| {
            let fields = format!(" {state} 7 8 9 0 -1 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 4711 0\n");
            Process::parse(&[b"12 (a) R \xff)", fields.as_bytes()].concat())
        };
        let process = Process { parent: 7, group: 8, started: 4711 };
        assert_eq!(
            [stat("S", 1), stat("Z", 1), stat("Z", 2)],
            [true, false, true].map(|runs| Some((process, runs)))
        );
    }
}
