//! Parts of a plan that several generators use.

use core::time::Duration;

use super::{Act, Field, Setting};
use crate::base::{Index, Random};
use crate::kernel::{Op, Release};

/// The smallest cache that a member accepts with the default payload limit.
const CACHE_BYTES: u64 = 256 << 10;

/// Returns the setting and the broadcasts that fill every member's cache 1.4 times, starting at `at`.
#[doc(hidden)]
pub fn full_cache(node: Index, topic: &str, at: Duration, period: Duration) -> (Setting, Act) {
    let topic = topic.to_owned();
    let ops = vec![Op::Broadcast { node, topic, text: None, bytes: 8_000, count: 1, report: None }];
    let op = Op::Every { period, until: at + period * 46, ops };
    (Setting { field: Field::CacheBytesMax, value: CACHE_BYTES }, Act { at, op })
}

/// Picks the order in which a resumed process handles its inbox and its timers.
#[doc(hidden)]
pub fn release(random: &mut Random) -> Release {
    [Release::TimersFirst, Release::TimersFirst, Release::InboxFirst, Release::Random][random.position(4)]
}
