//! The warning and the question before `bruit roster set --force` takes the vote from a running voter.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal};
use std::os::unix::net::UnixStream;

use bruit::core::MemberState;
use bruit::core::quorum::Roster;

use crate::base::failure::Failure;
use crate::base::format::state_name;
use crate::base::label::harmless;
use crate::base::output::warn;
use crate::client::connection::{Agent, RESPONSE_TIMEOUT};
use crate::protocol::{Reply, Request};

/// Warns if the roster drops running voters, and returns whether it does.
pub(super) fn warn_of_running_voters(stream: &UnixStream, next: &Roster) -> Result<bool, Failure> {
    let names = running_voters_not_in(stream, next)?;
    if !names.is_empty() {
        warn(&format!(
            "warning: this force drops voters that are running: {}. A lock can then have two holders, and new locks \
             pause. Use `bruit roster remove` for a running voter, and `bruit recover` for a lost majority",
            names.join(", ")
        ));
    }
    Ok(!names.is_empty())
}

fn running_voters_not_in(stream: &UnixStream, next: &Roster) -> Result<Vec<String>, Failure> {
    let exchange = |request| Agent::send(stream, &request)?.reply(Some(RESPONSE_TIMEOUT));
    let Reply::Members(members) = exchange(Request::Members {})? else { return Ok(Vec::new()) };
    // An agent without a roster refuses this request.
    let Ok(Reply::Roster(current)) = exchange(Request::Roster {}) else { return Ok(Vec::new()) };

    let live_states = [MemberState::Alive, MemberState::Suspect].map(state_name);
    let mut names = Vec::new();
    for (id, seat) in current.roster().nodes {
        let is_dropped = seat.voter && !next.nodes.get(&id).is_some_and(|seat| seat.voter);
        let entry = members.iter().find(|entry| entry.member.id == id.to_string());
        let runs = entry.is_some_and(|entry| {
            live_states.contains(&entry.member.state.as_str()) || entry.probation_ms.is_some()
        });
        if is_dropped && runs {
            names.push(harmless(&seat.name));
        }
    }
    names.sort();
    Ok(names)
}

/// Asks the user, if there is a terminal. Standard input may have held the roster.
pub(super) fn confirm() -> Result<(), Failure> {
    let Some(terminal) = File::open("/dev/tty").ok().filter(|_| io::stderr().is_terminal()) else {
        return Ok(());
    };

    warn("force the roster anyway? [y/N]");
    let mut answer = String::new();
    BufReader::new(terminal).read_line(&mut answer).map_err(Failure::refused)?;

    let agrees = matches!(answer.trim().to_lowercase().as_str(), "y" | "yes");
    if agrees { Ok(()) } else { Err(Failure::Refused("nothing was changed".to_owned())) }
}
