//! Runs the handlers of `--on-query` and `--on-event`, and sends an empty response to queries without a
//! handler.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{io, thread};

use bruit::core::election::Leadership;
use bruit::core::{MessageId, NodeId, Notice, Reply};
use bruit::internal::log::change_name;
use bruit::{Bruit, DriverNotice, Notices};
use serde::Serialize;
use serde_json::json;
use tracing::Level;

use crate::base::command::{Run, run_query_handler};
use crate::base::duration::millis;
use crate::base::label::quoted;
use crate::cli::HookArgs;
use crate::member::backlog::{Backlog, QueuedEvent, Task};
use crate::member::hub::NoticeHub;
use crate::member::log::Logger;
use crate::member::log_line::Line;
use crate::member::recent::RecentActivity;
use crate::protocol::member::MemberView;
use crate::protocol::queries::failed;
use crate::protocol::warnings::{HealthWarning, WarningId};

/// The maximum number of concurrent query handlers.
const QUERIES_MAX: usize = 16;
static RUNNING_QUERIES: AtomicUsize = AtomicUsize::new(0);
/// The timeout of an event handler. Later events are queued while the handler runs.
const EVENT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the agent waits at shutdown for queued events to be handled.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of connected `bruit answer` clients for each query name.
#[derive(Debug, Default)]
pub(crate) struct QueryResponders(Mutex<BTreeMap<String, usize>>);

impl QueryResponders {
    fn change(&self, name: &str, update: impl FnOnce(&mut usize)) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        update(names.entry(name.to_owned()).or_default());
        names.retain(|_, callers| *callers > 0);
    }

    /// Registers a client as a responder for this query name, until the returned guard is dropped.
    pub(crate) fn register(self: &Arc<Self>, name: &str) -> ResponderGuard {
        self.change(name, |callers| *callers += 1);
        ResponderGuard { registry: Arc::clone(self), name: name.to_owned() }
    }

    fn contains(&self, name: &str) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains_key(name)
    }
}

/// A guard that keeps a client registered as a responder.
#[derive(Debug)]
pub(crate) struct ResponderGuard {
    registry: Arc<QueryResponders>,
    name: String,
}

impl Drop for ResponderGuard {
    fn drop(&mut self) {
        self.registry.change(&self.name, |callers| *callers -= 1);
    }
}

/// Starts one thread for queries, and two threads for each event handler. The returned channel closes at
/// shutdown, once all events have been handled or dropped.
pub(crate) fn start(
    args: &HookArgs,
    bruit: &Bruit,
    hub: &NoticeHub,
    responders: &Arc<QueryResponders>,
    logger: &Logger,
    (control, recent): (&Path, &Arc<RecentActivity>),
) -> io::Result<Receiver<()>> {
    // The path must be absolute, because a handler may change its working directory.
    let control = std::path::absolute(control)?;
    let hooks = Hooks { bruit: bruit.clone(), logger: logger.clone(), recent: Arc::clone(recent), control };

    let commands: BTreeMap<String, String> = args.on_query.iter().cloned().collect();
    let is_query = |notice: &DriverNotice| matches!(notice.node(), Some(Notice::Query { .. }));
    let queries = hub.subscribe(is_query);
    let responders = Arc::clone(responders);
    let query_hooks = hooks.clone();
    let answer = move || {
        for notice in queries {
            let Some(Notice::Query { id, name, payload, within }) = notice.node() else { continue };
            // Skip a query that a `bruit answer` client handles. That client receives the query too, and
            // responds.
            if responders.contains(name) {
                continue;
            }
            match commands.get(&**name) {
                Some(command) => query_hooks.on_query(*id, name, command, payload, *within),
                None => drop(query_hooks.bruit.respond(*id, None)),
            }
        }
    };
    thread::Builder::new().name("bruit-queries".to_owned()).spawn(answer)?;

    let (running, done) = channel();
    for command in args.on_event.clone() {
        let is_event = |notice: &DriverNotice| {
            matches!(
                notice.node(),
                Some(Notice::Member { .. } | Notice::Delivered { .. } | Notice::Leadership(_))
            )
        };
        let events = hub.subscribe(is_event);
        hooks.spawn_event_handler(command, events, Backlog::new(hub.limits), running.clone())?;
    }
    Ok(done)
}

fn now_ms() -> u64 {
    millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// The JSON input of an event handler for a membership change.
#[derive(Debug, Serialize)]
struct MemberEventView {
    #[serde(flatten)]
    member: MemberView,
    /// The Unix time of the change, in milliseconds.
    time_ms: u64,
}

#[derive(Clone, Debug)]
struct Hooks {
    bruit: Bruit,
    logger: Logger,
    recent: Arc<RecentActivity>,
    /// The socket of this agent.
    control: PathBuf,
}

impl Hooks {
    /// Runs a query handler on a new thread, and responds with its output.
    fn on_query(&self, id: MessageId, name: &str, command: &str, payload: &[u8], within: Duration) {
        let hooks = self.clone();
        let name = name.to_owned();
        let command = command.to_owned();
        let payload = payload.to_vec();

        let Some(permit) = QueryPermit::take() else {
            let reason = format!("too many query handlers: {QUERIES_MAX} are already running");
            self.report_failure("--on-query", &format!("{name}={command}"), &reason);
            let _ = self.bruit.respond(id, failed(reason));
            return;
        };

        let run = move || {
            let _permit = permit;
            let from = name_of(&hooks.bruit, id.origin);
            let answer = run_query_handler(&command, &name, &from, &payload, within, Some(&hooks.control));
            if let Err(error) = &answer {
                hooks.report_failure("--on-query", &format!("{name}={command}"), &error.to_string());
            }
            // Ignore the error that occurs if the query has already timed out.
            let _ = hooks.bruit.respond(id, answer.map_or_else(|error| failed(error.reason), Reply::Payload));
        };

        if let Err(error) = thread::Builder::new().name("bruit-query".to_owned()).spawn(run) {
            self.report_failure("--on-query", "", &error.to_string());
            let _ = self.bruit.respond(id, failed("cannot start the command".to_owned()));
        }
    }

    /// Starts the threads of one event handler. Events move from the notice queue to a [`Backlog`], which
    /// adds timestamps and priorities.
    fn spawn_event_handler(
        &self,
        command: String,
        events: Notices,
        backlog: Backlog,
        running: Sender<()>,
    ) -> io::Result<()> {
        let backlog = Arc::new(backlog);
        let hooks = self.clone();
        let queue = Arc::clone(&backlog);
        let handler = command.clone();
        let run = move || {
            loop {
                match queue.next() {
                    Task::Run(event) => hooks.on_event(&handler, &event),
                    Task::ReportDropped(lost) => hooks.report_dropped(&handler, lost),
                    Task::Stop => return,
                }
            }
        };
        thread::Builder::new().name("bruit-events".to_owned()).spawn(run)?;

        let hooks = self.clone();
        let add = move || {
            let _running = running;
            for notice in events {
                match notice {
                    DriverNotice::Node(notice) => {
                        let dropped = backlog.add(QueuedEvent { notice, time_ms: now_ms() });
                        if dropped > 0 {
                            hooks.bruit.count_missed_notices(dropped);
                        }
                    }
                    DriverNotice::Lagged { missed } => backlog.record_dropped(missed),
                    DriverNotice::Trouble(_) => {}
                }
            }

            let (dropped, lost) = backlog.close(DRAIN_TIMEOUT);
            if lost > 0 {
                hooks.report_dropped(&command, lost);
            }
            if dropped > 0 {
                let text = format!("events dropped at shutdown because the handler was busy: {dropped}");
                hooks.report_failure("--on-event", &command, &text);
            }
        };
        thread::Builder::new().name("bruit-backlog".to_owned()).spawn(add).map(drop)
    }

    fn report_dropped(&self, command: &str, lost: u64) {
        let text = format!("dropped {lost} events because the handler is too slow");
        self.report_failure("--on-event", command, &text);
    }

    fn on_event(&self, command: &str, event: &QueuedEvent) {
        let QueuedEvent { notice, time_ms } = event;
        let mut env = vec![("BRUIT_AGENT", self.logger.name.clone()), ("BRUIT_TIME", time_ms.to_string())];
        let mut input = Vec::new();

        if let Notice::Member { change, member } = notice {
            let view = MemberView::of(member);
            env.push(("BRUIT_EVENT", change_name(*change).to_owned()));
            env.push(("BRUIT_MEMBER", view.name.clone()));
            env.push(("BRUIT_ADDR", view.addr.to_string()));
            env.push(("BRUIT_ZONE", view.zone.clone()));
            input =
                serde_json::to_vec(&MemberEventView { member: view, time_ms: *time_ms }).unwrap_or_default();
            input.push(b'\n');
        } else if let Notice::Delivered { id, topic, payload, .. } = notice {
            env.push(("BRUIT_EVENT", "delivered".to_owned()));
            env.push(("BRUIT_FROM", name_of(&self.bruit, id.origin)));
            env.push(("BRUIT_TOPIC", topic.clone().into_owned()));
            input = payload.to_vec();
        } else if let Notice::Leadership(leadership) = notice {
            let (leader, token) = match leadership {
                Leadership::Leading { token } => (self.logger.name.clone(), token.to_string()),
                Leadership::Following { leader, token, .. } => {
                    (name_of(&self.bruit, *leader), token.to_string())
                }
                Leadership::Vacant | Leadership::NoQuorum | _ => (String::new(), String::new()),
            };
            let view = json!({ "leader": &leader, "token": &token, "time_ms": time_ms });
            input = format!("{view}\n").into_bytes();
            env.push(("BRUIT_EVENT", "leader".to_owned()));
            env.push(("BRUIT_LEADER", leader));
            env.push(("BRUIT_TOKEN", token));
        }

        let env: Vec<_> = env.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let control = Some(&*self.control);
        let within = EVENT_TIMEOUT;
        let run = Run { command, env: &env, control, input: &input, within, output_max: 0 };
        if let Err(error) = run.status() {
            self.report_failure("--on-event", command, &error.to_string());
        }
    }

    /// Reports a handler failure in the log and as a health warning.
    fn report_failure(&self, option: &str, command: &str, reason: &str) {
        let text = format!("{option} {}: {reason}", quoted(command));
        self.recent.record_warning(HealthWarning::new(WarningId::HookFailed, text.clone()));
        let fields = json!({ "option": option, "command": command, "text": reason });
        self.logger
            .print(&Line::new("command", text, fields).with_level(Level::WARN), self.bruit.clock().now());
    }
}

/// A permit to run a command in response to a query.
struct QueryPermit;

impl QueryPermit {
    fn take() -> Option<Self> {
        // Create the permit before incrementing the counter. If the limit is exceeded, dropping the permit
        // decrements the counter again.
        let permit = Self;
        (RUNNING_QUERIES.fetch_add(1, Ordering::Relaxed) < QUERIES_MAX).then_some(permit)
    }
}

impl Drop for QueryPermit {
    fn drop(&mut self) {
        RUNNING_QUERIES.fetch_sub(1, Ordering::Relaxed);
    }
}

fn name_of(bruit: &Bruit, id: NodeId) -> String {
    bruit.member(id).map_or_else(|| id.to_string(), |member| member.name.into_owned())
}
