//! A service that never issues a ticket number twice. Each of its four counters is a shard with a fenced register.
//!
//! A client sends a datagram to any member. Its first byte is a key, which selects the counter, and its second byte is the
//! number of tickets, 1 to 4. The response lists the tickets, such as `2-17 2-18`, or starts with `error`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use bruit::coordination::ShardChange;
use bruit::core::registers::{self, RegisterError, RegisterRequest, RegisterResponse};
use bruit::core::requests::{RequestFailure, RequestId, RequestReply, ShardRequest};
use bruit::host::{App, Context, Port};
use bruit::{Notice, ShardSet};

const SET: &str = "counters";
const COUNTERS: u16 = 4;
const CLIENT_PORT: Port = Port(1);
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub struct Tickets {
    /// The clients whose orders this member has sent to an owner.
    clients: BTreeMap<RequestId, SocketAddr>,
    /// The last stored number of each counter that this member owns and has read.
    last: BTreeMap<u16, u64>,
    /// The register request in flight for each counter: a read, or the write for a sale.
    pending: BTreeMap<u16, (registers::RequestId, Option<Sale>)>,
}

#[derive(Debug)]
struct Sale {
    order: RequestId,
    numbers: RangeInclusive<u64>,
}

impl App for Tickets {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.open_shards(ShardSet::new(SET, COUNTERS)).expect("the set is valid");
    }

    fn datagram(&mut self, client: SocketAddr, _: Port, bytes: &[u8], cx: &mut Context<'_>) {
        let (key, payload) = bytes.split_at(bytes.len().min(1));
        match cx.request(ShardRequest::new(SET, key, payload)) {
            Ok(order) => _ = self.clients.insert(order, client),
            Err(rejected) => cx.send(CLIENT_PORT, client, format!("error: {rejected}").as_bytes()),
        }
    }

    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        match notice {
            Notice::Shard {
                shard,
                change: ShardChange::Release { token } | ShardChange::Lost { token },
                ..
            } => self.close(shard, token, cx),
            Notice::Shard { shard, .. } | Notice::RequestWaiting { shard, .. } => self.serve(shard, cx),
            Notice::Register { id, result } => self.on_register_result(id, result, cx),
            Notice::RequestEnded { id, result } => self.respond(id, result, cx),
            _ => {}
        }
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        for shard in 0..COUNTERS {
            self.serve(shard, cx);
        }
    }
}

impl Tickets {
    /// Returns the number of counters at which this member can sell.
    pub fn open_counters(&self) -> usize {
        self.last.len()
    }

    /// Acts as a client, for the test and the fuzzer. One in four orders has an arbitrary payload.
    pub fn random_order(&mut self, cx: &mut Context<'_>) {
        let random = cx.random();
        let mut bytes = vec![random.below(256) as u8];
        bytes.extend(if random.below(4) == 0 { random.bytes(3) } else { vec![1] });
        self.datagram(([127, 0, 0, 1], 9).into(), CLIENT_PORT, &bytes, cx);
    }

    /// Starts the next register request of a counter. The fence makes it fail once the shard has a later owner.
    fn serve(&mut self, shard: u16, cx: &mut Context<'_>) {
        let Some(fence) = cx.shard_fence(SET, shard) else { return };
        if self.pending.contains_key(&shard) {
            return;
        }

        let key = format!("last/{shard}");
        let (request, sale) = match self.last.get(&shard) {
            None => (RegisterRequest::get(key), None),
            Some(last) => {
                let Some(sale) = Sale::take(shard, last + 1, cx) else { return };
                (RegisterRequest::put(key, sale.numbers.end().to_string()), Some(sale))
            }
        };
        match cx.register(request.fenced(fence)) {
            Ok(id) => _ = self.pending.insert(shard, (id, sale)),
            Err(_) => self.retry(shard, sale, cx),
        }
    }

    fn on_register_result(
        &mut self,
        id: registers::RequestId,
        result: Result<RegisterResponse, RegisterError>,
        cx: &mut Context<'_>,
    ) {
        // The result may belong to a counter that has been closed since.
        let Some((&shard, _)) = self.pending.iter().find(|(_, (pending, _))| *pending == id) else { return };
        let sale = self.pending.remove(&shard).and_then(|(_, sale)| sale);

        let last = match (result, sale) {
            (Ok(RegisterResponse::Value(None)), _) => 0,
            (Ok(RegisterResponse::Value(Some(register))), _) => String::from_utf8_lossy(&register.value)
                .parse()
                .expect("only this service writes the register"),
            (Ok(_), Some(sale)) => {
                sale.confirm(shard, cx);
                *sale.numbers.end()
            }
            (_, sale) => return self.retry(shard, sale, cx),
        };
        self.last.insert(shard, last);
        self.serve(shard, cx);
    }

    /// Reads the counter again after a delay, because a write with an unknown outcome may have changed it.
    fn retry(&mut self, shard: u16, sale: Option<Sale>, cx: &mut Context<'_>) {
        if let Some(sale) = sale {
            cx.reply(sale.order, RequestReply::Failed("the counter was not stored; order again".into()));
        }
        self.last.remove(&shard);
        cx.wake_in(RETRY_DELAY);
    }

    fn close(&mut self, shard: u16, token: u64, cx: &mut Context<'_>) {
        if let Some((_, Some(sale))) = self.pending.remove(&shard) {
            cx.reply(sale.order, RequestReply::Failed("the counter has moved; order again".into()));
        }
        self.last.remove(&shard); // the next owner advances the counter
        cx.release_shard(SET, shard, token);
    }

    fn respond(&mut self, order: RequestId, result: Result<Vec<u8>, RequestFailure>, cx: &mut Context<'_>) {
        let Some(client) = self.clients.remove(&order) else { return };
        match result {
            Ok(tickets) => {
                for ticket in String::from_utf8_lossy(&tickets).split(' ') {
                    cx.note(format!("ticket {ticket}"));
                }
                cx.send(CLIENT_PORT, client, &tickets);
            }
            Err(failure) => cx.send(CLIENT_PORT, client, format!("error: {failure:?}").as_bytes()),
        }
    }
}

impl Sale {
    /// Takes the next valid order for a counter, and refuses the malformed ones before it.
    fn take(shard: u16, first: u64, cx: &mut Context<'_>) -> Option<Self> {
        loop {
            let order = cx.take_request(SET, shard)?;
            if let [count @ 1..=4] = order.payload[..] {
                return Some(Self { order: order.id, numbers: first..=first + u64::from(count - 1) });
            }
            cx.reply(order.id, RequestReply::Failed("malformed order: ask for 1 to 4 tickets".into()));
        }
    }

    fn confirm(&self, shard: u16, cx: &mut Context<'_>) {
        let tickets: Vec<_> = self.numbers.clone().map(|number| format!("{shard}-{number}")).collect();
        cx.reply(self.order, RequestReply::Response(tickets.join(" ").into()));
    }
}
