//! Runs the program as the tutorial does.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// An order: the member that has sent it, its queue and its number.
type Order = (usize, u16, u64);

struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

fn start(index: usize, variables: &[(&str, &str)], orders: Sender<Order>) -> Member {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orders"));
    command.current_dir(env!("CARGO_TARGET_TMPDIR"));
    let mut child =
        command.env_clear().envs(variables.iter().copied()).stdout(Stdio::piped()).spawn().unwrap();

    let lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
    std::thread::spawn(move || {
        for line in lines {
            if let Some((queue, order)) =
                line.strip_prefix("queue ").and_then(|rest| rest.split_once(": order "))
            {
                _ = orders.send((index, queue.parse().unwrap(), order.parse().unwrap()));
            }
        }
    });
    Member(child)
}

#[test]
fn one_member_works_in_development_mode() {
    let (sender, orders) = channel();
    let _member = start(0, &[("BRUIT_DEV", "1")], sender);
    assert_eq!(orders.recv_timeout(TIMEOUT).unwrap().2, 1);
}

#[test]
fn a_queue_continues_on_another_member_after_a_graceful_stop() {
    let (sender, orders) = channel();
    let members = [0, 1, 2].map(|index| start(index, &[("BRUIT_DEV", "3")], sender.clone()));

    let (owner, queue, first) = orders.recv_timeout(TIMEOUT).unwrap();
    assert!(Command::new("kill").arg(members[owner].0.id().to_string()).status().unwrap().success());

    let mut later = (0..200).map(|_| orders.recv_timeout(TIMEOUT).unwrap());
    let (_, _, next) = later.find(|(member, other, _)| *member != owner && *other == queue).unwrap();
    assert!(next > first);
}
