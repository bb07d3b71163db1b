//! A validated member that forges register messages, and voters that restart from damaged register slots.

use core::time::Duration;

use bruit_core::registers::{Fence, Recovery, RegisterRequest};
use bruit_core::wire::{Message, RegisterBatch};
use bruit_core::{Command, ConfigError, Expect, NodeId, Slot, Write};

use super::choices::Choices;
use super::voters::{Route, VOTERS, Voters};

const STEPS_MAX: usize = 32;
/// The edges of the range of ballot rounds and log indexes, and of their type.
const EXTREME_NUMBERS: [u64; 6] = [0, 1, (7 << 61) - 2, (7 << 61) - 1, 7 << 61, u64::MAX];

/// Runs the fuzz target `registers`. In a cluster whose registers serve requests, members send altered copies
/// of real register messages with the right origin, and restart from damaged register slots.
///
/// # Panics
/// A node panics, violates an invariant, ticks endlessly, or sends too many or oversized datagrams.
pub fn registers(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut voters = Voters::with_registers();

    for _ in 0..STEPS_MAX {
        if choices.is_empty() {
            break;
        }
        match choices.byte() % 16 {
            0..8 => forge(&mut voters, &mut choices),
            8 | 9 => voters.command(choices.position(VOTERS.into()), command(&mut choices)),
            10 => flood(&mut voters, &mut choices),
            // A short step leaves rounds and transfers unfinished, so that forged messages can join them.
            11..14 => voters.run(Duration::from_millis(u64::from(choices.byte() % 16))),
            14 => voters.run(Duration::from_millis(u64::from(choices.byte()) * 16)),
            _ => restart_damaged(&mut voters, &mut choices),
        }
    }

    voters.command(0, Command::Register(RegisterRequest::put("r0", "w")));
    voters.run(Duration::from_secs(1));
}

/// Submits so many long writes that the leader enlarges and overlaps its rounds, or refuses some.
fn flood(voters: &mut Voters, choices: &mut Choices<'_>) {
    let within = Duration::from_millis(1 << (choices.byte() % 12));
    for number in 0..usize::from(choices.byte() % 80) {
        let bytes = if number % 8 == 7 { 6_000 } else { 950 };
        let request = RegisterRequest::put(format!("f{number}"), vec![1; bytes]);
        voters.command(number % usize::from(VOTERS), Command::RegisterWithin { request, within });
    }
}

/// Alters the latest message of some type, and delivers it on its own route or on another.
fn forge(voters: &mut Voters, choices: &mut Choices<'_>) {
    let sample = voters.register_samples.iter().nth(choices.position(voters.register_samples.len()));
    let (&(_, mut route), body) = sample.expect("the voters have used the registers");
    let mut body = body.clone();
    for _ in 0..choices.position(4) {
        alter(&mut body, choices);
    }

    if choices.byte() % 4 == 3 {
        let from = choices.position(VOTERS.into());
        route = Route { from, to: (from + 1 + choices.position(2)) % usize::from(VOTERS) };
    }

    // The length is a varint of one or two bytes.
    let [low, high] = [body.len() & 0x7f, body.len() >> 7].map(|bits| bits.to_le_bytes()[0]);
    let mut framed = if high == 0 { vec![low] } else { vec![low | 0x80, high] };
    framed.extend(body);

    let origin = voters.nodes[route.to].quorum().generation().origin();
    let mut encoded = Vec::new();
    Message::from(RegisterBatch::new(origin, &framed)).encode(&mut encoded);
    voters.inject(route, &encoded);
}

/// Changes one field. Most fields are 64-bit numbers that follow up to two tag bytes.
fn alter(bytes: &mut Vec<u8>, choices: &mut Choices<'_>) {
    let kind = choices.byte() % 4;
    if kind == 0 {
        return choices.patch(bytes);
    }

    let at = choices.position(bytes.len().min(128) / 8) * 8 + [1, 1, 2, 0][choices.position(4)];
    let Some(field) = bytes.get_mut(at..).and_then(<[u8]>::first_chunk_mut) else { return };
    let number = match kind {
        1 => EXTREME_NUMBERS[choices.position(EXTREME_NUMBERS.len())],
        _ => u64::from_le_bytes(*field).wrapping_add_signed([1, 2, -1, 1 << 32][choices.position(4)]),
    };
    *field = number.to_le_bytes();
}

fn restart_damaged(voters: &mut Voters, choices: &mut Choices<'_>) {
    let index = choices.position(VOTERS.into());
    for slot in [Slot::Registers, Slot::RegistersLog] {
        let content = voters.disks[index].entry(slot).or_default();
        match choices.byte() % 4 {
            0 => {}
            1 => content.clear(),
            _ => alter(content, choices),
        }
    }

    if let Err(error) = voters.restart(index) {
        let is_register_slot =
            matches!(error, ConfigError::Restored { slot: Slot::Registers | Slot::RegistersLog });
        assert!(is_register_slot, "only the register slots are invalid, but: {error}");
    }
}

fn command(choices: &mut Choices<'_>) -> Command {
    let key = format!("r{}", choices.position(4));
    Command::Register(match choices.byte() % 18 {
        0 => RegisterRequest::get(key),
        1 => RegisterRequest::list(""),
        2 => {
            let within = Duration::from_millis(choices.byte().into());
            return Command::RegisterWithin { request: RegisterRequest::put(key, "t"), within };
        }
        3 => RegisterRequest::put(key, vec![1; 958]),
        4 => RegisterRequest::put(key, "v").expect(Expect::Nothing),
        5 => RegisterRequest::put(key, "v").fenced(Fence::leader(choices.byte().into())),
        6 => RegisterRequest::delete(key),
        7 => return Command::RecoverRegisters(Recovery::Latest),
        8 => return Command::RecoverRegisters(Recovery::From(NodeId(1))),
        9 => return Command::RecoverRegisters(Recovery::Empty),
        10 => return Command::Resign,
        11 => return Command::Stand,
        12 => RegisterRequest::put(key, vec![1; 5_000]),
        13 => RegisterRequest::write([
            Write::put(key, "v").expect(Expect::Nothing),
            Write::put("r", vec![1; 2_000]),
        ]),
        14 => RegisterRequest::list_first("", 1),
        16 => RegisterRequest::write([
            Write::delete_prefix("r"),
            Write::check("x", Expect::Nothing),
            Write::put(key, "v"),
        ]),
        17 => RegisterRequest::list_after("r", key, 2),
        _ => return Command::WatchRegisters(key),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_reaches_enlarged_rounds() {
        let mut voters = Voters::with_registers();
        flood(&mut voters, &mut Choices::new(&[11, 79]));
        voters.run(Duration::from_secs(1));
        assert!(voters.nodes.iter().any(|node| node.stats().register_rounds_enlarged > 0));
    }

    #[test]
    fn forged_register_message_reaches_the_replica() {
        const PREPARE: u8 = 3;
        let mut voters = Voters::with_registers();
        let before = voters.disks.clone();
        let sample = voters.register_samples.keys().position(|((tag, _), _)| *tag == PREPARE);
        let sample = sample.expect("a term starts with a Prepare").to_le_bytes()[0];

        // These choices raise the ballot round, so that the receiver stores a new promise.
        forge(&mut voters, &mut Choices::new(&[sample, 1, 2, 0, 0, 0]));
        assert!(voters.disks != before);
    }
}
