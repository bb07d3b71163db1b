//! The agents' network: loopback, or one namespace for each agent and one for the switch between them.
//!
//! The namespaces have no names and no link to the machine's own network. Each is kept alive by a `cat`
//! that reads from a pipe, so it disappears when the test exits.

use std::ffi::OsStr;
use std::fmt;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::process::{Child, Command, Stdio};

use super::context::Context;
use crate::oracle::{AgentId, Links};

/// The queueing discipline of a rate-limited link. A full queue delays a packet by 250 ms.
const RATE_LIMIT_QDISC: &str = "tbf rate 2mbit burst 4000 limit 65536";
const BAD_LINK_LOSS_PERCENT: u8 = 80;

#[derive(Debug)]
struct Namespace(Child);

impl Namespace {
    fn new(context: &Context) -> io::Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--net", "cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = context.children.spawn(&mut command)?;

        // Once `cat` echoes a byte, `unshare` has created the namespace.
        let echo = holder.stdin.as_mut().expect("stdin is piped").write_all(b"\n");
        echo.and_then(|()| holder.stdout.as_mut().expect("stdout is piped").read_exact(&mut [0])).map_err(
            |_| {
                io::Error::other(
                    "cannot create a network namespace; use --loopback to run without network faults",
                )
            },
        )?;
        Ok(Self(holder))
    }

    fn enter(&self) -> [String; 2] {
        ["nsenter".to_owned(), format!("--net=/proc/{}/ns/net", self.0.id())]
    }

    /// Runs a tool in the namespace, with a script on its standard input.
    fn run(&self, context: &Context, tool: [&str; 3], script: &str) -> io::Result<()> {
        let [nsenter, namespace] = self.enter();
        let mut child =
            context.children.spawn(Command::new(nsenter).arg(namespace).args(tool).stdin(Stdio::piped()))?;
        let written = child.stdin.take().expect("stdin is piped").write_all(script.as_bytes());
        let status = child.wait()?;
        if status.success() {
            written
        } else {
            Err(io::Error::other(format!("{} failed: {status}", tool[0])))
        }
    }
}

#[derive(Debug)]
pub(super) struct Network {
    pub(super) addrs: Vec<SocketAddr>,
    /// The addresses of the shard workers. A worker shares its agent's IP address, so network faults affect
    /// both processes.
    pub(super) worker_addrs: Vec<SocketAddr>,
    /// The namespaces of the agents, followed by that of the switch. Empty on loopback.
    namespaces: Vec<Namespace>,
}

impl Network {
    pub(super) fn loopback(agents: usize) -> io::Result<Self> {
        // A unique loopback address keeps other programs from taking an agent's port while the agent is down.
        let [.., high, low] = std::process::id().to_be_bytes();
        let bind = |host| UdpSocket::bind((Ipv4Addr::new(127, high, low, host), 0));
        let two_ports = |host| {
            let agent = bind(host)?;
            let worker = bind(host)?;
            Ok((agent.local_addr()?, worker.local_addr()?))
        };
        let (addrs, worker_addrs) = (2..).take(agents).map(two_ports).collect::<io::Result<_>>()?;
        Ok(Self { addrs, worker_addrs, namespaces: Vec::new() })
    }

    pub(super) fn namespaces(context: &Context) -> io::Result<Self> {
        const IP: [&str; 3] = ["ip", "-batch", "-"];
        let addrs: Vec<SocketAddr> =
            (1..).take(context.agents).map(|host| ([10, 0, 0, host], 7946).into()).collect();
        let switch = Namespace::new(context)?;
        switch.run(context, IP, "link add name switch up type bridge\n")?;

        let mut namespaces = Vec::new();
        for (index, addr) in addrs.iter().enumerate() {
            let host = Namespace::new(context)?;
            let veth = format!("link add name port{index} type veth peer name eth0 netns {}", host.0.id());
            switch.run(context, IP, &format!("{veth}\nlink set dev port{index} master switch up\n"))?;
            let address = format!("address add {}/24 dev eth0", addr.ip());
            host.run(context, IP, &format!("{address}\nlink set dev eth0 up\nlink set dev lo up\n"))?;
            namespaces.push(host);
        }
        namespaces.push(switch);

        let worker_addrs = addrs.iter().map(|addr| SocketAddr::new(addr.ip(), addr.port() + 1)).collect();
        let network = Self { addrs, worker_addrs, namespaces };
        // Fail early if nft or tc is missing.
        network.apply(context, &Links::default())?;
        Ok(network)
    }

    pub(super) fn supports_faults(&self) -> bool {
        !self.namespaces.is_empty()
    }

    /// Returns a command that runs `program` in the agent's network, and dies with the test.
    pub(super) fn command(&self, context: &Context, agent: AgentId, program: &OsStr) -> Command {
        let mut command = Command::new(&context.program);
        command
            .arg("exec")
            .args(self.namespaces.get(agent.0).into_iter().flat_map(Namespace::enter))
            .arg(program);
        command
    }

    /// Replaces all network faults.
    pub(super) fn apply(&self, context: &Context, links: &Links) -> io::Result<()> {
        self.set_filters(context, links)?;
        self.set_rates(context, links)
    }

    /// Replaces the rate limits. A queueing discipline limits only egress, so both ends of a link need one.
    fn set_rates(&self, context: &Context, links: &Links) -> io::Result<()> {
        const TC: [&str; 3] = ["tc", "-batch", "-"];
        let Some((switch, hosts)) = self.namespaces.split_last() else { return Ok(()) };

        let mut ports = Vec::new();
        for (agent, host) in context.agent_ids().zip(hosts) {
            let discipline =
                if links.rate_limited_hosts.contains(&agent) { RATE_LIMIT_QDISC } else { "pfifo" };
            host.run(context, TC, &format!("qdisc replace dev eth0 root {discipline}\n"))?;
            ports.push(format!("qdisc replace dev port{} root {discipline}\n", agent.0));
        }
        switch.run(context, TC, &ports.concat())
    }

    /// Replaces the packet filters. Receivers drop the packets, so senders get no error.
    fn set_filters(&self, context: &Context, links: &Links) -> io::Result<()> {
        for (agent, namespace) in context.agent_ids().zip(&self.namespaces) {
            let senders = links.blocked.iter().filter(|&&(_, to)| to == agent);
            let mut rules: Vec<_> =
                senders.map(|(from, _)| format!("ip saddr {} drop", self.addrs[from.0].ip())).collect();
            if let Some(sender) = links.bad_link.filter(|sender| *sender != agent) {
                let sender = self.addrs[sender.0].ip();
                rules.push(format!("ip saddr {sender} numgen random mod 100 < {BAD_LINK_LOSS_PERCENT} drop"));
            }
            if links.loss_percent > 0 {
                rules.push(format!("numgen random mod 100 < {} drop", links.loss_percent));
            }

            let chain =
                format!("chain input {{\ntype filter hook input priority 0\n{}\n}}", rules.join("\n"));
            let script = format!("table ip chaos\ndelete table ip chaos\ntable ip chaos {{\n{chain}\n}}\n");
            namespace.run(context, ["nft", "-f", "-"], &script)?;
        }
        Ok(())
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.supports_faults() {
            "in network namespaces"
        } else {
            "on loopback (no network faults)"
        })
    }
}
