//! The running member: it prints its notices, answers over its local socket, and leaves when it is asked to end.

use std::net::SocketAddr;
use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, Sender, channel, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, thread};

use bruit_driver::log::REMOVED;
use bruit_driver::{JournalError, KeyFileError, Keys, StateError};
use bruit_udp::core::limits::ZONE_BYTES_MAX;
use bruit_udp::core::{Config, Node, NodeId, Notice};
use bruit_udp::{Bruit, Builder, DriverNotice, JoinError, JournalSettings, Notices, StartError};
use serde_json::json;
use tracing::Level;

use crate::base::failure::{Failure, in_full};
use crate::base::seats::{has_left, votes};
use crate::base::units::shortened;
use crate::base::{command, paths};
use crate::cli::{AgentArgs, Kinds, Preset};
use crate::config;
use crate::config::{ResolvedOptions, key_source};
use crate::member::control::{Caller, Connection, Control, Handler, Resume, SocketGroup};
use crate::member::handler::RequestHandler;
use crate::member::hooks::{Answered, LAST_WITHIN};
use crate::member::hub::Hub;
use crate::member::identity::Identity;
use crate::member::live_config::LiveConfig;
use crate::member::locks::Locks;
use crate::member::log::Printer;
use crate::member::log_format::{Known, Seen, line, reload_line};
use crate::member::log_line::Line;
use crate::member::metrics::EventCounters;
use crate::member::own_tags::{OwnTags, Tags};
use crate::member::plan::Plan;
use crate::member::recent::Recent;
use crate::member::signals::{End, Signals, leaving};
use crate::member::unknown_senders::UnknownSenders;
use crate::member::unsaved::UnsavedKeys;
use crate::member::{dev, hooks, http, log, service};
use crate::protocol::locks::LockRequest;
use crate::protocol::{Reply, Request, Response};

/// The longest time that Ctrl-C waits for the other members to acknowledge the leave.
const LEAVE_WITHIN: Duration = Duration::from_secs(5);
/// The longest time that the agent waits at its end for the last lines to be printed.
const PRINT_WITHIN: Duration = Duration::from_secs(1);
/// The most traced datagrams that wait to be printed.
const TRACE_LINES_MAX: usize = 1_024;
/// The usual port. Docker Swarm uses it, too.
const USUAL_PORT: u16 = 7_946;
const PANICKED: &str =
    "internal error: this member panicked and has stopped; restart it, and report the panic message as a bug";

/// Runs a member until a signal, `bruit leave`, or the node's own stop.
pub(crate) fn run(
    args: &AgentArgs,
    given: &ResolvedOptions,
    control: Option<PathBuf>,
    json: bool,
) -> Result<(), Failure> {
    fail_on_panic(|| run_member(args, given, control, json))
}

/// Turns a panic of this thread into a failure, so that the exit code is the same for every thread.
fn fail_on_panic(run: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
    panic::catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err(Failure::Refused(PANICKED.to_owned())))
}

fn run_member(
    args: &AgentArgs,
    given: &ResolvedOptions,
    control: Option<PathBuf>,
    json: bool,
) -> Result<(), Failure> {
    let plan = Plan::of(args, given)?;
    log::start(args.log_level, json);
    let Plan { config, multicast, identity, seeds, .. } = plan.clone();
    // With the random cluster name, every killed agent would leave another socket file behind.
    let cluster = if args.dev { dev::NAME } else { &config.cluster };
    let group = SocketGroup::resolve(args.control_group.as_deref(), control.as_deref())?;
    let path = control.map_or_else(|| paths::default_socket(cluster, &identity.name), Ok)?;
    let keys = key_source::given(args.keyring.as_ref())?;
    let control = Control::bind(path)?;
    if let Some(group) = group {
        group.grant(control.path())?;
    }
    let http = args.hooks.http.map(http::bind).transpose()?;
    let signals = Signals::register(given.file.is_some()).map_err(Failure::refused)?;
    let (tags, trouble) = OwnTags::at_start(args.state.as_deref(), args.tag.iter().cloned().collect());
    let started = start(args, &plan, tags.tags(), keys.clone());
    let (bruit, notices) = started.map_err(|failure| given.blame(failure))?;
    let printer = Printer { name: identity.name.clone() };
    listening(&bruit, &control, &printer);
    first_lines(args, &plan, &bruit, &printer, trouble.or_else(|| tags.keep().err()));
    let status = format!("member {} of {}", identity.name, config.cluster);
    let mut contacts = seeds;
    contacts.extend(multicast.map(|(group, _)| group.to_string()));
    trace(&bruit, &args.trace, printer.clone()).map_err(Failure::refused)?;
    let (ends, ended) = channel();
    let hub = Arc::new(Hub::default());
    let counters = EventCounters::start(&hub).map_err(Failure::refused)?;
    let taken = format!("another process is using {}; {}", identity.label(), identity.origin());
    let chosen = vec![
        ("bind", bruit.local_addr().to_string()),
        ("name", identity.name.clone()),
        ("control", control.path().display().to_string()),
        ("preset", plan.preset.clone()),
    ];
    let running = Arc::new(LiveConfig::new(given, &plan, tags, chosen));
    let keys = keys.map(|(_, from)| from);
    let has_disk = args.state.is_some() && !config.store.persist_after.is_zero();
    let settings = (identity, args.config.preset, config, keys);
    let (answered, recent) = (Arc::new(Answered::default()), Arc::new(Recent::default()));
    let shown: (&Hub, _) = (&hub, Arc::clone(&recent));
    let printed =
        print_notices(bruit.clone(), shown, printer.clone(), settings, has_disk).map_err(Failure::refused)?;
    let unsaved = UnsavedKeys::watch(&hub, printer.clone());
    let ran = hooks::start(&args.hooks, &bruit, &hub, &answered, &printer, (control.path(), &recent))
        .map_err(Failure::refused)?;
    command::keep_reaping().map_err(Failure::refused)?;
    let strangers = Arc::new(UnknownSenders::default());
    let locks =
        Locks::start(bruit.clone(), plan.voters.clone(), printer.clone()).map_err(Failure::refused)?;
    pass_notices(
        bruit.clone(),
        notices,
        (Arc::clone(&hub), Arc::clone(&strangers), Arc::clone(&locks)),
        ends.clone(),
        taken,
    )
    .map_err(Failure::refused)?;
    signals.watch(ends.clone(), reloader(&bruit, &running, printer.clone())).map_err(Failure::refused)?;
    bruit.join(&contacts).map_err(|error| {
        let usage = matches!(error, JoinError::BadSeed(_));
        if usage { Failure::Usage(format!("--join: {error}")) } else { Failure::refused(error) }
    })?;
    if args.dev {
        dev::await_leadership(&bruit);
    }
    // Who asks sooner waits until there is something to ask.
    let answerer = RequestHandler {
        bruit: bruit.clone(),
        given: Mutex::new(Vec::new()),
        hub,
        answered,
        recent,
        counters,
        strangers,
        running,
        locks: Arc::clone(&locks),
        voters: plan.voters,
    };
    let answerer = serve(&control, answerer, &contacts, ends).map_err(Failure::refused)?;
    if let Some(listener) = http {
        http::serve(listener, answerer).map_err(Failure::refused)?;
    }
    service::ready(&status);
    let result = end(&bruit, &ended, &locks, printer).and_then(|()| unsaved.check(&bruit));
    // The threads close these channels when they have ended.
    let _ = ran.recv_timeout(LAST_WITHIN + PRINT_WITHIN);
    command::end_all();
    let _ = printed.recv_timeout(PRINT_WITHIN);
    result
}

/// What SIGHUP does if it does not end the agent: it reads the configuration again, and prints what came of it.
fn reloader(bruit: &Bruit, running: &Arc<LiveConfig>, printer: Printer) -> impl Fn() + Send + use<> {
    let (bruit, running) = (bruit.clone(), Arc::clone(running));
    move || printer.print(&reload_line(&running.reload(&bruit)), bruit.clock().now())
}

fn start(
    args: &AgentArgs,
    plan: &Plan,
    tags: &Tags,
    keys: Option<(Keys, String)>,
) -> Result<(Bruit, Notices), Failure> {
    let Plan { config, extended, bind, multicast, identity, voters, .. } = plan.clone();
    let mut builder = Builder::new(&identity.name, config)
        .extended_config(extended)
        .zone(shortened(&args.zone, ZONE_BYTES_MAX))
        .meta(args.meta.as_bytes())
        .gso(!args.no_gso);
    if let Some(id) = args.id {
        builder = builder.id(NodeId(id));
    }
    for (key, value) in tags {
        builder = builder.tag(key, value);
    }
    if let Some(addr) = args.advertise {
        builder = builder.advertise(addr);
    }
    if let Some(dir) = &args.state {
        builder = builder.state_dir(dir);
    }
    if let Some(dir) = &args.journal {
        builder = builder.journal(JournalSettings::new(dir));
    }
    if !voters.is_empty() {
        builder = builder.voters(voters);
    }
    if args.dev {
        builder = builder.new_cluster();
    }
    if let Some(file) = &args.peers_file {
        builder = builder.peers_file(file);
    }
    match keys {
        Some((Keys::File(path), _)) => builder = builder.keyring(path),
        Some((Keys::Given(keyring), _)) => builder = builder.keys(keyring),
        None => {}
    }
    if let Some((group, interface)) = multicast {
        builder = builder.multicast(group, interface);
    }
    let group = multicast.map(|(group, _)| group);
    let started = match full_address(&bind, group) {
        Some(addr) => builder.start(addr),
        None => builder.start_on_port(USUAL_PORT),
    };
    started.map_err(|error| start_failure(&error, args))
}

/// The address to bind; `None` for the usual port on all addresses of both families. Members of an IPv4 group
/// have IPv4 addresses, and so has one that is given a port without a host.
pub(crate) fn full_address(bind: &str, group: Option<SocketAddr>) -> Option<String> {
    match bind {
        "" => group.filter(SocketAddr::is_ipv4).map(|_| format!("0.0.0.0:{USUAL_PORT}")),
        port if port.starts_with(':') && !port.starts_with("::") => Some(format!("0.0.0.0{port}")),
        bind => Some(bind.to_owned()),
    }
}

/// Why the member did not start, with the options that this is about.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others are about no option")]
pub(crate) fn start_failure(error: &StartError, args: &AgentArgs) -> Failure {
    let text = in_full(error);
    match error {
        StartError::NoStateDir => Failure::Usage(format!("{text}: pass --state DIR")),
        StartError::Multicast { source, .. } => Failure::Refused(match &args.interface {
            Some(interface) => format!("--interface {interface}: {text}"),
            None if source.raw_os_error().is_none() => format!("--multicast: {text}"),
            None => format!("{text}; wait until the network is up, or select an interface with --interface"),
        }),
        StartError::Bind { addr, source } if source.kind() == io::ErrorKind::AddrInUse => {
            let swarm = if addr.port() == USUAL_PORT {
                ", possibly by Docker Swarm, which uses this port"
            } else {
                ""
            };
            Failure::Refused(format!("{text}{swarm}; choose a different address or port with --bind"))
        }
        StartError::Bind { addr, source } if source.kind() == io::ErrorKind::AddrNotAvailable => {
            Failure::Refused(format!(
                "--bind: {} is not an address of this host; in a container or behind NAT, pass the \
                 external address to --advertise instead",
                addr.ip()
            ))
        }
        StartError::Bind { .. } => Failure::Refused(format!("--bind: {text}")),
        StartError::Journal(JournalError::StateDir(_)) => Failure::Usage(format!("--journal: {text}")),
        StartError::State(StateError::HoldsJournal(_)) => Failure::Usage(format!("--state: {text}")),
        // A secret may be mounted later, and DNS may come up later. A service manager should retry both.
        StartError::KeyFile(KeyFileError::Io { source, .. }) if is_transient(source) => {
            Failure::Refused(format!("--keyring: {text}"))
        }
        StartError::Address { source, .. } if is_transient(source) => {
            Failure::Refused(format!("--bind: {text}"))
        }
        StartError::KeyFile(_) => Failure::Usage(format!("--keyring: {text}")),
        StartError::Address { .. } => Failure::Usage(format!("--bind: {text}")),
        StartError::Config(_) => Failure::Usage(text.replace("boot.", "--").replace("--tags", "--tag")),
        _ => Failure::Refused(text),
    }
}

/// Returns whether an error can go away without a change to the configuration.
fn is_transient(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, IsADirectory, NotADirectory, PermissionDenied};
    !matches!(error.kind(), InvalidInput | IsADirectory | NotADirectory | PermissionDenied)
}

/// Prints what an operator should know about this start.
fn first_lines(args: &AgentArgs, plan: &Plan, bruit: &Bruit, printer: &Printer, trouble: Option<String>) {
    let tell = |level, event, text: String| {
        let line = Line::new(event, text.clone(), json!({ "text": text })).at(level);
        printer.print(&line, bruit.clock().now());
    };
    if let Some(text) = plan.identity.taken_over(args) {
        tell(Level::INFO, "named", text);
    }
    if args.dev {
        let cluster = &plan.config.cluster;
        let text = format!("this is the only voter of the temporary cluster {cluster}; it persists nothing");
        let fields = json!({ "text": text, "cluster": cluster });
        printer.print(&Line::new("dev", text, fields), bruit.clock().now());
    }
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for name in config::unknown_variables(variables) {
        tell(
            Level::WARN,
            "trouble",
            format!("the environment variable {name} has no effect: it matches no option"),
        );
    }
    if let Some(trouble) = trouble {
        tell(Level::WARN, "trouble", trouble);
    }
    if !args.join.is_empty() && plan.seeds.is_empty() {
        let text = "--join is empty: this member contacts no seeds, and starts a new cluster unless another \
             member joins through it";
        tell(Level::WARN, "no-seed", text.to_owned());
    }
}

fn listening(bruit: &Bruit, control: &Control, printer: &Printer) {
    let (id, addr, epoch) =
        (bruit.id().to_string(), bruit.local_addr(), bruit.read(|node| node.incarnation().epoch));
    let socket = control.path().display().to_string();
    let text = format!("on {addr}, control socket {socket}");
    let name = &printer.name;
    let fields =
        json!({ "addr": addr, "name": name, "id": id, "epoch": epoch.to_string(), "control": socket });
    printer.print(&Line::new("listening", text, fields), bruit.clock().now());
}

/// Prints traced datagrams on a thread of their own, because tracing runs on the node's thread, and output that is read
/// slowly must not delay the node. Datagrams that cannot be printed in time are left out.
fn trace(bruit: &Bruit, words: &[Kinds], printer: Printer) -> io::Result<()> {
    let kinds: Vec<_> = words.iter().flat_map(|word| word.0.iter().copied()).collect();
    if kinds.is_empty() {
        return Ok(());
    }
    let (sender, lines) = sync_channel(TRACE_LINES_MAX);
    let print = move || {
        for (at, text) in lines {
            let fields = json!({ "text": text });
            printer.print(&Line::new("trace", text, fields), at);
        }
    };
    thread::Builder::new().name("bruit-trace".to_owned()).spawn(print)?;
    bruit.trace(kinds, move |traced| drop(sender.try_send((traced.at, traced.to_string()))));
    Ok(())
}

/// Prints the notices on a thread of its own, so that output that is read slowly does not delay other readers.
fn print_notices(
    bruit: Bruit,
    (hub, recent): (&Hub, Arc<Recent>),
    printer: Printer,
    (identity, preset, config, keys): (Identity, Preset, Config, Option<String>),
    has_disk: bool,
) -> io::Result<Receiver<()>> {
    let (printing, printed) = channel();
    // What changes in the store is for `bruit watch` and `bruit kv watch`, and responses and lists for who has asked.
    let is_news = move |notice: &DriverNotice| match notice.node() {
        Some(
            Notice::StoreChanged
            | Notice::KvChanged
            | Notice::Response { .. }
            | Notice::QueryEnded { .. }
            | Notice::LockList { .. },
        ) => false,
        // What is on the disk comes back with it.
        Some(Notice::KvNotHandedOver { .. }) => !has_disk,
        _ => true,
    };
    let notices = hub.read(is_news);
    let print = move || {
        let _printing = printing;
        let member = |id| bruit.read(|node| seen(node, id));
        let known = Known { identity, id: bruit.id(), preset, config, keys, member };
        for notice in notices {
            if recent.is_quiet(&notice) {
                continue;
            }
            let line = line(&notice, &known);
            recent.note(&notice, &line);
            printer.print(&line, bruit.clock().now());
        }
    };
    thread::Builder::new().name("bruit-print".to_owned()).spawn(print)?;
    Ok(printed)
}

fn seen(node: &Node, id: NodeId) -> Seen {
    let member = node.member(id);
    let addr = member.as_ref().map(|member| member.addr);
    let name = member.map(|member| member.name.into_owned()).unwrap_or_default();
    Seen { name, addr, has_left: has_left(node, id), votes: votes(node, id) }
}

/// Passes the notices on to the hub, and ends the agent at a notice that says so. `taken` is the reason if another process has the name.
fn pass_notices(
    bruit: Bruit,
    notices: Notices,
    (hub, strangers, locks): (Arc<Hub>, Arc<UnknownSenders>, Arc<Locks>),
    ends: Sender<End>,
    taken: String,
) -> io::Result<()> {
    let pass = move || {
        let mut departed = false;
        for notice in notices {
            departed |= matches!(notice, DriverNotice::Node(Notice::Departed { .. }));
            locks.on_notice(&notice);
            strangers.note(&notice);
            hub.pass(&notice);
            if let Some(end) = end_of(&notice, &taken) {
                let _ = ends.send(end);
            }
        }
        hub.end();

        if bruit.has_panicked() {
            let _ = ends.send(End::Stopped(PANICKED.to_owned()));
        } else if !departed {
            // After a leave, the thread that asked for it decides how the agent ends.
            let _ = ends.send(End::Stopped("this member has stopped".to_owned()));
        }
    };
    thread::Builder::new().name("bruit-notices".to_owned()).spawn(pass).map(drop)
}

/// The end that a notice means for the agent.
fn end_of(notice: &DriverNotice, taken: &str) -> Option<End> {
    match notice {
        DriverNotice::Node(Notice::Removed) => Some(End::Stopped(REMOVED.to_owned())),
        DriverNotice::Node(Notice::IdentityConflict { stopped: true, .. } | Notice::NameTaken { .. }) => {
            Some(End::Stopped(taken.to_owned()))
        }
        DriverNotice::Node(_) | DriverNotice::Trouble(_) | DriverNotice::Lagged { .. } => None,
    }
}

fn serve(
    control: &Control,
    answerer: RequestHandler,
    seeds: &[String],
    ends: Sender<End>,
) -> io::Result<Arc<RequestHandler>> {
    let answerer = Arc::new(answerer);
    answerer.note(seeds.to_vec());
    control.serve(Requests { answerer: Arc::clone(&answerer), ends })?;
    Ok(answerer)
}

/// Routes the requests of the control socket, and ends the agent after it has answered `bruit leave`.
struct Requests {
    answerer: Arc<RequestHandler>,
    ends: Sender<End>,
}

impl Handler for Requests {
    fn answer(&self, request: Request, caller: &Caller<'_>) -> Response {
        self.answerer.answer(request, caller)
    }

    fn written(&self, response: &Response) {
        if matches!(response, Response::Ok(Reply::Left { .. })) {
            let _ = self.ends.send(End::Left);
        }
    }

    fn lock(&self, request: LockRequest, connection: Connection, resume: Resume) {
        self.answerer.locks.serve(request, connection, resume);
    }
}

/// Prints which signal has come, on a thread of its own, so that output that is read slowly does not delay the leave. The channel is
/// closed when it is printed.
fn print_signal(signal: i32, bruit: &Bruit, printer: Printer) -> Receiver<()> {
    let (printing, printed) = channel();
    let at = bruit.clock().now();
    let print = move || {
        let _printing: Sender<()> = printing;
        printer.print(&leaving(signal), at);
    };
    // A member leaves without the line, too.
    let _ = thread::Builder::new().name("bruit-signal".to_owned()).spawn(print);
    printed
}

/// Waits for a reason to end, and ends the node accordingly.
fn end(bruit: &Bruit, ended: &Receiver<End>, locks: &Locks, printer: Printer) -> Result<(), Failure> {
    let end = ended.recv();
    service::stopping();
    fail_on_panic(|| shut_down(end.ok(), bruit, locks, printer))?;

    // Another thread may have panicked during the leave.
    if bruit.has_panicked() { Err(Failure::Refused(PANICKED.to_owned())) } else { Ok(()) }
}

fn shut_down(end: Option<End>, bruit: &Bruit, locks: &Locks, printer: Printer) -> Result<(), Failure> {
    match end {
        Some(End::Signal(signal)) => {
            let printed = print_signal(signal, bruit, printer);
            locks.stop_jobs();
            // It is refused if the node is leaving already or has stopped, and is not needed then.
            let _ = bruit.leave(LEAVE_WITHIN);
            bruit.stop();
            let _ = printed.recv_timeout(PRINT_WITHIN);
            Ok(())
        }
        Some(End::Left) => {
            bruit.stop();
            Ok(())
        }
        Some(End::Stopped(reason)) => {
            locks.stop_jobs_after_failure(&reason);
            bruit.stop();
            Err(Failure::Refused(reason))
        }
        None => Err(Failure::Refused("the agent's threads have exited".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use bruit_udp::core::{Command, ConfigError, Event};
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, CliCommand};

    /// What an agent with these arguments says of an error at its start.
    fn failure(args: &[&str], error: &StartError) -> String {
        let cli = Cli::parse_from([&["bruit", "agent"], args].concat());
        let CliCommand::Agent(args) = cli.does else { panic!("it is the agent") };
        start_failure(error, &args).to_string()
    }

    /// Runs the shutdown of an agent whose node panics at its next command, which `provoke` causes.
    fn exit_after_panic(provoke: impl FnOnce(&Bruit, &Sender<End>)) -> (u8, String) {
        let (bruit, notices) =
            Builder::new("one", Config::local("test")).start("127.0.0.1:0").expect("bound");
        let printer = Printer { name: "one".to_owned() };
        let locks = Locks::start(bruit.clone(), Vec::new(), printer.clone()).expect("a thread");
        let (ends, ended) = channel();
        let readers = (Arc::default(), Arc::default(), Arc::clone(&locks));
        pass_notices(bruit.clone(), notices, readers, ends.clone(), String::new()).expect("a thread");

        bruit.inject_panic(|event| matches!(event, Event::Command(_)));
        provoke(&bruit, &ends);
        let failure = end(&bruit, &ended, &locks, printer).expect_err("a panic is a failure");
        (failure.code(), failure.to_string())
    }

    #[test]
    fn a_panic_of_the_core_makes_the_agent_exit_with_1() {
        let request = |bruit: &Bruit| {
            thread::scope(|scope| assert!(scope.spawn(|| bruit.command(Command::Stand)).join().is_err()));
        };
        let terminate =
            |ends: &Sender<End>| ends.send(End::Signal(signal_hook::consts::SIGTERM)).expect("sent");
        let expected = (1, PANICKED.to_owned());

        assert_eq!(exit_after_panic(|bruit, _| request(bruit)), expected);
        assert_eq!(exit_after_panic(|_, ends| terminate(ends)), expected, "the leave panics");
        let during_leave = exit_after_panic(|bruit, ends| {
            terminate(ends);
            request(bruit);
        });
        assert_eq!(during_leave, expected);
    }

    #[test]
    fn an_address_without_a_host_is_every_address() {
        let full = |bind| full_address(bind, None);
        let given = [":7001", "::1", "[::]:7001", "10.0.0.1:0"];
        assert_eq!(
            given.map(full),
            ["0.0.0.0:7001", "::1", "[::]:7001", "10.0.0.1:0"].map(|it| Some(it.to_owned()))
        );
        assert_eq!(full(""), None, "both families");
        let group = |text: &str| full_address("", Some(text.parse().expect("an address")));
        assert_eq!(
            (group("239.1.2.3:7000"), group("[ff02::1]:7000")),
            (Some("0.0.0.0:7946".to_owned()), None)
        );
    }

    #[test]
    fn a_failed_start_names_the_option() {
        let bind = |port, kind: io::ErrorKind| StartError::Bind {
            addr: SocketAddr::from(([10, 0, 0, 1], port)),
            source: kind.into(),
        };
        let used = failure(&[], &bind(7_946, io::ErrorKind::AddrInUse));
        assert!(used.contains("Docker Swarm") && used.contains("--bind"), "{used}");
        let other = failure(&[], &bind(7_000, io::ErrorKind::AddrInUse));
        assert!(!other.contains("Docker") && other.contains("--bind"), "{other}");
        let foreign = failure(&[], &bind(7_000, io::ErrorKind::AddrNotAvailable));
        assert!(foreign.starts_with("--bind: 10.0.0.1 is not an address of this host; "), "{foreign}");
        assert!(failure(&[], &bind(80, io::ErrorKind::PermissionDenied)).starts_with("--bind: "));

        let group = "239.1.2.3:7000".parse().expect("an address");
        let no_network = StartError::Multicast { group, source: io::Error::from_raw_os_error(19) };
        assert!(failure(&[], &no_network).contains("select an interface with --interface"));
        assert!(failure(&["--interface", "eth0"], &no_network).starts_with("--interface eth0: "));

        let journal = failure(&[], &StateError::HoldsJournal("logs".into()).into());
        assert!(journal.starts_with("--state: logs contains a journal"), "{journal}");

        let long = ConfigError::Length { field: "boot.name", len: 70, min: 0, max: 64 };
        assert_eq!(failure(&[], &long.into()), "--name has 70 bytes, but must have 0 to 64");
    }

    #[test]
    fn a_failed_dns_lookup_is_not_a_usage_error() {
        let CliCommand::Agent(args) = Cli::parse_from(["bruit", "agent"]).does else {
            panic!("it is the agent")
        };
        let code = |source| {
            start_failure(&StartError::Address { addr: "web-1:7946".to_owned(), source }, &args).code()
        };
        assert_eq!(code(io::Error::other("Temporary failure in name resolution")), 1);
        assert_eq!(code(io::ErrorKind::InvalidInput.into()), Failure::USAGE);
    }
}
