//! A voter that restarts from corrupted slots.

use core::time::Duration;

use bruit_core::quorum::RosterChange;
use bruit_core::registers::RegisterRequest;
use bruit_core::{Broadcast, Command, ConfigError, Slot, Write};

use super::choices::Choices;
use super::voters::{CONTENDED_LOCK, Voters, roster};

const PATCHES_MAX: usize = 4;
const RUN_TIME: Duration = Duration::from_millis(1_500);

/// Runs the fuzz target `slots`. A voter restarts from corrupted slots. Either `Node::new` refuses a slot,
/// or the voter rejoins its cluster and executes commands.
///
/// # Panics
/// A node panics, violates an invariant, or sends a datagram that is unreadable or exceeds the MTU.
pub fn slots(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let first = choices.byte();
    let mut voters = match first {
        0xc0.. => Voters::with_registers(),
        0x90.. => Voters::with_trial(),
        _ if first & 1 == 0 => Voters::small(),
        _ => Voters::large(),
    };

    for _ in 0..PATCHES_MAX {
        if choices.is_empty() {
            break;
        }
        // Select the storage slot by the low four bits, so that adding a slot does not change the meaning of
        // most stored inputs. The highest bytes select the later slots.
        let byte = usize::from(choices.byte());
        let slot = *Slot::ALL.get(16 + (255 - byte)).unwrap_or(&Slot::ALL[byte % 16]);
        choices.patch(voters.disks[0].entry(slot).or_default());
    }

    if let Err(error) = voters.restart(0) {
        core::assert_matches!(
            error,
            ConfigError::Restored { .. } | ConfigError::OtherCluster { .. },
            "only the slots are invalid, but: {error}"
        );
        return;
    }

    if first & 2 != 0 {
        voters.command(0, Command::ChangeRoster(RosterChange::Force(roster())));
    }
    voters.run(RUN_TIME);

    voters.command(0, Command::Kv(vec![Write::put("k1", "w")]));
    voters.command(0, Command::Write(vec![Write::put("m", "w")]));
    voters.command(0, Command::Broadcast(Broadcast::new("t", b"w")));
    voters.command(0, Command::Lock(CONTENDED_LOCK.into()));
    voters.command(0, Command::Register(RegisterRequest::put("r0", "w")));
    voters.run(RUN_TIME);
}
