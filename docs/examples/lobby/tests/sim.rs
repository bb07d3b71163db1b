use bruit_test::{App, Context, testing::Test};
use lobby::{CLIENTS, Lobby};

fn client(app: &mut Lobby, cx: &mut Context<'_>) {
    let verb = ["topic", "say", "next", "who"][cx.random().position(4)];
    let request = format!("{verb} {}", cx.random().below(100));
    app.datagram(([192, 0, 2, 1], 9000).into(), CLIENTS, request.as_bytes(), cx);
}

pub fn lobby() -> Test<Lobby> {
    let test = bruit_test::check(Lobby::default).voters(3).lose_a_member().workload(client);
    test.finally("all show one topic", |run| run.apps().all(|a| run.apps().all(|b| a.topic == b.topic)))
        .finally("all are online", |run| {
            run.nodes().all(|(_, node)| node.kv().list("online/").count() == run.apps().count())
        })
}

#[test]
fn members_agree() {
    lobby().run();
}
