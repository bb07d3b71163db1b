//! The temporary cluster of `BRUIT_DEV=3`, which the processes of one working directory share.
//!
//! ```text
//! .bruit-dev/lock      held while a process looks at the seats
//!            cluster   the random name, and each voter's address
//!            seat-N/   locked while voter N runs; its `used` shows that it has run before
//!            state-N/  its state directory
//! ```
//!
//! Only a seat's first process skips the start-up waits. That is safe, because the name is new (rule E25).

use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::{DEV_NAME, dev_cluster, switch};
use crate::base::path::anchored;
use crate::disk::directory::{DirLock, create_private_dir, try_lock};

const DIRECTORY: &str = ".bruit-dev";
const VOTERS_MAX: usize = 7;
/// How long a process waits for a seat, because the voters of an earlier run may still be leaving.
const SEAT_WAIT: Duration = Duration::from_secs(3);
/// The system assigns none of these ports by itself, so a killed voter finds its own free again.
const PORTS: Range<u16> = 20_000..32_000;

/// Parses `BRUIT_DEV` as the number of voters, which is 0 if it is off.
pub fn dev_voters(text: &str) -> Result<usize, String> {
    let number = text.trim().parse().ok().filter(|voters| *voters <= VOTERS_MAX);
    let switched = || switch(text).ok().map(usize::from);
    number
        .or_else(switched)
        .ok_or_else(|| format!("{text:?} is not a number of voters from 1 to {VOTERS_MAX}"))
}

/// A temporary cluster of several voters on loopback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DevCluster {
    dir: PathBuf,
    /// The cluster's name.
    pub name: String,
    addrs: Vec<SocketAddr>,
}

/// One voter of a [`DevCluster`]. No other process gets it until this is dropped.
#[derive(Debug)]
pub struct DevSeat {
    /// The voter's cluster.
    pub cluster: DevCluster,
    /// The member's name.
    pub name: String,
    /// The address to bind.
    pub addr: SocketAddr,
    /// The member's state directory.
    pub state_dir: PathBuf,
    /// Whether no process has had this seat before.
    pub is_new: bool,
    _lock: DirLock,
}

impl DevSeat {
    /// Returns the default control socket of an agent with this seat. The path is relative, and so short enough.
    #[must_use]
    pub fn control_socket(&self) -> PathBuf {
        Path::new(DIRECTORY).join(format!("{}.sock", self.name))
    }
}

impl DevCluster {
    /// Takes the first free seat in the working directory. If no voter runs, starts a new, empty cluster.
    pub fn take_seat(voters: usize) -> Result<DevSeat, String> {
        let dir = anchored(Path::new(DIRECTORY));
        let deadline = Instant::now() + SEAT_WAIT;
        loop {
            match Self::take_seat_in(&dir, voters) {
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy && Instant::now() < deadline => {
                    std::thread::sleep(SEAT_WAIT / 50);
                }
                result => return result.map_err(|error| format!("{}: {error}", dir.display())),
            }
        }
    }

    /// Returns the cluster of the working directory, if one of its voters runs.
    pub fn running() -> Result<Option<Self>, String> {
        let dir = anchored(Path::new(DIRECTORY));
        Self::running_in(&dir).map_err(|error| format!("{}: {error}", dir.display()))
    }

    /// Returns whether all voters have ended, even if another cluster has started since.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        Self::running_in(&self.dir).is_ok_and(|running| running.as_ref() != Some(self))
    }

    /// Returns the names of the voters.
    #[must_use]
    pub fn voters(&self) -> Vec<String> {
        (1..=self.addrs.len()).map(|number| format!("{DEV_NAME}-{number}")).collect()
    }

    /// Returns the addresses of the voters.
    #[must_use]
    pub fn seeds(&self) -> Vec<String> {
        self.addrs.iter().map(ToString::to_string).collect()
    }

    fn take_seat_in(dir: &Path, voters: usize) -> io::Result<DevSeat> {
        create_private_dir(dir)?;
        let _lock = lock(dir)?;
        let cluster = Self::read(dir)?.map_or_else(|| Self::create(dir, voters), Ok)?;

        let size = cluster.addrs.len();
        if size != voters {
            return Err(io::Error::other(format!(
                "a cluster of {size} voters is running; stop it, or set BRUIT_DEV={size}"
            )));
        }

        for ((number, name), addr) in (1..).zip(cluster.voters()).zip(cluster.addrs.clone()) {
            let seat = seat_dir(dir, number);
            if let Some(_lock) = try_lock(&seat)? {
                let is_new = !seat.join("used").try_exists()?;
                File::create(seat.join("used"))?;
                return Ok(DevSeat { cluster, name, addr, state_dir: state_dir(dir, number), is_new, _lock });
            }
        }
        let text = format!("all {size} voters are running; stop one, or join them with `bruit agent --dev`");
        Err(io::Error::new(io::ErrorKind::ResourceBusy, text))
    }

    fn running_in(dir: &Path) -> io::Result<Option<Self>> {
        if !dir.try_exists()? {
            return Ok(None);
        }
        let _lock = lock(dir)?;
        Self::read(dir)
    }

    /// Reads the cluster, unless all seats are free. The caller must hold the directory's lock.
    fn read(dir: &Path) -> io::Result<Option<Self>> {
        let mut is_running = false;
        for seat in (1..=VOTERS_MAX).map(|number| seat_dir(dir, number)).filter(|seat| seat.exists()) {
            is_running |= try_lock(&seat)?.is_none();
        }
        if !is_running {
            return Ok(None);
        }

        let text = fs::read_to_string(dir.join("cluster"))?;
        let mut lines = text.lines();
        let name = lines.next().unwrap_or_default().to_owned();
        let addrs = lines.map(str::parse).collect::<Result<_, _>>().map_err(io::Error::other)?;
        Ok(Some(Self { dir: dir.to_owned(), name, addrs }))
    }

    /// Replaces the files of an earlier cluster. The caller must hold the directory's lock.
    fn create(dir: &Path, voters: usize) -> io::Result<Self> {
        let earlier = (1..=VOTERS_MAX).flat_map(|number| [seat_dir(dir, number), state_dir(dir, number)]);
        earlier.filter(|path| path.exists()).try_for_each(fs::remove_dir_all)?;
        (1..=voters).try_for_each(|number| fs::create_dir(seat_dir(dir, number)))?;

        let cluster = Self { dir: dir.to_owned(), name: dev_cluster(), addrs: free_addrs(voters)? };
        fs::write(dir.join("cluster"), format!("{}\n{}\n", cluster.name, cluster.seeds().join("\n")))?;
        fs::write(dir.join(".gitignore"), "*\n")?;
        Ok(cluster)
    }
}

fn seat_dir(dir: &Path, number: usize) -> PathBuf {
    dir.join(format!("seat-{number}"))
}

fn state_dir(dir: &Path, number: usize) -> PathBuf {
    dir.join(format!("state-{number}"))
}

/// Waits until no other process looks at the seats. Closing the file releases the lock.
fn lock(dir: &Path) -> io::Result<File> {
    let file = File::create(dir.join("lock"))?;
    file.lock()?;
    Ok(file)
}

fn free_addrs(count: usize) -> io::Result<Vec<SocketAddr>> {
    let start = usize::from(RandomState::new().hash_one(()).to_le_bytes()[0]) * PORTS.len() / 256;
    let ports = PORTS.cycle().skip(start).take(PORTS.len());
    let addrs = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));

    let free: Vec<_> = addrs.filter(|addr| UdpSocket::bind(addr).is_ok()).take(count).collect();
    if free.len() == count { Ok(free) } else { Err(io::Error::other("no port on 127.0.0.1 can be bound")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_process_of_a_seat_is_new_until_all_have_ended() {
        let temp = tempfile::tempdir().expect("a directory");
        let take = |voters| DevCluster::take_seat_in(temp.path(), voters);
        let [first, second, third] = [3; 3].map(|voters| take(voters).expect("a seat is free"));
        let cluster = first.cluster.clone();
        assert!([&first, &second, &third].iter().all(|seat| seat.is_new && seat.cluster == cluster));
        assert!(take(3).is_err_and(|error| error.to_string().contains("all 3 voters")));

        fs::create_dir(&second.state_dir).expect("created");
        drop(second);
        assert!(take(5).is_err_and(|error| error.to_string().contains("BRUIT_DEV=3")));
        let returned = take(3).expect("the seat is free");
        assert!(
            returned.name == "dev-2"
                && !returned.is_new
                && returned.state_dir.exists()
                && !cluster.has_ended()
        );

        let state_dir = returned.state_dir.clone();
        drop((first, returned, third));
        let next = take(3).expect("a new cluster starts");
        assert!(
            next.is_new && next.cluster.name != cluster.name && !state_dir.exists() && cluster.has_ended()
        );
    }
}
