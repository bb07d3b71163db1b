//! `bruit join`: adds seeds to the agent, and reports which of them have responded.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use bruit::internal::split_list;
use serde::Serialize;
use serde_json::json;

use bruit::core::Backoff;

use crate::base::duration::{format_ms, millis};
use crate::base::failure::Failure;
use crate::base::label::{harmless, label};
use crate::base::output::print;
use crate::client::connection::{Agent, RESPONSE_TIMEOUT, connect};
use crate::protocol::member::{MemberView, RouteView};
use crate::protocol::{PeerView, Reply, Request};

/// The maximum wait without `--wait`. It covers the join handshake on most networks.
const DEFAULT_WAIT: Duration = Duration::from_millis(500);
/// The bounds of the interval at which the agent is polled. The interval doubles after each poll.
const POLL_INTERVAL: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// The state of one seed.
#[derive(Debug, Serialize)]
struct SeedReport {
    seed: String,
    /// The live members at this seed's address, excluding the agent itself.
    reached: Vec<String>,
    /// Whether the seed is the agent's own address.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    oneself: bool,
}

impl SeedReport {
    /// Finds the live members at `seed`. `known` contains the ids of the members that were alive before the
    /// join.
    fn of(seed: &str, peers: &[PeerView], live: &[MemberView], known: &BTreeSet<String>) -> Self {
        let peer = peers.iter().find(|peer| peer.peer == seed);
        let literal = seed.parse::<SocketAddr>().ok();
        let addrs: Vec<_> = peer.into_iter().flat_map(|peer| peer.addrs.clone()).chain(literal).collect();

        // The agent cannot identify the member behind a multicast seed, so any newly joined member counts.
        let is_responder_unknown = addrs.iter().any(|addr| addr.ip().is_multicast());
        let is_at_seed = |member: &&MemberView| {
            addrs.contains(&member.addr)
                || matches!(member.route, Some(RouteView::At(addr)) if addrs.contains(&addr))
                || peer.is_some_and(|peer| peer.members.contains(&member.id))
        };

        let others = || live.iter().filter(|member| !member.oneself);
        let name = |member: &MemberView| label(&member.name, &member.id);
        let mut reached: Vec<_> = others().filter(is_at_seed).map(name).collect();
        let oneself = live.iter().filter(is_at_seed).any(|member| member.oneself);
        if reached.is_empty() && !oneself && is_responder_unknown {
            reached.extend(others().find(|member| !known.contains(&member.id)).map(name));
        }
        Self { seed: seed.to_owned(), reached, oneself }
    }

    fn is_reached(&self) -> bool {
        !self.reached.is_empty()
    }

    fn line(&self) -> String {
        let seed = harmless(&self.seed);
        match (self.is_reached(), self.oneself) {
            (true, _) => format!("reached    {seed}: {}", self.reached.join(", ")),
            (false, true) => format!("skipped    {seed}: this member"),
            (false, false) => format!("pending    {seed}: no response yet; the agent keeps retrying"),
        }
    }
}

/// Adds the seeds and prints their state. With `wait`, fails unless a seed responds in that time.
pub(crate) fn join(
    seeds: &[String],
    wait: Option<Duration>,
    control: Option<PathBuf>,
    json: bool,
) -> Result<(), Failure> {
    let seeds: Vec<_> = seeds.iter().flat_map(|text| split_list(text)).map(str::to_owned).collect();
    if seeds.is_empty() {
        return Err(Failure::Usage("no seed address given".to_owned()));
    }

    let stream = connect(control)?;
    let known = live_members(&stream)?.into_iter().map(|member| member.id).collect();
    call(&stream, &Request::Join { seeds: seeds.clone() })?;
    let reports = poll(&stream, &seeds, &known, wait.unwrap_or(DEFAULT_WAIT))?;

    if json {
        print(json!({ "done": { "seeds": reports } }));
    } else {
        for report in &reports {
            print(report.line());
        }
    }

    match wait {
        Some(wait) if !reports.iter().any(SeedReport::is_reached) => Err(Failure::Refused(format!(
            "no seed responded within {}; check the addresses, the cluster name, the transport, the encryption key and \
             that the port is not blocked",
            format_ms(millis(wait))
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Polls the agent until all seeds have responded or the timeout expires. Once one seed has responded, the
/// timeout is capped at [`DEFAULT_WAIT`].
fn poll(
    stream: &UnixStream,
    seeds: &[String],
    known: &BTreeSet<String>,
    timeout: Duration,
) -> Result<Vec<SeedReport>, Failure> {
    let started = Instant::now();
    let mut pause = POLL_INTERVAL.first;
    loop {
        let live = live_members(stream)?;
        let peers =
            if let Reply::Peers(peers) = call(stream, &Request::PeersList {})? { peers } else { Vec::new() };
        let reports: Vec<_> = seeds.iter().map(|seed| SeedReport::of(seed, &peers, &live, known)).collect();

        let any = reports.iter().any(SeedReport::is_reached);
        let all = reports.iter().all(|report| report.is_reached() || report.oneself);
        let limit = if any { timeout.min(DEFAULT_WAIT) } else { timeout };
        let remaining = limit.saturating_sub(started.elapsed());
        if (any && all) || remaining.is_zero() {
            return Ok(reports);
        }

        thread::sleep(pause.min(remaining));
        pause = POLL_INTERVAL.after(pause);
    }
}

fn live_members(stream: &UnixStream) -> Result<Vec<MemberView>, Failure> {
    let Reply::Members(listed) = call(stream, &Request::Members {})? else { return Ok(Vec::new()) };
    Ok(listed.into_iter().map(|listed| listed.member).filter(|member| member.state == "alive").collect())
}

fn call(stream: &UnixStream, request: &Request) -> Result<Reply, Failure> {
    Agent::send(stream, request)?.reply(Some(RESPONSE_TIMEOUT))
}
