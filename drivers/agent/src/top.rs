//! The command `top`: a live table of the members, with the last events below it.
//!
//! `screen.rs` draws what `state.rs` holds. Threads of their own ask the agent, so that keys work also while it is silent.

mod screen;
mod state;

use std::io::{IsTerminal, stdout};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use ratatui::crossterm::event;
use ratatui::crossterm::event::{Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::base::failure::Failure;
use crate::client::connection::{ANSWER_WITHIN, Agent, connect};
use crate::client::query::earlier;
use crate::protocol::top::TopView;
use crate::protocol::{Reply, Request};

use state::{RoundTrip, State};

/// The agent is asked so often.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The pause between two pings. Only members on the screen are pinged.
const PING_EVERY: Duration = Duration::from_millis(100);
/// The longest time until a new state is drawn.
const DRAW_EVERY: Duration = Duration::from_millis(100);

/// News for the table.
enum News {
    Seen(Box<TopView>),
    Pinged {
        id: String,
        round_trip: RoundTrip,
    },
    /// The agent has gone, or refuses to answer, for this reason.
    Lost(String),
}

/// Shows the table until `q` or Ctrl-C.
pub(crate) fn top(control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    if json || !stdout().is_terminal() {
        let text = "`bruit top` needs a terminal; use `bruit members --json` in scripts";
        return Err(Failure::Usage(text.to_owned()));
    }
    let (news, seen) = channel();
    let on_screen = Arc::new(Mutex::new(Vec::new()));
    // The first answer comes before the screen changes, so that an error looks like that of any other command.
    let stream = connect(control.clone())?;
    // Without --control, an agent that starts again is looked for where this one is, and not among all agents of the user.
    let here = || stream.peer_addr().ok()?.as_pathname().map(Path::to_owned);
    let control = control.or_else(here);
    let first = see(&stream, Some(ANSWER_WITHIN))?;
    spawn("bruit-top-ask", {
        let (control, news) = (control.clone(), news.clone());
        move || watch(stream, &control, &news)
    })?;
    spawn("bruit-top-ping", {
        let on_screen = Arc::clone(&on_screen);
        move || ping(&control, &on_screen, &news)
    })?;
    let ended = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, Arc::clone(&ended)).map_err(Failure::refused)?;
    }
    // It restores the terminal also after a panic.
    let mut terminal = ratatui::try_init().map_err(Failure::refused)?;
    let result = show(&mut terminal, State::new(first), &seen, &on_screen, &ended);
    ratatui::restore();
    result
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<(), Failure> {
    thread::Builder::new().name(name.to_owned()).spawn(run).map(drop).map_err(Failure::refused)
}

/// Draws the state and handles keys, until the end.
fn show(
    terminal: &mut ratatui::DefaultTerminal,
    mut state: State,
    seen: &Receiver<News>,
    on_screen: &Mutex<Vec<String>>,
    ended: &AtomicBool,
) -> Result<(), Failure> {
    while !ended.load(Ordering::Relaxed) {
        state.look(Instant::now());
        terminal.draw(|frame| screen::draw(frame, &mut state)).map_err(Failure::refused)?;
        *on_screen.lock().unwrap_or_else(PoisonError::into_inner) = state.on_screen();
        if next_event().map_err(Failure::refused)?.is_some_and(|event| !on_event(&event, &mut state)) {
            return Ok(());
        }
        loop {
            match seen.try_recv() {
                Ok(News::Seen(view)) => state.see(*view),
                Ok(News::Pinged { id, round_trip }) => state.note(id, round_trip),
                Ok(News::Lost(reason)) => state.lose(reason),
                Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
            }
        }
    }
    Ok(())
}

fn next_event() -> io::Result<Option<Event>> {
    if event::poll(DRAW_EVERY)? { event::read().map(Some) } else { Ok(None) }
}

/// Handles a key; returns false at one that ends the table.
#[expect(clippy::wildcard_enum_match_arm, reason = "a terminal has many keys")]
fn on_event(event: &Event, state: &mut State) -> bool {
    let Event::Key(KeyEvent { code, modifiers, kind: KeyEventKind::Press | KeyEventKind::Repeat, .. }) =
        event
    else {
        return true;
    };
    match code {
        KeyCode::Char('q') | KeyCode::Esc => return false,
        KeyCode::Char('c') if modifiers.contains(KeyModifiers::CONTROL) => return false,
        KeyCode::Down | KeyCode::Char('j') => state.scroll(1),
        KeyCode::Up | KeyCode::Char('k') => state.scroll(-1),
        KeyCode::PageDown | KeyCode::Char(' ') => state.scroll_page(1),
        KeyCode::PageUp => state.scroll_page(-1),
        KeyCode::Home => state.scroll(isize::MIN),
        KeyCode::End => state.scroll(isize::MAX),
        KeyCode::Char('s') => state.change_order(),
        _ => {}
    }
    true
}

/// Asks for the table, and waits for it at most `within`, or without limit.
fn see(stream: &UnixStream, within: Option<Duration>) -> Result<TopView, Failure> {
    let reply = Agent::ask(stream, &Request::Top {})?.reply(within);
    let reply = reply.map_err(|failure| earlier(failure, "`bruit top`"))?;
    let Reply::Top(view) = reply else {
        return Err(Failure::Refused(format!("unexpected response from the agent: {reply:?}")));
    };
    Ok(*view)
}

/// Asks the agent again and again, until nobody listens. An agent that is frozen answers when it goes on. For one that has gone, this
/// waits until another one answers at its socket.
fn watch(mut stream: UnixStream, control: &Option<PathBuf>, news: &Sender<News>) {
    loop {
        thread::sleep(ASK_EVERY);
        let seen = match see(&stream, None) {
            Ok(view) => News::Seen(Box::new(view)),
            Err(failure) => {
                if let Ok(other) = connect(control.clone()) {
                    stream = other;
                }
                News::Lost(lost(&failure, control.as_deref()))
            }
        };
        if news.send(seen).is_err() {
            return;
        }
    }
}

/// Why the table waits.
fn lost(failure: &Failure, control: Option<&Path>) -> String {
    match (failure, control) {
        (Failure::NoAgent(_), Some(path)) => {
            format!("no agent is responding at {}", path.display())
        }
        _ => failure.to_string(),
    }
}

/// Pings the members on the screen, one after the other, and connects again if the agent has gone.
fn ping(control: &Option<PathBuf>, on_screen: &Mutex<Vec<String>>, news: &Sender<News>) {
    loop {
        if let Ok(stream) = connect(control.clone()) {
            while let Ok(()) = ping_all(&stream, on_screen, news) {
                thread::sleep(ASK_EVERY);
            }
        }
        thread::sleep(ASK_EVERY);
    }
}

/// Pings each member on the screen once. It fails if the agent has gone; the other thread tells that.
fn ping_all(stream: &UnixStream, on_screen: &Mutex<Vec<String>>, news: &Sender<News>) -> Result<(), Failure> {
    let ids = on_screen.lock().unwrap_or_else(PoisonError::into_inner).clone();
    if ids.is_empty() {
        // The agent disconnects a caller that asks nothing for long.
        return see(stream, None).map(drop);
    }
    for id in ids {
        thread::sleep(PING_EVERY);
        let request = Request::TopPing { id: id.clone() };
        let round_trip = match Agent::ask(stream, &request).and_then(|mut agent| agent.reply(None)) {
            Ok(Reply::Pong { round_trip_us, .. }) => RoundTrip::Took(Duration::from_micros(round_trip_us)),
            Ok(_) | Err(Failure::Refused(_)) => RoundTrip::Silent,
            Err(failure) => return Err(failure),
        };
        // The process ends with the table, and this thread with it.
        let _ = news.send(News::Pinged { id, round_trip });
    }
    Ok(())
}
