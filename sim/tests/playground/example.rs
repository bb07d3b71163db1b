use bruit_core::{Notice, election::Leadership};
use bruit_sim::{App, Context};

#[derive(Debug, Default)]
struct Worker { active: bool } // your application: here, a job that runs on the leader
impl App for Worker {
    fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
        if let Notice::Leadership(now) = notice { self.active = matches!(now, Leadership::Leading { .. }); }
    }
}

#[test]
fn the_job_survives_crashes_and_partitions() {
    bruit_sim::check(Worker::default).voters(3).seeds(0..10)
        .finally("one worker is active", |cluster| cluster.apps().filter(|app| app.active).count() == 1)
        .run();
}
