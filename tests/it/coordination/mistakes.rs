//! An operator's ordinary mistakes, at random, beside holders that keep running.
//!
//! Voters are wiped, restored from any earlier copy, started without their volumes and later with them, and given
//! outdated lists and wrong cluster names. Former voters are restored, and the voters change back to an earlier list.
//! Crashes, partitions and roster changes happen meanwhile. No lock may have
//! two holders, no token may fall, no write may be lost silently, and service must return, if necessary by the remedy
//! that health names.
//!
//! `BRUIT_MISTAKE_SEEDS=100..200` selects other seeds. With a single seed, the run prints its steps.

mod hosts;
mod ledger;
mod operator;

use core::ops::Range;
use std::collections::BTreeMap;

use operator::Operator;

fn search(default: Range<u64>) {
    let seeds = std::env::var("BRUIT_MISTAKE_SEEDS").map_or(default, |text| {
        let (start, end) = text.split_once("..").expect("a range such as 100..200");
        start.parse().expect("a number")..end.parse().expect("a number")
    });
    let is_verbose = seeds.end - seeds.start == 1;

    let mut counts = BTreeMap::<String, u64>::new();
    let mut failures = Vec::new();
    for seed in seeds.clone() {
        let mut operator = Operator::new(seed, is_verbose);
        match (operator.run(), operator.breach) {
            (Ok(()), _) => {}
            (Err(_), Some(breach)) => *counts.entry(format!("excused: {breach:?}")).or_default() += 1,
            (Err(violation), None) => failures.push(format!("seed {seed}: {violation}")),
        }
        for event in operator.events() {
            *counts.entry(event.to_owned()).or_default() += 1;
        }
    }

    println!("seeds of {seeds:?} with each event: {counts:#?}");
    assert!(failures.is_empty(), "{} seeds have failed:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn ordinary_mistakes_give_no_second_holder_and_lose_no_write() {
    search(0..6);
}

#[cfg(any(clippy, not(debug_assertions)))]
#[test]
#[ignore = "long"]
fn ordinary_mistakes_are_harmless_in_many_runs() {
    search(6..200);
}

#[cfg(any(clippy, not(debug_assertions)))]
#[test]
#[ignore = "deep"]
fn ordinary_mistakes_are_harmless_in_thousands_of_runs() {
    search(0..3_000);
}
