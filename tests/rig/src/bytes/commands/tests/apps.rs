//! An application may pass any command from any callback.

use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::requests::ShardRequest;
use bruit_core::shards::ShardSet;
use bruit_core::{Config, Notice};

use crate::bytes::commands::{Arguments, COMMAND_CODE_COUNT, Choices, command};
use crate::faults::Kind;
use bruit_sim::{App, Context, Port, check};

/// Passes the command with this code from each callback.
#[derive(Debug)]
struct Commander {
    code: u8,
    /// Whether the next notice passes the command. The command can cause another notice.
    reacts: bool,
}

impl Commander {
    fn pass(&self, cx: &mut Context<'_>) {
        let bytes = [vec![self.code], cx.random().bytes(2)].concat();
        let command = command(&mut Arguments(Choices::new(&bytes)), cx.node());
        drop(cx.command(command.expect("the code is in use")));
    }
}

impl App for Commander {
    fn start(&mut self, cx: &mut Context<'_>) {
        drop(cx.open_shards(ShardSet::new("set", 1)));
        self.wake(cx);
    }

    fn notice(&mut self, _: Notice<'_>, cx: &mut Context<'_>) {
        if core::mem::take(&mut self.reacts) {
            self.pass(cx);
        }
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        self.pass(cx);
        // The second request to an owner waits for an immediate tick.
        for key in ["one", "two"] {
            drop(cx.request(ShardRequest::new("set", key, "")));
        }

        self.reacts = true;
        cx.write("file", "");
        cx.send(Port(1), cx.node().addr(), b"");
        cx.wake_in(Duration::from_secs(2));
    }

    fn datagram(&mut self, _: SocketAddr, _: Port, _: &[u8], cx: &mut Context<'_>) {
        self.pass(cx);
    }

    fn written(&mut self, _: &str, cx: &mut Context<'_>) {
        self.pass(cx);
    }

    fn on_shutdown(&mut self, cx: &mut Context<'_>) {
        self.pass(cx);
    }
}

fn run(code: u8, input: &[u8]) {
    let test = check(move || Commander { code, reacts: true }).config(Config::lan("test")).voters(3);
    test.faults([Kind::Leaves]).workload(|app, cx| app.pass(cx)).shrink_for(Duration::ZERO).run_bytes(input);
}

#[test]
fn an_application_may_send_requests_from_its_timer() {
    run(44, &[9, 32]);
}

#[test]
#[ignore = "long"]
fn an_application_may_pass_every_command_from_every_callback() {
    for code in 0..COMMAND_CODE_COUNT {
        // A client request, and then a rolling restart.
        run(code, &[0, 0, 15, 0, 0]);
    }
}
