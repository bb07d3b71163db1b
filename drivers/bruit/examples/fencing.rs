//! Fences off writes from a stale leader: `cargo run -p bruit --example fencing`.

use core::error::Error;
use core::time::Duration;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

use bruit::coordination::{Roster, RosterChange};
use bruit::settings::ElectionMode;
use bruit::{Bruit, Config};

fn main() -> Result<(), Box<dyn Error>> {
    let mut config = Config::local("fencing");
    config.election.mode = ElectionMode::Lease;
    let names = ["one", "two", "three"];
    let mut members = Vec::new();
    for name in names {
        let (bruit, _) = Bruit::bind("127.0.0.1:0", name, config.clone())?;
        bruit.join(members.first().map(Bruit::local_addr))?;
        members.push(bruit);
    }
    members[0].admin().change_roster(RosterChange::Replace(Roster::of_voters(names)))?;

    let mut report = open(std::env::temp_dir().join("bruit-report"))?;
    let (leader, early) = wait_for_leader(&members)?;
    report.write(early, "by the first leader")?;

    // While the leader prepares its next report, another member takes over and writes a report.
    leader.resign()?;
    let (_, late) = wait_for_leader(&members)?;
    report.write(late, "by the second leader")?;

    match report.write(early, "by the first leader, too late") {
        Ok(()) => return Err("an earlier leader has replaced the file".into()),
        Err(error) => println!("token {early} is refused: {error}"),
    }
    println!("{} was written {}", report.path.display(), fs::read_to_string(&report.path)?);
    Ok(())
}

/// Waits until one of the members leads, and returns it with its token.
fn wait_for_leader(members: &[Bruit]) -> Result<(&Bruit, u64), &'static str> {
    let deadline = Instant::now() + Duration::from_secs(30);
    while Instant::now() < deadline {
        if let Some((leader, token)) = members.iter().find_map(|bruit| Some((bruit, bruit.token()?))) {
            println!("{} leads with token {token}", leader.id());
            return Ok((leader, token));
        }
        thread::sleep(Duration::from_millis(20));
    }
    Err("nobody leads")
}

/// A file that is protected by fencing tokens. One process owns it, and writes on behalf of all members.
struct Fenced {
    path: PathBuf,
    /// The highest token of any write. A second file persists it across restarts.
    seen: u64,
}

/// Opens the file, and restores the highest token of earlier runs.
fn open(path: PathBuf) -> Result<Fenced, Box<dyn Error>> {
    let token = path.with_extension("token");
    let seen = if token.exists() { fs::read_to_string(token)?.parse()? } else { 0 };
    Ok(Fenced { path, seen })
}

/// Replaces a file. A crash leaves either the old content or the new one.
fn replace(path: &Path, content: &str) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)
}

impl Fenced {
    /// Replaces the content, unless a later leader has written it.
    fn write(&mut self, token: u64, content: &str) -> io::Result<()> {
        if token < self.seen {
            return Err(io::Error::other("a later leader has written the file"));
        }
        self.seen = token;
        replace(&self.path.with_extension("token"), &token.to_string())?;
        replace(&self.path, content)
    }
}
