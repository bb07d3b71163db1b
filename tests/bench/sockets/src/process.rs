//! The processes of a run: each answers every line that it is given with one line.

use std::error::Error;
use std::fmt;
use std::fs;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{self, ChildStdin, ChildStdout, Command, Stdio};
use std::str::FromStr;
use std::time::{Duration, Instant};

/// A process that ends with its handle.
pub(crate) struct Child {
    process: process::Child,
    asks: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Child {
    /// Starts this program in a role, with the same options.
    pub(crate) fn start(role: &str, is_slow: bool) -> Result<Self, Box<dyn Error>> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(std::env::args().skip(1))
            .arg(role)
            .envs(is_slow.then_some(("SLOW", "1")))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let (asks, answers) = (process.stdin.take().expect("a pipe"), process.stdout.take().expect("a pipe"));
        Ok(Self { process, asks, answers: BufReader::new(answers) })
    }

    pub(crate) fn ask(&mut self, line: &str) -> Result<String, Box<dyn Error>> {
        writeln!(self.asks, "{line}")?;
        let mut answer = String::new();
        if self.answers.read_line(&mut answer)? == 0 {
            return Err("a process of the run has ended".into());
        }
        Ok(answer.trim().to_owned())
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The next line of the process that has started this one.
pub(crate) fn asked() -> io::Result<String> {
    let mut line = String::new();
    if io::stdin().read_line(&mut line)? == 0 {
        process::exit(0);
    }
    Ok(line.trim().to_owned())
}

pub(crate) fn answer(text: impl fmt::Display) {
    println!("{text}");
}

/// Messages, and the time and the processor time that they took.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spent {
    pub(crate) messages: u64,
    pub(crate) took: Duration,
    pub(crate) cpu: Duration,
    /// The messages that came once more.
    pub(crate) repeated: u64,
}

impl Spent {
    /// The processor time of a message in microseconds.
    pub(crate) fn micros(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / self.messages.max(1) as f64
    }
}

impl fmt::Display for Spent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {}", self.messages, self.took.as_nanos(), self.cpu.as_nanos(), self.repeated)
    }
}

impl FromStr for Spent {
    type Err = Box<dyn Error>;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers: Result<Vec<u64>, _> = text.split(' ').map(str::parse).collect();
        let [messages, took, cpu, repeated] = numbers?[..] else {
            return Err(format!("not four numbers: {text}").into());
        };
        Ok(Self { messages, took: Duration::from_nanos(took), cpu: Duration::from_nanos(cpu), repeated })
    }
}

/// Measures from its creation on.
pub(crate) struct Meter {
    started: Instant,
    cpu: Duration,
}

impl Meter {
    pub(crate) fn start() -> io::Result<Self> {
        Ok(Self { started: Instant::now(), cpu: cpu(process::id())? })
    }

    pub(crate) fn read(&self, messages: u64) -> io::Result<Spent> {
        Ok(Spent {
            messages,
            took: self.started.elapsed(),
            cpu: cpu(process::id())?.saturating_sub(self.cpu),
            repeated: 0,
        })
    }
}

/// The time for which the threads of a process have run, by the scheduler's counters.
pub(crate) fn cpu(id: u32) -> io::Result<Duration> {
    let mut all = 0;
    for task in fs::read_dir(format!("/proc/{id}/task"))? {
        let counters = fs::read_to_string(task?.path().join("schedstat")).unwrap_or_default();
        all += counters.split(' ').next().and_then(|nanos| nanos.parse::<u64>().ok()).unwrap_or(0);
    }
    Ok(Duration::from_nanos(all))
}
