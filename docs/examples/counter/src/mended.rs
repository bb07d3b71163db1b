//! The counter without the bug. A member that is down misses broadcasts, so this version does not use them.
//! Each member keeps its own count on disk and in its member map, and the total is the sum over all maps.

/// One member's share of the counter.
#[derive(Debug, Default)]
pub struct Counter {
    pub own: u64,
    /// The sum over all members.
    pub total: u64,
}

#[cfg(test)]
mod tests {
    use bruit_core::Notice;
    use bruit_sim::{App, Context};

    use super::Counter;

    fn number(bytes: &[u8]) -> u64 {
        bytes.try_into().map_or(0, u64::from_le_bytes)
    }

    impl Counter {
        fn publish(&mut self, cx: &mut Context<'_>) {
            cx.put("added", self.own.to_le_bytes()).expect("the value fits");
            self.sum(cx);
        }

        fn sum(&mut self, cx: &Context<'_>) {
            let values = cx.node().store().values("added");
            self.total = values.map(|value| number(&value.bytes)).sum();
        }
    }

    impl App for Counter {
        fn start(&mut self, cx: &mut Context<'_>) {
            self.own = cx.read("own").map_or(0, number);
            self.publish(cx);
        }

        fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
            if let Notice::StoreChanged = notice {
                self.sum(cx);
            }
        }

        /// Publishes and confirms an increment only after it is durable.
        fn written(&mut self, _: &str, cx: &mut Context<'_>) {
            self.publish(cx);
            cx.note("added one");
        }
    }

    #[test]
    fn all_members_count_everything() {
        bruit_sim::check(Counter::default)
            .workload(|counter, cx| {
                counter.own += 1;
                cx.write("own", counter.own.to_le_bytes());
            })
            .finally("all members show the total", |cluster| {
                cluster.apps().all(|counter| counter.total == cluster.notes().len() as u64)
            })
            .run();
    }
}
