use core::time::Duration;
use bruit_sim::{App, Context};

#[derive(Debug, Default)]
struct Worker { steps: u64 } // your application: here, a job that runs under a lock
impl App for Worker {
    fn start(&mut self, cx: &mut Context<'_>) { self.wake(cx); }
    fn wake(&mut self, cx: &mut Context<'_>) {
        if cx.node().locks().state("job").is_none() { _ = cx.lock("job"); } // also after a loss
        if cx.token("job").is_some() { self.steps += 1; } // check the token before each step
        cx.wake_in(Duration::from_secs(1));
    }
}

#[test]
fn the_job_survives_crashes_and_partitions() {
    bruit_sim::check(Worker::default).voters(3).seeds(0..3)
        .progress("the job runs", |cluster| cluster.apps().map(|app| app.steps).sum())
        .run();
}
