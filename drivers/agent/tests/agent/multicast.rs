//! Tests of discovery through a multicast group, without seeds.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use crate::support::{Agent, skip};

const GROUP: Ipv4Addr = Ipv4Addr::new(239, 255, 66, 119);

/// Returns the agent arguments for an unused multicast group, or `None` if loopback has no multicast support.
pub(crate) fn multicast_args() -> Option<[String; 4]> {
    match group() {
        Ok(group) => Some(["--multicast", &group.to_string(), "--interface", "127.0.0.1"].map(str::to_owned)),
        Err(error) => {
            skip(&format!("this host's loopback interface does not support multicast: {error}"));
            None
        }
    }
}

/// Returns the group address with a free port, after checking that multicast works on loopback.
fn group() -> std::io::Result<SocketAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.join_multicast_v4(&GROUP, &Ipv4Addr::LOCALHOST)?;
    socket.set_read_timeout(Some(Duration::from_secs(2)))?;
    let group = SocketAddr::from((GROUP, socket.local_addr()?.port()));
    // A socket that is bound to a loopback address sends to groups on loopback.
    UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?.send_to(b"?", group)?;
    socket.recv_from(&mut [0; 8]).map(|_| group)
}

#[test]
fn agents_discover_each_other_by_multicast() {
    let Some(group) = multicast_args() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let extra = group.each_ref().map(String::as_str);
    let names = ["a", "b", "c"];
    let agents = names.map(|name| Agent::start_with(dir.path(), name, &[], &extra, ""));
    for agent in &agents {
        agent.wait_up(&names);
    }
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "long"]
fn lone_agent_joins_the_group_again_on_a_new_interface() {
    // The kernel lists the group 239.1.1.239 as EF0101EF.
    const SCRIPT: &str = r#"
        create() { ip link add near type veth && ip addr add 10.0.0.1/24 dev near && ip link set near up &&
            ip route add default dev near; }
        joined() { for _ in $(seq 300); do grep -q EF0101EF /proc/net/igmp && return; sleep 0.1; done; false; }
        create || exit
        echo created
        export BRUIT_KEYRING_TEXT=unsealed
        "$0" agent --cluster test --multicast 239.1.1.239:7947 --control "$1/a.sock" >/dev/null &
        joined && ip link del near && create && joined && echo joined"#;

    let dir = tempfile::tempdir().expect("a directory");
    let mut unshare = crate::support::command("unshare");
    unshare.args(["-Urnpf", "--kill-child", "sh", "-c", SCRIPT, env!("CARGO_BIN_EXE_bruit")]).arg(dir.path());
    match unshare.output() {
        Ok(output) if output.stdout.starts_with(b"created") => {
            assert_eq!(output.stdout, b"created\njoined\n", "{output:?}");
        }
        result => skip(&format!("this host cannot create interfaces: {result:?}")),
    }
}
