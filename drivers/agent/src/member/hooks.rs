//! Runs the commands of `--on-query` and `--on-event`, and says that there is no answer to the other queries.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{io, thread};

use bruit_driver::log::change_name;
use bruit_udp::core::election::Leadership;
use bruit_udp::core::{MessageId, NodeId, Notice, Reply};
use bruit_udp::{Bruit, DriverNotice, Notices};
use serde::Serialize;
use serde_json::json;
use tracing::Level;

use crate::base::command::{Run, command_answer};
use crate::base::duration::millis;
use crate::base::label::quoted;
use crate::cli::HookArgs;
use crate::member::backlog::{Backlog, Next, Waiting};
use crate::member::hub::Hub;
use crate::member::log::Printer;
use crate::member::log_line::Line;
use crate::member::recent::Recent;
use crate::protocol::member::MemberView;
use crate::protocol::queries::failed;
use crate::protocol::warnings::WarningView;

/// The most queries that commands answer at one time.
const QUERIES_MAX: usize = 16;
static ANSWERED: AtomicUsize = AtomicUsize::new(0);
/// The time for the command of an event. Events that come meanwhile wait.
const EVENT_WITHIN: Duration = Duration::from_secs(30);
/// The time for the last events when the agent ends.
pub(crate) const LAST_WITHIN: Duration = Duration::from_secs(1);

/// The names of the queries that callers of `bruit answer` answer, with the number of these callers.
#[derive(Debug, Default)]
pub(crate) struct Answered(Mutex<BTreeMap<String, usize>>);

impl Answered {
    fn change(&self, name: &str, by: impl FnOnce(&mut usize)) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        by(names.entry(name.to_owned()).or_default());
        names.retain(|_, callers| *callers > 0);
    }

    /// Notes a caller that answers the queries of this name until the returned value is dropped.
    pub(crate) fn enter(self: &Arc<Self>, name: &str) -> Answers {
        self.change(name, |callers| *callers += 1);
        Answers { all: Arc::clone(self), name: name.to_owned() }
    }

    fn has(&self, name: &str) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains_key(name)
    }
}

/// A caller that answers the queries of one name.
#[derive(Debug)]
pub(crate) struct Answers {
    all: Arc<Answered>,
    name: String,
}

impl Drop for Answers {
    fn drop(&mut self) {
        self.all.change(&self.name, |callers| *callers -= 1);
    }
}

/// Starts a thread for the queries, and two for each command of events. The returned channel is closed when the commands have run for
/// the last events, or these are dropped.
pub(crate) fn start(
    args: &HookArgs,
    bruit: &Bruit,
    hub: &Hub,
    answered: &Arc<Answered>,
    printer: &Printer,
    (control, recent): (&Path, &Arc<Recent>),
) -> io::Result<Receiver<()>> {
    // A command may run elsewhere.
    let control = std::path::absolute(control)?;
    let hooks = Hooks { bruit: bruit.clone(), printer: printer.clone(), recent: Arc::clone(recent), control };
    let commands: BTreeMap<String, String> = args.on_query.iter().cloned().collect();
    let is_query = |notice: &DriverNotice| matches!(notice.node(), Some(Notice::Query { .. }));
    let (queries, answered) = (hub.read(is_query), Arc::clone(answered));
    let of_queries = hooks.clone();
    let answer = move || {
        for notice in queries {
            let Some(Notice::Query { id, name, payload, within }) = notice.node() else { continue };
            // A caller reads the same notice, and answers.
            if answered.has(name) {
                continue;
            }
            match commands.get(&**name) {
                Some(command) => of_queries.on_query(*id, name, command, payload, *within),
                None => drop(of_queries.bruit.respond(*id, None)),
            }
        }
    };
    thread::Builder::new().name("bruit-queries".to_owned()).spawn(answer)?;

    let (running, ended) = channel();
    for command in args.on_event.clone() {
        let is_event = |notice: &DriverNotice| {
            matches!(
                notice.node(),
                Some(Notice::Member { .. } | Notice::Delivered { .. } | Notice::Leadership(_))
            )
        };
        let events = hub.read(is_event);
        hooks.run_for(command, events, running.clone())?;
    }
    Ok(ended)
}

fn now_ms() -> u64 {
    millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// What the command of an event reads of a member.
#[derive(Debug, Serialize)]
struct ChangedView {
    #[serde(flatten)]
    member: MemberView,
    /// When it has changed, in milliseconds since 1970.
    time_ms: u64,
}

#[derive(Clone, Debug)]
struct Hooks {
    bruit: Bruit,
    printer: Printer,
    recent: Arc<Recent>,
    /// The socket of this agent.
    control: PathBuf,
}

impl Hooks {
    /// Runs the command of a query on a thread of its own, and answers with what it prints.
    fn on_query(&self, id: MessageId, name: &str, command: &str, payload: &[u8], within: Duration) {
        let (hooks, name, command, payload) =
            (self.clone(), name.to_owned(), command.to_owned(), payload.to_vec());
        let Some(place) = QueryPermit::take() else {
            let reason = format!("too many query handlers: {QUERIES_MAX} are already running");
            self.tell("--on-query", &format!("{name}={command}"), &reason);
            let _ = self.bruit.respond(id, failed(reason));
            return;
        };
        let run = move || {
            let _place = place;
            let from = name_of(&hooks.bruit, id.origin);
            let answer = command_answer(&command, &name, &from, &payload, within, Some(&hooks.control));
            if let Err(broken) = &answer {
                hooks.tell("--on-query", &format!("{name}={command}"), &broken.to_string());
            }
            // It is refused if the asker does not wait any more.
            let _ = hooks.bruit.respond(id, answer.map_or_else(|broken| failed(broken.reason), Reply::This));
        };
        if let Err(error) = thread::Builder::new().name("bruit-query".to_owned()).spawn(run) {
            self.tell("--on-query", "", &error.to_string());
            let _ = self.bruit.respond(id, failed("cannot start the command".to_owned()));
        }
    }

    /// Runs a command for each event. Events wait elsewhere than in the queue of the node, which knows neither their time nor an order.
    fn run_for(&self, command: String, events: Notices, running: Sender<()>) -> io::Result<()> {
        let backlog = Arc::new(Backlog::default());
        let (hooks, waiting, named) = (self.clone(), Arc::clone(&backlog), command.clone());
        let run = move || {
            loop {
                match waiting.next() {
                    Next::Run(event) => hooks.on_event(&named, &event),
                    Next::Tell(lost) => hooks.tell_lost(&named, lost),
                    Next::End => return,
                }
            }
        };
        thread::Builder::new().name("bruit-events".to_owned()).spawn(run)?;

        let hooks = self.clone();
        let add = move || {
            let _running = running;
            for notice in events {
                match notice {
                    DriverNotice::Node(notice) => backlog.add(Waiting { notice, time_ms: now_ms() }),
                    DriverNotice::Lagged { missed } => backlog.lose(missed),
                    DriverNotice::Trouble(_) => {}
                }
            }
            let (dropped, lost) = backlog.end(LAST_WITHIN);
            if lost > 0 {
                hooks.tell_lost(&command, lost);
            }
            if dropped > 0 {
                let text = format!("events dropped at shutdown because the handler was busy: {dropped}");
                hooks.tell("--on-event", &command, &text);
            }
        };
        thread::Builder::new().name("bruit-backlog".to_owned()).spawn(add).map(drop)
    }

    fn tell_lost(&self, command: &str, lost: u64) {
        let text = format!("dropped {lost} events because the handler is too slow");
        self.tell("--on-event", command, &text);
    }

    fn on_event(&self, command: &str, event: &Waiting) {
        let Waiting { notice, time_ms } = event;
        let mut env = vec![("BRUIT_AGENT", self.printer.name.clone()), ("BRUIT_TIME", time_ms.to_string())];
        let mut input = Vec::new();
        if let Notice::Member { change, member } = notice {
            let view = MemberView::of(member);
            env.push(("BRUIT_EVENT", change_name(*change).to_owned()));
            env.push(("BRUIT_MEMBER", view.name.clone()));
            env.push(("BRUIT_ADDR", view.addr.to_string()));
            env.push(("BRUIT_ZONE", view.zone.clone()));
            input = serde_json::to_vec(&ChangedView { member: view, time_ms: *time_ms }).unwrap_or_default();
            input.push(b'\n');
        } else if let Notice::Delivered { id, topic, payload, .. } = notice {
            env.push(("BRUIT_EVENT", "delivered".to_owned()));
            env.push(("BRUIT_FROM", name_of(&self.bruit, id.origin)));
            env.push(("BRUIT_TOPIC", topic.clone().into_owned()));
            input = payload.to_vec();
        } else if let Notice::Leadership(leadership) = notice {
            let (leader, token) = match leadership {
                Leadership::Leading { token } => (self.printer.name.clone(), token.to_string()),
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
        let (control, within) = (Some(&*self.control), EVENT_WITHIN);
        let run = Run { command, env: &env, control, input: &input, within, output_max: usize::MAX };
        if let Err(broken) = run.output() {
            self.tell("--on-event", command, &broken.to_string());
        }
    }

    /// Says that a command has failed, in a line and as a concern.
    fn tell(&self, option: &str, command: &str, reason: &str) {
        let text = format!("{option} {}: {reason}", quoted(command));
        self.recent.worry(WarningView::new("command", text.clone()));
        let fields = json!({ "option": option, "command": command, "text": reason });
        self.printer.print(&Line::new("command", text, fields).at(Level::WARN), self.bruit.clock().now());
    }
}

/// A permit to run a command in response to a query.
struct QueryPermit;

impl QueryPermit {
    fn take() -> Option<Self> {
        let place = Self;
        (ANSWERED.fetch_add(1, Ordering::Relaxed) < QUERIES_MAX).then_some(place)
    }
}

impl Drop for QueryPermit {
    fn drop(&mut self) {
        ANSWERED.fetch_sub(1, Ordering::Relaxed);
    }
}

fn name_of(bruit: &Bruit, id: NodeId) -> String {
    bruit.member(id).map_or_else(|| id.to_string(), |member| member.name.into_owned())
}
