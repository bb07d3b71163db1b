//! A replicated counter: any member can increment it, and all should show the same total.
//! This version has a deliberate bug, which its test finds.

pub mod mended;

/// What one member knows.
#[derive(Debug, Default)]
pub struct Counter {
    pub total: u64,
}

impl Counter {
    /// Somebody has added one.
    pub fn added(&mut self) {
        self.total += 1;
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::Notice;
    use bruit_sim::{App, Context};

    use super::Counter;

    impl App for Counter {
        fn start(&mut self, cx: &mut Context<'_>) {
            let kept = cx.read("total").and_then(|bytes| bytes.try_into().ok());
            self.total = kept.map_or(0, u64::from_le_bytes);
        }

        fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
            if let Notice::Delivered { .. } = notice {
                self.added();
                cx.write("total", self.total.to_le_bytes());
            }
        }
    }

    #[test]
    fn all_members_count_everything() {
        bruit_sim::check(Counter::default)
            .workload(|_, cx| {
                if cx.broadcast("add", "one").is_ok() {
                    cx.note("added one");
                }
            })
            .finally("all members show the total", |cluster| {
                cluster.apps().all(|counter| counter.total == cluster.notes().len() as u64)
            })
            .run();
    }
}
