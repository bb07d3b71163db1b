//! A service whose lock holder issues consecutive invoice numbers.

use std::error::Error;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bruit::tokio::{Bruit, Config};
use bruit_sim::tokio::{Host, Test, check};
use tokio::select;
use tokio::time::sleep;

#[derive(Clone, Copy, Debug)]
pub(super) struct Behaviour {
    pub(super) checks_token: bool,
    pub(super) drops_guard_early: bool,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    token: u64,
    last: u64,
    duplicates: u64,
}

/// Reads the last number, and writes the next one half a second later.
async fn issue(ledger: &Mutex<Ledger>, token: u64, behaviour: Behaviour) {
    let number = {
        let mut ledger = ledger.lock().unwrap();
        ledger.token = ledger.token.max(token);
        ledger.last + 1
    };
    sleep(Duration::from_millis(500)).await;

    let mut ledger = ledger.lock().unwrap();
    if token >= ledger.token || !behaviour.checks_token {
        ledger.duplicates += u64::from(number <= ledger.last);
        ledger.last = number;
    }
}

async fn run(host: Host, ledger: Arc<Mutex<Ledger>>, behaviour: Behaviour) -> Result<(), Box<dyn Error>> {
    let config = Config::local("invoices");
    let builder = Bruit::builder(host.name(), config).voters(["n1", "n2", "n3"]).state_dir("state");
    let (bruit, _) = builder.start(host.addr()).await?;
    bruit.join(host.seeds())?;

    let mut shutdown = pin!(host.shutdown());
    'serving: loop {
        let lock = select! { biased;
            () = &mut shutdown => break,
            lock = bruit.acquire("invoices", Duration::MAX) => lock?,
        };

        while let Some(token) = lock.token() {
            let mut invoice = pin!(issue(&ledger, token, behaviour));
            select! { biased;
                () = &mut invoice => {}
                () = &mut shutdown => {
                    if behaviour.drops_guard_early {
                        drop(lock);
                    }
                    invoice.await;
                    break 'serving;
                }
            }
        }
    }

    bruit.leave(Duration::from_secs(5)).await?;
    Ok(())
}

pub(super) fn test(behaviour: Behaviour) -> Test<Arc<Mutex<Ledger>>> {
    check(Arc::default, move |host, ledger| run(host, ledger, behaviour))
        .always("no number is issued twice", |run| run.state().lock().unwrap().duplicates == 0)
        .progress("invoices are issued", |run| run.state().lock().unwrap().last)
}
