//! The handles of both drivers behind one type, so that a scenario does not know which driver it runs on.

use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bruit::coordination::RosterChange;
use bruit::core::broadcast::FirstPhase;
use bruit::core::wire::Kind as MessageKind;
use bruit::diagnostics::{Answer, Command, DriverStats, Stats, Status, Traced};
use bruit::errors::{AdminError, JoinError, RecvError, Rejected, StartError};
use bruit::internal::Keys;
use bruit::membership::{LeftPermanently, MemberChange, Source, View};
use bruit::messaging::{Broadcast, MessageId, QueryEnd, Response};
use bruit::settings::{BroadcastConfig, ElectionMode, Interface, JournalSettings};
use bruit::transport::{Socket, Transport};
use bruit::{Config, DriverNotice, Member, Message, NodeId, Notice, Query};
use tokio::runtime;
use tokio::sync::oneshot;

/// The timeout of all waits, long enough for a heavily loaded host.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// The driver that a node runs on.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DriverKind {
    Udp,
    /// A runtime with one thread.
    TokioOne,
    /// A runtime with several threads.
    TokioMany,
    /// Tokio, with the node on a dedicated thread.
    TokioDedicated,
}

/// The node settings that a test scenario can choose.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub(crate) state_dir: Option<PathBuf>,
    pub(crate) journal: Option<JournalSettings>,
    pub(crate) peers_file: Option<PathBuf>,
    pub(crate) notices_max: Option<usize>,
    pub(crate) multicast: Option<(SocketAddr, Option<Interface>)>,
    pub(crate) broadcast: Option<BroadcastConfig>,
    pub(crate) election: Option<ElectionMode>,
    pub(crate) keys: Option<Keys>,
    pub(crate) socket: Option<Arc<dyn Socket>>,
    /// Overrides the transport of the current scenario.
    pub(crate) transport: Option<Transport>,
    /// The names of the voters, and the length of their lease.
    pub(crate) voters: Option<(Vec<&'static str>, Duration)>,
    pub(crate) new_cluster: bool,
    pub(crate) register_timeout: Option<Duration>,
}

/// Returns a cluster name that only the test on this thread uses. The port of a stopped member can pass to
/// another test. With one name, the two clusters would then merge, and their members' names would conflict.
pub(crate) fn cluster_name() -> String {
    static TESTS: AtomicU32 = AtomicU32::new(0);
    thread_local! {
        static NUMBER: u32 = TESTS.fetch_add(1, Ordering::Relaxed);
    }
    NUMBER.with(|number| format!("test-{}-{number}", std::process::id()))
}

pub(crate) fn config() -> Config {
    let mut config = Config::local(cluster_name());
    config.membership.probe_interval = Duration::from_millis(200);
    config.membership.probe_timeout = Duration::from_millis(80);
    config
}

/// Creates a builder for the blocking driver or the Tokio driver, with the settings in `$options`.
macro_rules! builder {
    ($driver:ident, $name:expr, $options:expr) => {{
        let mut config = config();
        if let Some(broadcast) = $options.broadcast {
            config.broadcast = broadcast;
        }
        if let Some(mode) = $options.election {
            config.election.mode = mode;
        }
        if let Some((_, lease)) = &$options.voters {
            config.election.lease = *lease;
            config.election.patience = *lease / 8;
        }

        config.registers.timeout = $options.register_timeout;

        let transport = $options.transport.unwrap_or_else(crate::certificates::transport_of_scenario);
        let mut builder = bruit::$driver::Builder::new($name, config).transport(transport);
        if let Some((names, _)) = $options.voters {
            builder = builder.voters(names);
        }
        builder = builder.persistent_voters(false);
        if $options.new_cluster {
            builder = builder.new_cluster();
        }
        if let Some(dir) = $options.state_dir {
            builder = builder.state_dir(dir);
        }
        if let Some(settings) = $options.journal {
            builder = builder.journal(settings);
        }
        if let Some(path) = $options.peers_file {
            builder = builder.peers_file(path);
        }
        match $options.keys {
            Some(Keys::File(path)) => builder = builder.keyring(path),
            Some(Keys::Given(keyring)) => builder = builder.keys(keyring),
            None => {}
        }
        if let Some(socket) = $options.socket {
            builder = builder.socket(socket);
        }
        if let Some(max) = $options.notices_max {
            builder = builder.notices_max(max);
        }
        if let Some((group, interface)) = $options.multicast {
            builder = builder.multicast(group, interface);
        }
        builder
    }};
}

impl DriverKind {
    pub(crate) fn start_at(self, addr: &str, name: &str, mut options: Options) -> Result<Node, StartError> {
        let leaves_loopback = !addr.starts_with("127.")
            || options.multicast.is_some()
            || options
                .broadcast
                .as_ref()
                .is_some_and(|settings| matches!(settings.first, FirstPhase::Multicast { .. }));
        if leaves_loopback && options.keys.is_none() {
            options.keys = Some(Keys::Given("unsealed".parse().expect("a valid key file")));
        }

        let runtime = match self {
            Self::Udp => {
                let (bruit, notices) = builder!(udp, name, options).start(addr)?;
                return Ok(Node::Udp { bruit, notices });
            }
            Self::TokioOne | Self::TokioDedicated => runtime::Builder::new_current_thread(),
            Self::TokioMany => runtime::Builder::new_multi_thread(),
        };

        let host = Host::start(runtime);
        let mut builder = builder!(tokio, name, options);
        if !matches!(self, Self::TokioDedicated) {
            builder = builder.shared_runtime();
        }
        let (bruit, notices) = host.handle.block_on(builder.start(addr))?;
        Ok(Node::Tokio { bruit, notices, host })
    }

    #[track_caller]
    pub(crate) fn start_with(self, name: &str, options: Options) -> Node {
        self.start_at("127.0.0.1:0", name, options).expect("the node starts")
    }

    #[track_caller]
    pub(crate) fn start(self, name: &str) -> Node {
        self.start_with(name, Options::default())
    }
}

/// A node that runs on the blocking driver or the Tokio driver, with the reader of its notices.
pub(crate) enum Node {
    Udp { bruit: bruit::Bruit, notices: bruit::Notices },
    // The handle is dropped before the runtime that its node runs on.
    Tokio { bruit: bruit::tokio::Bruit, notices: bruit::tokio::Notices, host: Host },
}

/// Evaluates an expression on a node's handle, whichever driver the node runs on.
macro_rules! on_either {
    ($node:expr, $bruit:ident => $call:expr) => {
        match $node {
            Node::Udp { bruit: $bruit, .. } => $call,
            Node::Tokio { bruit: $bruit, .. } => $call,
        }
    };
}

pub(crate) use on_either;

/// The methods that are the same on the blocking handle and the Tokio handle.
impl Node {
    pub(crate) fn local_addr(&self) -> SocketAddr {
        on_either!(self, bruit => bruit.local_addr())
    }

    pub(crate) fn is_ready(&self) -> bool {
        on_either!(self, bruit => bruit.readiness()).is_ready()
    }

    pub(crate) fn id(&self) -> NodeId {
        on_either!(self, bruit => bruit.id())
    }

    pub(crate) fn start(&self) -> Result<(), JoinError> {
        on_either!(self, bruit => bruit.start())
    }

    pub(crate) fn join(&self, seeds: impl IntoIterator<Item = impl ToString>) -> Result<(), JoinError> {
        on_either!(self, bruit => bruit.join(seeds))
    }

    pub(crate) fn broadcast(
        &self,
        topic: impl Into<String>,
        payload: impl Into<Vec<u8>>,
    ) -> Result<MessageId, Rejected> {
        on_either!(self, bruit => bruit.broadcast(topic, payload))
    }

    pub(crate) fn submit(&self, broadcast: Broadcast) -> Result<MessageId, Rejected> {
        on_either!(self, bruit => bruit.submit(broadcast))
    }

    pub(crate) fn recent(&self, topic: &str) -> Vec<(MessageId, Vec<u8>)> {
        on_either!(self, bruit => bruit.recent(topic))
    }

    pub(crate) fn members(&self) -> Vec<Member<'static>> {
        on_either!(self, bruit => bruit.members())
    }

    pub(crate) fn view(&self) -> Arc<View> {
        on_either!(self, bruit => bruit.view())
    }

    pub(crate) fn set_meta(&self, meta: &[u8]) -> Result<(), Rejected> {
        on_either!(self, bruit => bruit.set_meta(meta))
    }

    pub(crate) fn set_tags<const N: usize>(&self, tags: [(&str, &str); N]) -> Result<(), Rejected> {
        on_either!(self, bruit => bruit.set_tags(tags))
    }

    pub(crate) fn command(&self, command: Command) -> Result<Answer, Rejected> {
        on_either!(self, bruit => bruit.command(command))
    }

    pub(crate) fn read<R>(&self, read: impl FnOnce(&bruit::diagnostics::Node) -> R) -> R {
        on_either!(self, bruit => bruit.read(read))
    }

    pub(crate) fn stats(&self) -> Stats {
        on_either!(self, bruit => bruit.stats())
    }

    pub(crate) fn driver_stats(&self) -> DriverStats {
        on_either!(self, bruit => bruit.driver_stats())
    }

    pub(crate) fn status(&self) -> Status {
        on_either!(self, bruit => bruit.status())
    }

    pub(crate) fn is_stopped(&self) -> bool {
        on_either!(self, bruit => bruit.is_stopped())
    }

    pub(crate) fn sources(&self) -> Vec<Source> {
        on_either!(self, bruit => bruit.sources())
    }

    pub(crate) fn trace(
        &self,
        kinds: impl IntoIterator<Item = MessageKind>,
        show: impl Fn(&Traced<'_>) + Send + Sync + 'static,
    ) {
        on_either!(self, bruit => bruit.trace(kinds, show));
    }
}

/// The blocking methods. Their async forms run on the node's runtime.
impl Node {
    pub(crate) fn joined(&self, within: Duration) -> bool {
        match self {
            Self::Udp { bruit, .. } => bruit.joined(within),
            Self::Tokio { bruit, host, .. } => host.handle.block_on(bruit.joined(within)),
        }
    }

    pub(crate) fn flush_map(&self) -> std::io::Result<()> {
        match self {
            Self::Udp { bruit, .. } => bruit.flush_map(),
            Self::Tokio { bruit, host, .. } => host.handle.block_on(bruit.flush_map()),
        }
    }

    pub(crate) fn leave(&self, within: Duration) -> Result<bool, Rejected> {
        match self {
            Self::Udp { bruit, .. } => bruit.leave(within),
            Self::Tokio { bruit, host, .. } => host.handle.block_on(bruit.leave(within)),
        }
    }

    pub(crate) fn change_roster(&self, change: RosterChange) -> Result<(), AdminError> {
        match self {
            Self::Udp { bruit, .. } => bruit.admin().change_roster(change),
            Self::Tokio { bruit, host, .. } => host.handle.block_on(bruit.admin().change_roster(change)),
        }
        .map(drop)
    }

    pub(crate) fn leave_permanently(&self, within: Duration) -> Result<LeftPermanently, Rejected> {
        match self {
            Self::Udp { bruit, .. } => bruit.leave_permanently(within),
            Self::Tokio { bruit, host, .. } => host.handle.block_on(bruit.leave_permanently(within)),
        }
    }

    pub(crate) fn ping(&self, id: NodeId, addr: SocketAddr) -> Result<Option<Duration>, Rejected> {
        match self {
            Self::Udp { bruit, .. } => bruit.ping(id, addr),
            Self::Tokio { bruit, host, .. } => host.handle.block_on(bruit.ping(id, addr)),
        }
    }

    pub(crate) fn stop(&self) {
        match self {
            Self::Udp { bruit, .. } => bruit.stop(),
            Self::Tokio { bruit, host, .. } => host.handle.block_on(bruit.stop()),
        }
    }

    pub(crate) fn views(&self) -> Views {
        match self {
            Self::Udp { bruit, .. } => Views::Udp(bruit.views()),
            Self::Tokio { bruit, host, .. } => Views::Tokio(bruit.views(), host.handle.clone()),
        }
    }

    pub(crate) fn notices(&self) -> Reader<bruit::Notices, bruit::tokio::Notices> {
        match self {
            Self::Udp { bruit, .. } => Reader::Udp(bruit.notices()),
            Self::Tokio { bruit, host, .. } => Reader::Tokio(bruit.notices(), host.handle.clone()),
        }
    }

    pub(crate) fn messages(&self, topic: &str) -> Reader<bruit::Messages, bruit::tokio::Messages> {
        match self {
            Self::Udp { bruit, .. } => Reader::Udp(bruit.messages(topic)),
            Self::Tokio { bruit, host, .. } => Reader::Tokio(bruit.messages(topic), host.handle.clone()),
        }
    }

    pub(crate) fn query(&self, query: Query) -> Reader<bruit::Responses, bruit::tokio::Responses> {
        match self {
            Self::Udp { bruit, .. } => Reader::Udp(bruit.query(query).expect("the query is accepted")),
            Self::Tokio { bruit, host, .. } => {
                Reader::Tokio(bruit.query(query).expect("the query is accepted"), host.handle.clone())
            }
        }
    }

    pub(crate) fn query_to(
        &self,
        id: NodeId,
        query: Query,
    ) -> Reader<bruit::Responses, bruit::tokio::Responses> {
        match self {
            Self::Udp { bruit, .. } => {
                Reader::Udp(bruit.query_to([id], query).expect("the query is accepted"))
            }
            Self::Tokio { bruit, host, .. } => Reader::Tokio(
                bruit.query_to([id], query).expect("the query is accepted"),
                host.handle.clone(),
            ),
        }
    }

    pub(crate) fn live_views(&self, prefix: &str) -> Reader<bruit::LiveViews, bruit::tokio::LiveViews> {
        match self {
            Self::Udp { bruit, .. } => Reader::Udp(bruit.live_views(prefix)),
            Self::Tokio { bruit, host, .. } => Reader::Tokio(bruit.live_views(prefix), host.handle.clone()),
        }
    }

    pub(crate) fn recv(&mut self, within: Duration) -> Result<DriverNotice, RecvError> {
        match self {
            Self::Udp { notices, .. } => notices.recv_timeout(within),
            Self::Tokio { notices, host, .. } => {
                let received =
                    host.handle.block_on(async { tokio::time::timeout(within, notices.recv()).await });
                received.map_err(|_| RecvError::Timeout)?.ok_or(RecvError::Ended)
            }
        }
    }

    pub(crate) fn try_recv(&mut self) -> Option<DriverNotice> {
        match self {
            Self::Udp { notices, .. } => notices.try_recv(),
            Self::Tokio { notices, .. } => notices.try_recv(),
        }
    }
}

/// A subscription to membership views, on the blocking driver or the Tokio driver.
pub(crate) enum Views {
    Udp(bruit::Views),
    Tokio(bruit::tokio::Views, runtime::Handle),
}

impl Views {
    pub(crate) fn next(&mut self) -> Option<Arc<View>> {
        match self {
            Self::Udp(views) => views.next(),
            Self::Tokio(views, handle) => handle.block_on(views.next()),
        }
    }
}

/// A subscription on the blocking driver or the Tokio driver.
pub(crate) enum Reader<U, T> {
    Udp(U),
    Tokio(T, runtime::Handle),
}

impl Reader<bruit::Notices, bruit::tokio::Notices> {
    pub(crate) fn next(&mut self) -> Option<DriverNotice> {
        match self {
            Self::Udp(notices) => notices.recv(),
            Self::Tokio(notices, handle) => handle.block_on(notices.recv()),
        }
    }
}

impl Reader<bruit::Messages, bruit::tokio::Messages> {
    pub(crate) fn next(&mut self) -> Option<Message> {
        match self {
            Self::Udp(messages) => messages.next(),
            Self::Tokio(messages, handle) => handle.block_on(messages.next()),
        }
    }
}

impl Reader<bruit::LiveViews, bruit::tokio::LiveViews> {
    /// Returns the next snapshot, or `None` if none arrives in time or the node has stopped.
    pub(crate) fn next(&mut self, within: Duration) -> Option<Arc<bruit::membership::LiveView>> {
        match self {
            Self::Udp(views) => views.next_within(within),
            Self::Tokio(views, handle) => {
                handle.block_on(async { tokio::time::timeout(within, views.next()).await.ok().flatten() })
            }
        }
    }
}

impl Reader<bruit::Responses, bruit::tokio::Responses> {
    pub(crate) fn next(&mut self) -> Option<Response> {
        match self {
            Self::Udp(responses) => responses.next(),
            Self::Tokio(responses, handle) => handle.block_on(responses.next()),
        }
    }

    pub(crate) fn end(&self) -> Option<&QueryEnd> {
        match self {
            Self::Udp(responses) => responses.end(),
            Self::Tokio(responses, _) => responses.end(),
        }
    }
}

/// A runtime that is driven on a thread of its own.
pub(crate) struct Host {
    pub(crate) handle: runtime::Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Host {
    pub(crate) fn start(mut builder: runtime::Builder) -> Self {
        let runtime = builder.worker_threads(2).enable_all().build().expect("a runtime");
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::spawn(move || drop(runtime.block_on(stopped)));
        Self { handle, stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        drop(self.stop.take());
        let thread = self.thread.take().expect("only `drop` takes the thread");
        assert!(thread.join().is_ok(), "the runtime's thread panicked");
    }
}

/// Polls until the condition holds. Panics with `what` on timeout.
#[track_caller]
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < TIMEOUT, "{what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Reads notices until `wanted` accepts one. Panics with `what` on timeout.
#[track_caller]
pub(crate) fn wait(node: &mut Node, what: &str, mut wanted: impl FnMut(&Notice<'_>) -> bool) {
    let started = Instant::now();
    loop {
        let remaining = TIMEOUT.checked_sub(started.elapsed()).unwrap_or_default();
        match node.recv(remaining) {
            Ok(DriverNotice::Node(notice)) if wanted(&notice) => return,
            Ok(_) => {}
            Err(error) => panic!("{what}: {error}"),
        }
    }
}

#[track_caller]
pub(crate) fn wait_change(node: &mut Node, id: NodeId, change: MemberChange) {
    wait(
        node,
        &format!("{id} {change:?}"),
        |notice| matches!(notice, Notice::Member { change: changed, member } if member.id == id && *changed == change),
    );
}

/// Starts three nodes on these drivers, and waits until they form a cluster.
#[track_caller]
pub(crate) fn cluster_of_three(kinds: [DriverKind; 3]) -> [Node; 3] {
    cluster_of_three_with(kinds, &Options::default())
}

#[track_caller]
pub(crate) fn cluster_of_three_with(kinds: [DriverKind; 3], options: &Options) -> [Node; 3] {
    let mut names = ["a", "b", "c"].into_iter();
    let nodes = kinds.map(|kind| kind.start_with(names.next().expect("three names"), options.clone()));
    let seed = nodes[0].local_addr();
    for node in &nodes {
        node.join([seed]).expect("joins");
    }

    for node in &nodes {
        assert!(node.joined(TIMEOUT));
        until("all are members", || node.status().members == 3);
    }
    nodes
}

/// Reports that this host cannot run a test. Fails the test instead if `BRUIT_NO_SKIP` is set.
#[track_caller]
pub(crate) fn skip(reason: &str) {
    assert!(std::env::var_os("BRUIT_NO_SKIP").is_none(), "cannot skip with BRUIT_NO_SKIP: {reason}");
    eprintln!("skipped: {reason}");
}

/// Returns a UDP port that is currently free on all addresses of this host.
pub(crate) fn free_port() -> u16 {
    let socket = UdpSocket::bind("0.0.0.0:0").expect("bound");
    socket.local_addr().expect("a local address").port()
}
