//! A complete member in a mio loop: `mio_member NAME STATE_DIR ADDR [SEED]...`. The voters are a, b and c.
//! Each member requests the lock `job`. The holder broadcasts its name and writes it to the KV store.
#![expect(clippy::std_instead_of_core, reason = "the example uses std throughout")]

use std::collections::VecDeque;
use std::io::{self, ErrorKind::WouldBlock, Write as _};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{env, error::Error, fs, path::Path};

use bruit_core::{Action, Boot, Broadcast, Command, Config, ElectionMode, Event, Node, NodeId, Notice, Slot};
use bruit_core::{Time, Write, locks::LockState, quorum::Voters, state_file};
use mio::{Events, Interest, Poll, Token, net::UdpSocket};

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().skip(1).collect();
    let [name, dir, addr, seeds @ ..] = args.as_slice() else {
        return Err("usage: mio_member NAME STATE_DIR ADDR [SEED]...".into());
    };
    let seeds = seeds.iter().map(|seed| seed.parse()).collect::<Result<_, _>>()?;

    let mut socket = UdpSocket::bind(addr.parse()?)?;
    let dir = Path::new(dir);
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(1);
    let mut buffer = vec![0; 65_535];
    poll.registry().register(&mut socket, Token(0), Interest::READABLE)?;
    println!("listening on {}", socket.local_addr()?);

    let epoch = SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos().try_into()?;
    let mut boot = Boot::new(NodeId::from_name(name), name, socket.local_addr()?, epoch, random_seed()?);
    fs::create_dir_all(dir)?;
    for &slot in Slot::ALL {
        let path = dir.join(slot.file_name());
        boot.restore_file(slot, path.try_exists()?.then(|| fs::read(&path)).transpose()?.as_deref())?;
    }

    let mut config = Config::local("demo");
    config.election.mode = ElectionMode::Lease;
    config.election.durable = true;
    let mut node = Node::new(boot, config, now())?;

    let voters = Command::NameVoters(Voters::new(["a", "b", "c"]));
    for command in [voters, Command::Join { seeds }, Command::Lock("job".into())] {
        step(&mut node, Event::Command(command), &socket, dir)?;
    }

    loop {
        // Read before the tick, so that a late loop raises no false suspicion. The bound protects timers.
        let mut is_drained = false;
        for _ in 0..64 {
            let received = socket.recv_from(&mut buffer);
            is_drained = received.as_ref().is_err_and(|error| error.kind() == WouldBlock);
            let Ok((len, from)) = received else { break };
            step(&mut node, Event::Datagram { from, bytes: &buffer[..len] }, &socket, dir)?;
        }
        step(&mut node, Event::Tick, &socket, dir)?;

        // mio is edge-triggered, so sleep only if the socket is empty. An interrupted sleep is harmless.
        let sleep = node.next_wake().map(|at| at.since(now()));
        drop(poll.poll(&mut events, if is_drained { sleep } else { Some(Duration::ZERO) }));
    }
}

/// Handles an event, and then the events that its actions require.
fn step(node: &mut Node, event: Event<'_>, socket: &UdpSocket, dir: &Path) -> Result<(), Box<dyn Error>> {
    let mut events = VecDeque::from([event]);
    while let Some(event) = events.pop_front() {
        for action in node.handle(event, now()) {
            match action {
                Action::Send { to, bytes } => drop(socket.send_to(&bytes, to)), // the node retransmits
                Action::Store { slot, serial, bytes } => {
                    store(dir, slot, &state_file::encode(node.id(), slot, &bytes))?;
                    events.push_back(Event::Stored { slot, serial });
                }
                Action::Reseed => events.push_back(Event::Seed(random_seed()?)),
                Action::Notify(notice) => events.extend(react(node, &notice).into_iter().map(Event::Command)),
                Action::Answer(Err(rejected)) => eprintln!("rejected: {}", node.explain(&rejected)),
                Action::Answer(Ok(_)) | Action::WakeAt(_) => {}
            }
        }
    }
    Ok(())
}

/// The application. Real work would check `node.locks().token("job", now())` before each step.
fn react(node: &Node, notice: &Notice<'_>) -> Vec<Command> {
    println!("{notice:?}; holder = {:?}", node.kv().get("holder").map(String::from_utf8_lossy));
    let (Notice::Lock { state, .. }, Some(me)) = (notice, node.me()) else { return Vec::new() };
    let write = Write::put("holder", &*me.name);
    let message = Broadcast::new("job", &*me.name);
    match state {
        LockState::Held { .. } => vec![Command::Kv(vec![write]), Command::Broadcast(message)],
        LockState::Lost { .. } => vec![Command::Lock("job".into())], // only after the work has stopped
        LockState::Waiting { .. } | _ => Vec::new(),
    }
}

/// Replaces a file atomically and durably. A loop that must not block would do this in another thread.
fn store(dir: &Path, slot: Slot, bytes: &[u8]) -> io::Result<()> {
    let mut file = fs::File::create(dir.join("new"))?;
    file.write_all(bytes).and_then(|()| file.sync_all())?;
    fs::rename(dir.join("new"), dir.join(slot.file_name()))?;
    fs::File::open(dir)?.sync_all()
}

/// A monotonic clock that keeps running during a suspend. With `Instant`, a lock would outlive its expiry.
fn now() -> Time {
    #[cfg(target_os = "linux")]
    let since_boot = Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::Boottime)).ok();
    #[cfg(not(target_os = "linux"))]
    let since_boot = None::<Duration>;
    Time::ZERO + since_boot.expect("this clock needs Linux; `bruit_driver::Clock` supports other systems")
}

fn random_seed() -> Result<[u8; 32], getrandom::Error> {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map(|()| seed)
}
