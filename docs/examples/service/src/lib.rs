//! Decides which order to send next. This logic uses no clock, socket or thread, so it can be simulated.

/// The next action for the lock holder.
#[derive(Debug)]
pub enum Step {
    /// Send the order with this number.
    Send(u64),
    /// Record in the KV store that all orders up to this one have been sent.
    Tell(u64),
}

/// Sends the orders 1, 2, 3 and so on, each at least once.
#[derive(Debug, Default)]
pub struct Job {
    sending: Option<u64>,
}

impl Job {
    /// Returns the next step. `sent` is the last order number recorded in the KV store.
    pub fn next(&mut self, sent: Option<&[u8]>) -> Step {
        let sent: u64 = sent.and_then(|text| str::from_utf8(text).ok()?.parse().ok()).unwrap_or(0);
        match self.sending.take() {
            None => Step::Send(*self.sending.insert(sent + 1)),
            Some(order) => Step::Tell(order),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use bruit::{Config, Write};
    use bruit_sim::{App, Context};

    use super::{Job, Step};

    /// A simulated member, equivalent to `work` in `main.rs`.
    #[derive(Debug, Default)]
    struct Member {
        job: Job,
        sending: Option<u64>,
    }

    impl App for Member {
        fn start(&mut self, cx: &mut Context<'_>) {
            self.wake(cx);
        }

        fn wake(&mut self, cx: &mut Context<'_>) {
            cx.wake_in(Duration::from_secs(1));
            if cx.node().locks().state("orders").is_none() {
                let _ = cx.lock("orders"); // after an error, the next wake tries again
            }
            if cx.token("orders").is_none() {
                *self = Self::default();
                return;
            }
            if let Some(order) = self.sending.take() {
                cx.note(order.to_string()); // sending took one second
            }
            while self.sending.is_none() {
                match self.job.next(cx.node().kv().get("orders/sent")) {
                    Step::Send(order) => self.sending = Some(order),
                    Step::Tell(order) => {
                        cx.kv([Write::put("orders/sent", order.to_string())]).expect("the value fits");
                    }
                }
            }
        }
    }

    #[test]
    fn no_order_is_left_out() {
        bruit_sim::check(Member::default)
            .config(Config::local("orders"))
            .voters(3)
            .stress()
            .within(Duration::from_secs(20))
            .finally("orders are sent, and none is left out", |cluster| {
                let sent: BTreeSet<u64> =
                    cluster.notes().iter().filter_map(|note| note.text.parse().ok()).collect();
                sent.last() == Some(&(sent.len() as u64))
            })
            .run();
    }
}
