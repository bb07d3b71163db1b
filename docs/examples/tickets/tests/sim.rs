use std::time::Duration;

use tickets::Tickets;

pub fn tickets() -> bruit_test::testing::Test<Tickets> {
    let test = bruit_test::check(Tickets::default).voters(3).lose_a_member().workload(Tickets::random_order);

    // The creation of the registers needs all voters, so none may be lost before the first counter has opened.
    let test = test.warm_up(Duration::from_secs(5));

    test.always("no ticket is issued twice", |run| {
        let mut new = run.notes().iter().rev().take_while(|note| note.at == run.now());
        new.all(|note| run.notes().iter().filter(|other| other.text == note.text).count() == 1)
    })
    .finally("all counters are open", |run| run.apps().map(Tickets::open_counters).sum::<usize>() >= 4)
}

#[test]
fn tickets_are_unique() {
    tickets().run();
}
