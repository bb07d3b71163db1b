//! Three etcd members with TLS and default settings, and a gRPC client of their leader.

use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::uri::PathAndQuery;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tonic::Request;
use tonic::codegen::tokio_stream::{self, StreamExt as _};
use tonic::transport::Channel;

use crate::counter::{self, KEY};
use crate::network::{local_address, remote_address};
use crate::raw::Raw;
use crate::{MEMBERS, Result, Writer, loopback, secrets};

/// A process that ends with this value.
pub(crate) struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(crate) fn client_address(member: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, member)
}

fn client_url(member: u8) -> String {
    format!("https://{}:2379", client_address(member))
}

fn peer_url(member: u8) -> String {
    format!("https://{}:2380", remote_address(member))
}

pub(crate) fn start(member: u8) -> Result<Member> {
    let cluster = MEMBERS.map(|other| format!("m{other}={}", peer_url(other))).join(",");
    let (peer, client, local) = (peer_url(member), client_url(member), local_address(member));
    let arguments = format!(
        "--name m{member} --initial-cluster {cluster} --listen-peer-urls https://{local}:2380 \
         --initial-advertise-peer-urls {peer} --listen-client-urls {client} --advertise-client-urls {client} \
         --cert-file tls.crt --key-file tls.key \
         --peer-cert-file tls.crt --peer-key-file tls.key --peer-trusted-ca-file tls.crt"
    );

    let mut etcd = Command::new("etcd");
    Ok(Member(etcd.args(arguments.split(' ')).stderr(Stdio::null()).spawn()?))
}

fn leads(member: u8) -> bool {
    let arguments = ["--cacert", "tls.crt", "--endpoints", &client_url(member), "endpoint", "status"];
    let status = Command::new("etcdctl").args(arguments).output();
    status.is_ok_and(|status| String::from_utf8_lossy(&status.stdout).split(", ").nth(4) == Some("true"))
}

#[derive(Clone)]
pub(crate) struct Client(tonic::client::Grpc<Channel>);

impl Client {
    async fn of(member: u8) -> Result<Self> {
        let channel = secrets::connect(client_url(member)).await?;
        Ok(Self(tonic::client::Grpc::new(channel)))
    }

    async fn call(&mut self, path: &'static str, fields: &[Vec<u8>]) -> Result<Bytes> {
        self.0.ready().await?;
        let request = Request::new(Bytes::from(fields.concat()));
        Ok(self.0.unary(request, PathAndQuery::from_static(path), Raw).await?.into_inner())
    }

    pub(crate) async fn of_followers() -> Result<Vec<Self>> {
        Self::of_leader().await?;
        let mut clients = Vec::new();
        for member in MEMBERS.into_iter().filter(|member| !leads(*member)) {
            clients.push(Self::of(member).await?);
        }
        Ok(clients)
    }

    pub(crate) async fn of_leader() -> Result<Self> {
        for member in MEMBERS.into_iter().cycle().take(100) {
            if leads(member) {
                return Self::of(member).await;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Err("etcd has no leader; are etcd and etcdctl on the PATH?".into())
    }
}

/// Encodes a protobuf field of less than 2 MiB. Its length always takes three bytes, which is valid.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let len = bytes.len();
    let [low, middle, high] = [len & 127 | 128, len >> 7 & 127 | 128, len >> 14].map(|byte| byte as u8);
    [&[number << 3 | 2, low, middle, high], bytes].concat()
}

impl loopback::Store for Client {
    async fn write(&mut self, keys: &[String], value: &[u8]) -> Result<()> {
        if let [key] = keys {
            return self.put(key, value).await;
        }

        let put = |key: &String| field(2, &field(2, &[field(1, key.as_bytes()), field(2, value)].concat()));
        self.call("/etcdserverpb.KV/Txn", &keys.iter().map(put).collect::<Vec<_>>()).await.map(drop)
    }

    async fn watch(&mut self) -> Result<UnboundedReceiver<Instant>> {
        let (start, end) = (loopback::WATCHED_PREFIX, format!("{}~", loopback::WATCHED_PREFIX));
        let create = Bytes::from(field(1, &[field(1, start.as_bytes()), field(2, end.as_bytes())].concat()));
        let requests = Request::new(tokio_stream::once(create).chain(tokio_stream::pending()));
        self.0.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let mut events = self.0.streaming(requests, path, Raw).await?.into_inner();

        let (sender, receiver) = unbounded_channel();
        tokio::spawn(async move {
            while matches!(events.next().await, Some(Ok(_))) && sender.send(Instant::now()).is_ok() {}
        });
        Ok(receiver)
    }
}

impl Writer for Client {
    async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        self.call("/etcdserverpb.KV/Put", &[field(1, key.as_bytes()), field(2, value)]).await.map(drop)
    }
}

/// A client that retries a compare-and-set. A failed one returns the current value, which saves a read.
#[derive(Clone)]
pub(crate) struct Counter {
    client: Client,
    count: u64,
}

impl Counter {
    pub(crate) async fn create(member: u8) -> Result<Self> {
        let mut client = Client::of(member).await?;
        client.put(KEY, &0_u64.to_be_bytes()).await?;
        Ok(Self { client, count: 0 })
    }
}

impl counter::Counter for Counter {
    async fn increment(&mut self) -> Result<()> {
        /// The field that makes a comparison one of values.
        const TARGET_VALUE: [u8; 2] = [2 << 3, 3];
        /// The field that follows the header of a response if the comparison has held.
        const SUCCEEDED: u8 = 2 << 3;

        loop {
            let key = KEY.as_bytes();
            let compare =
                [TARGET_VALUE.to_vec(), field(3, key), field(7, &self.count.to_be_bytes())].concat();
            let put = field(2, &[field(1, key), field(2, &(self.count + 1).to_be_bytes())].concat());
            let get = field(1, &field(1, key));
            let fields = [field(1, &compare), field(2, &put), field(3, &get)];
            let response = self.client.call("/etcdserverpb.KV/Txn", &fields).await?;

            if response[2 + usize::from(response[1])] == SUCCEEDED {
                self.count += 1;
                return Ok(());
            }
            // Only the number of keys, in two bytes, follows the value.
            self.count = u64::from_be_bytes(*response[..response.len() - 2].last_chunk().ok_or("no value")?);
        }
    }
}
