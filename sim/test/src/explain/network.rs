//! Describes link faults and the contents of datagrams.

use bruit_core::wire;

use crate::base::span;
use crate::network::{Link, Loss, NetworkConfig};

/// Descriptions of the current link faults.
#[derive(Clone, Debug, Default)]
pub(super) struct LinkFaults(Vec<String>);

impl LinkFaults {
    /// Records new network settings. Returns a sentence if the link faults have changed.
    pub(super) fn change(&mut self, config: &NetworkConfig) -> Option<String> {
        let mut faults = describe_faults(&config.link);
        if !config.links.is_empty() || !config.zones.is_empty() {
            faults.push("some links have their own settings".into());
        }

        let before = core::mem::replace(&mut self.0, faults);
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

fn describe_faults(link: &Link) -> Vec<String> {
    let percent = |ppm: u32| format!("{} %", f64::from(ppm / 1_000) / 10.0);
    let mut faults = Vec::new();

    match link.loss {
        Loss::None => {}
        Loss::Independent { ppm } => faults.push(format!("{} of the datagrams may be lost", percent(ppm))),
        Loss::Bursts { ppm, .. } => {
            faults.push(format!("{} of the datagrams may be lost, in bursts", percent(ppm)));
        }
    }

    if link.duplicate_ppm > 0 {
        faults.push(format!("{} are duplicated", percent(link.duplicate_ppm)));
    }
    if link.reorder.ppm > 0 {
        let by = span::print(link.reorder.by);
        faults.push(format!("{} arrive {by} late", percent(link.reorder.ppm)));
    }
    if link.corrupt_ppm > 0 {
        faults.push(format!("{} are corrupted", percent(link.corrupt_ppm)));
    }
    if link.mtu < Link::default().mtu {
        faults.push(format!("datagrams larger than {} bytes are lost", link.mtu));
    }
    faults
}

/// Describes the messages in a datagram, without its header.
pub(super) fn contents(bytes: &[u8]) -> String {
    let Ok(datagram) = wire::describe(bytes) else { return format!("{} bytes", bytes.len()) };
    let text = datagram.to_string();
    text.split_once(": ").map_or_else(|| text.clone(), |(_, messages)| messages.to_owned())
}
