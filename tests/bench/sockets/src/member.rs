//! A member of a cluster that sends or receives broadcasts.

use std::error::Error;
use std::thread;
use std::time::{Duration, Instant};

use bruit::errors::Rejected;
use bruit::{Bruit, Config};

use crate::Options;
use crate::process::{Meter, Spent, answer, asked};

pub(crate) fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    let mut config = Config::local("sockets");
    if let Some(most) = options.bytes_max {
        config.broadcast.rate_bytes_max = most;
    }
    let (bruit, mut notices) = Bruit::bind("127.0.0.1:0", format!("{}", std::process::id()), config)?;
    thread::spawn(move || while notices.recv().is_some() {});
    bruit.start()?;
    asked()?;
    answer(bruit.local_addr());
    let line = asked()?;
    if line == "begin" { receive(&bruit, options) } else { send(&bruit, options, &line) }
}

fn receive(bruit: &Bruit, options: &Options) -> Result<(), Box<dyn Error>> {
    let is_slow = options.slow && std::env::var_os("SLOW").is_some();
    if is_slow {
        let node = bruit.clone();
        thread::spawn(move || {
            loop {
                node.read(|_| thread::sleep(Duration::from_millis(9)));
                thread::sleep(Duration::from_millis(1));
            }
        });
    }
    let meter = Meter::start()?;
    answer("");
    let (messages, until) = (asked()?.parse()?, Instant::now() + Duration::from_secs(30));
    let received = || bruit.stats().broadcasts_delivered;
    while received() < messages && Instant::now() < until {
        thread::sleep(Duration::from_millis(5));
    }
    answer(Spent { repeated: bruit.stats().broadcasts_duplicate, ..meter.read(received())? });
    asked().map(drop).map_err(Into::into)
}

fn send(bruit: &Bruit, options: &Options, others: &str) -> Result<(), Box<dyn Error>> {
    bruit.join(others.split(' '))?;
    while bruit.live_members().len() < options.members as usize {
        thread::sleep(Duration::from_millis(5));
    }
    // The others have met each other, too.
    thread::sleep(Duration::from_secs(1));
    answer("");
    asked()?;
    let meter = Meter::start()?;
    let end = Instant::now() + Duration::from_secs_f64(options.seconds);
    let mut messages = 0_u64;
    let mut payload = vec![0; options.bytes as usize];
    while Instant::now() < end {
        payload[..8].copy_from_slice(&messages.to_le_bytes());
        match bruit.broadcast("", payload.clone()) {
            Ok(_) => messages += 1,
            Err(Rejected::Busy { .. }) => thread::sleep(Duration::from_micros(200)),
            Err(error) => return Err(error.into()),
        }
        if let Some(rate) = options.rate {
            thread::sleep(
                Duration::from_secs_f64(messages as f64 / rate).saturating_sub(meter.read(0)?.took),
            );
        }
    }
    answer(meter.read(messages)?);
    asked()?;
    answer(meter.read(messages)?);
    asked().map(drop).map_err(Into::into)
}
