//! A chat lobby with a topic, and a list of the members that are online.
//!
//! A client sends one datagram to any member: `say TEXT`, `topic TEXT`, `next` to wait for the next message, or `who`.

use std::net::SocketAddr;
use std::time::Duration;

use bruit::Notice;
use bruit::core::Write;
use bruit::host::{App, Context, Port};

pub const CLIENTS: Port = Port(1);
const WAITING_MAX: usize = 1_000;
const ROUND: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Lobby {
    /// A cache of the KV key `topic`.
    pub topic: String,
    waiting: Vec<SocketAddr>,
}

impl App for Lobby {
    fn start(&mut self, cx: &mut Context<'_>) {
        self.load_topic(cx);
        announce(cx);
        cx.wake_in(ROUND);
    }

    fn datagram(&mut self, client: SocketAddr, _: Port, bytes: &[u8], cx: &mut Context<'_>) {
        let line = String::from_utf8_lossy(bytes);
        let result = match line.trim().split_once(' ').unwrap_or((line.trim(), "")) {
            ("say", text) => cx.broadcast("chat", text).map(|_| "sent".into()),
            ("topic", text) => cx.kv([Write::put("topic", text)]).map(|_| "set".into()),
            ("who", _) => {
                Ok(format!("{} online; topic: {}", cx.node().kv().list("online/").count(), self.topic))
            }
            ("next", _) if self.waiting.len() < WAITING_MAX => return self.waiting.push(client),
            ("next", _) => Ok("error: too many clients".into()),
            _ => return, // two lobbies would otherwise answer each other's replies forever
        };

        let reply = result.unwrap_or_else(|rejected| format!("error: {rejected}"));
        cx.send(CLIENTS, client, reply.as_bytes());
    }

    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        match notice {
            Notice::Delivered { payload, .. } => {
                for client in self.waiting.drain(..) {
                    cx.send(CLIENTS, client, &payload);
                }
            }
            Notice::KvChanged if has_new_topic(cx) => self.load_topic(cx),
            _ => {}
        }
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        announce(cx); // the leader may have removed this member during a partition
        if cx.leader_token().is_some() {
            remove_absent_members(cx);
        }
        cx.wake_in(ROUND);
    }
}

impl Lobby {
    fn load_topic(&mut self, cx: &Context<'_>) {
        let entry = cx.node().kv().entry("topic");
        self.topic = entry.map_or_else(String::new, |entry| String::from_utf8_lossy(&entry.bytes).into());
    }
}

/// After too many changes at once, any key may have changed.
fn has_new_topic(cx: &mut Context<'_>) -> bool {
    cx.kv_changes().map_or(true, |changes| changes.iter().any(|change| change.key == "topic"))
}

/// Lists this member as online. If the write is rejected, the next round repeats it.
fn announce(cx: &mut Context<'_>) {
    let key = format!("online/{}", cx.id());
    if cx.node().kv().get(&key).is_none() {
        _ = cx.kv([Write::put(key, "yes")]);
    }
}

fn remove_absent_members(cx: &mut Context<'_>) {
    // A member with a bad link is hidden from `live_members`, but runs, and would list itself again.
    let running = cx.node().live_members().chain(cx.node().damped_members());
    let live: Vec<_> = running.map(|member| format!("online/{}", member.id)).collect();
    let listed: Vec<_> = cx.node().kv().list("online/").map(|entry| entry.key.into_owned()).collect();
    for key in listed.into_iter().filter(|key| !live.contains(key)) {
        _ = cx.kv([Write::delete(key)]);
    }
}
