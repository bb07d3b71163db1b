use {bruit_core::Notice, bruit_sim::{App, Context}};

#[derive(Debug, Default)]
struct Worker { active: bool }
impl App for Worker {
    fn start(&mut self, cx: &mut Context<'_>) { cx.lock("job").expect("a valid name"); }
    fn notice(&mut self, _: Notice<'_>, cx: &mut Context<'_>) { self.active = cx.token("job").is_some(); }
}

#[test]
fn the_job_survives_crashes_and_partitions() {
    bruit_sim::check(Worker::default).voters(3).seeds(0..10)
        .finally("one worker is active", |cluster| cluster.apps().filter(|app| app.active).count() == 1).run();
}
