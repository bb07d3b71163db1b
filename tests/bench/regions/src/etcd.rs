//! Three etcd members with default settings, and a gRPC client of their leader.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use http::uri::PathAndQuery;
use tonic::Request;
use tonic::transport::Channel;

use crate::network::{local_address, remote_address};
use crate::raw::Raw;
use crate::{MEMBERS, Result, Writer};

/// A process that ends with this value.
pub(crate) struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn client_url(member: u8) -> String {
    format!("http://127.0.0.{member}:2379")
}

fn peer_url(member: u8) -> String {
    format!("http://{}:2380", remote_address(member))
}

pub(crate) fn start(member: u8, directory: &Path) -> Result<Member> {
    let cluster = MEMBERS.map(|other| format!("m{other}={}", peer_url(other))).join(",");
    let (peer, client, local) = (peer_url(member), client_url(member), local_address(member));
    let arguments = format!(
        "--name m{member} --initial-cluster {cluster} --listen-peer-urls http://{local}:2380 \
         --initial-advertise-peer-urls {peer} --listen-client-urls {client} --advertise-client-urls {client}"
    );

    let mut etcd = Command::new("etcd");
    Ok(Member(etcd.args(arguments.split(' ')).current_dir(directory).stderr(Stdio::null()).spawn()?))
}

fn leads(member: u8) -> bool {
    let status = Command::new("etcdctl").args(["--endpoints", &client_url(member), "endpoint", "status"]).output();
    status.is_ok_and(|status| String::from_utf8_lossy(&status.stdout).split(", ").nth(4) == Some("true"))
}

#[derive(Clone)]
pub(crate) struct Client(tonic::client::Grpc<Channel>);

impl Client {
    pub(crate) async fn of_leader() -> Result<Self> {
        for member in MEMBERS.into_iter().cycle().take(100) {
            if leads(member) {
                let channel = Channel::from_shared(client_url(member))?.connect().await?;
                return Ok(Self(tonic::client::Grpc::new(channel)));
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Err("etcd has no leader; are etcd and etcdctl on the PATH?".into())
    }
}

/// Encodes a protobuf field of less than 16 KiB. Its length always takes two bytes, which is valid.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let [low, high] = [bytes.len() & 127 | 128, bytes.len() >> 7].map(|byte| byte as u8);
    [&[number << 3 | 2, low, high], bytes].concat()
}

impl Writer for Client {
    async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        let request = Bytes::from([field(1, key.as_bytes()), field(2, value)].concat());
        self.0.ready().await?;
        self.0.unary(Request::new(request), PathAndQuery::from_static("/etcdserverpb.KV/Put"), Raw).await?;
        Ok(())
    }
}
