//! The limits of network settings.

use super::range::{at_most, out_of_range};
use crate::base::{MILLION, span};
use crate::network::{Delay, Link, Loss, NetworkConfig};

pub(super) fn validate(network: &NetworkConfig) -> Result<(), String> {
    validate_link(&network.link)?;
    network.zones.iter().try_for_each(|zone| validate_link(&zone.link))?;
    network.links.iter().try_for_each(|pair| validate_link(&pair.link))
}

pub(super) fn validate_probability(key: &str, ppm: u32) -> Result<(), String> {
    at_most(key, ppm, MILLION as usize)
}

fn validate_link(link: &Link) -> Result<(), String> {
    match link.loss {
        Loss::Independent { ppm } => validate_probability("link.loss", ppm)?,
        Loss::Bursts { ppm, mean_burst } if ppm >= MILLION || mean_burst == 0 => {
            let value = format!("{ppm} ppm in bursts of {mean_burst}");
            return out_of_range("link.loss.bursts", value, "below 1000000 ppm, in bursts of at least 1");
        }
        Loss::None | Loss::Bursts { .. } => {}
    }

    validate_probability("link.duplicate_ppm", link.duplicate_ppm)?;
    validate_probability("link.corrupt_ppm", link.corrupt_ppm)?;
    validate_probability("link.reorder.ppm", link.reorder.ppm)?;

    if let Delay::Uniform { min, max } = link.delay
        && min > max
    {
        let range = format!("at most max, {}", span::print(max));
        return out_of_range("link.delay.uniform.min", span::print(min), range);
    }
    Ok(())
}
