//! The program after the step "A member" of docs/tutorial.md.

use std::{env, error::Error, thread, time::Duration};

use bruit::{Bruit, Config, Notice};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::raise;

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (Some(name), Some(addr)) = (args.next(), args.next()) else {
        return Err("usage: orders NAME ADDRESS [ADDRESS OF ANOTHER MEMBER]...".into());
    };
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    let builder = Bruit::builder(name, Config::local("orders"));
    let (bruit, notices) = builder.start(addr)?;
    bruit.join(args)?;
    thread::spawn(move || {
        for notice in notices {
            if let Some(Notice::Member { change, member }) = notice.node() {
                println!("{} at {}: {change:?}", member.name, member.addr);
            }
        }
        raise(SIGTERM) // the member has stopped, so shut down the process
    });

    signals.forever().next();
    bruit.leave(Duration::from_secs(5))?;
    Ok(())
}
