//! The troubles of the links in words, and the contents of datagrams.

use bruit_core::wire;

use crate::network::{Link, Loss, NetworkConfig};
use crate::span;

/// What the links do to datagrams at the moment, in words.
#[derive(Clone, Debug, Default)]
pub(super) struct Trouble(Vec<String>);

impl Trouble {
    /// Notes new settings of the network. Returns a sentence if the troubles differ.
    pub(super) fn change(&mut self, config: &NetworkConfig) -> Option<String> {
        let mut troubles = troubles(&config.link);
        if !config.links.is_empty() || !config.zones.is_empty() {
            troubles.push("some links have their own settings".into());
        }
        let before = core::mem::replace(&mut self.0, troubles);
        if before == self.0 {
            return None;
        }
        Some(if self.0.is_empty() {
            "the links are healthy again".into()
        } else {
            format!("on the links, {}", self.0.join("; "))
        })
    }
}

fn troubles(link: &Link) -> Vec<String> {
    let percent = |ppm: u32| format!("{} %", f64::from(ppm / 1_000) / 10.0);
    let mut all = Vec::new();
    match link.loss {
        Loss::None => {}
        Loss::Independent { ppm } => all.push(format!("{} of the datagrams may be lost", percent(ppm))),
        Loss::Bursts { ppm, .. } => {
            all.push(format!("{} of the datagrams may be lost, in bursts", percent(ppm)));
        }
    }
    if link.duplicate_ppm > 0 {
        all.push(format!("{} are duplicated", percent(link.duplicate_ppm)));
    }
    if link.reorder.ppm > 0 {
        let by = span::print(link.reorder.by);
        all.push(format!("{} arrive {by} late", percent(link.reorder.ppm)));
    }
    if link.corrupt_ppm > 0 {
        all.push(format!("{} are corrupted", percent(link.corrupt_ppm)));
    }
    if link.mtu < Link::default().mtu {
        all.push(format!("datagrams larger than {} bytes are lost", link.mtu));
    }
    all
}

/// The messages in a datagram, without its header.
pub(super) fn contents(bytes: &[u8]) -> String {
    let Ok(datagram) = wire::describe(bytes) else { return format!("{} bytes", bytes.len()) };
    let text = datagram.to_string();
    text.split_once(": ").map_or_else(|| text.clone(), |(_, messages)| messages.to_owned())
}
