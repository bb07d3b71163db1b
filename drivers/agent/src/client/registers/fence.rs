//! Selects the fencing token of a register command, so that a job under `bruit lock` cannot forget it.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use super::session::{EXIT_FENCE_REFUSED, EXIT_UNAVAILABLE, Session};
use crate::base::failure::Failure;
use crate::base::label::quoted;
use crate::cli::FenceArgs;
use crate::protocol::cluster::{ClusterView, Origin};
use crate::protocol::locks::LockedView;
use crate::protocol::registers::FenceView;

/// The variable in which a job receives the cluster that granted its lock. It is outside the prefix `BRUIT_`, because
/// a job may start a member of another release, which refuses the names that it does not know.
const CLUSTER_VARIABLE: &str = "_BRUIT_LOCK_CLUSTER";

/// The first pause before an agent without an origin is asked again. Each further pause is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How an agent's cluster relates to the one that granted a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    /// As far as both agents report it, the cluster is the same.
    Same,
    /// The cluster has another name, so the token means nothing there.
    Foreign,
    /// Only the origin differs. This cluster may have replaced the job's, so an unfenced request could be stale.
    Namesake,
    /// The agent does not know its origin yet.
    Pending,
}

impl Relation {
    fn between(granter: &ClusterView, agent: &ClusterView) -> Self {
        match (&granter.origin, &agent.origin) {
            _ if granter.name != agent.name => Self::Foreign,
            (Origin::Known(ours), Origin::Known(theirs)) if ours != theirs => Self::Namesake,
            (Origin::Known(_), Origin::Pending) => Self::Pending,
            _ => Self::Same,
        }
    }
}

/// Returns the variable that tells a job the cluster of its lock. It always replaces that of an enclosing lock.
pub(crate) fn cluster_variable(grant: &LockedView) -> (String, OsString) {
    let value = serde_json::to_string(&grant.cluster).expect("a cluster consists of strings");
    (CLUSTER_VARIABLE.to_owned(), value.into())
}

/// Returns the cluster that granted the lock under which this process runs, if it is known.
fn job_cluster() -> Option<ClusterView> {
    serde_json::from_str(&env::var(CLUSTER_VARIABLE).ok()?).ok()
}

/// Returns the lock under which this process runs.
pub(crate) fn job_fence() -> Result<FenceView, Failure> {
    let variable = |name| {
        env::var(name).ok().filter(|value| !value.is_empty()).ok_or_else(|| {
            Failure::Usage(format!(
                "--fenced needs {name}; run this command under `bruit lock NAME -- COMMAND`"
            ))
        })
    };
    Ok(FenceView { lock: variable("BRUIT_LOCK")?, token: variable("BRUIT_TOKEN")? })
}

/// Returns the fence of a command that goes to the agent at `control`.
pub(super) fn select(args: FenceArgs, control: Option<PathBuf>) -> Result<Option<FenceView>, Failure> {
    if let Some(is_fenced) = args.fenced {
        return is_fenced.then(job_fence).transpose();
    }
    let Ok(fence) = job_fence() else { return Ok(None) };

    let Some(granter) = job_cluster() else { return Ok(Some(fence)) };

    match await_relation(&Session::open(control)?, &granter)? {
        Relation::Same => Ok(Some(fence)),
        Relation::Foreign => Ok(None),
        Relation::Namesake => Err(Failure::Exit(
            EXIT_FENCE_REFUSED,
            format!(
                "fenced: the lock {} was granted by another cluster with the name {}. If the cluster was founded \
                 again, stop this job; if you mean to use a second cluster, pass --fenced=false",
                quoted(&fence.lock),
                quoted(&granter.name)
            ),
        )),
        Relation::Pending => Err(Failure::Exit(
            EXIT_UNAVAILABLE,
            "registers unavailable: this agent has no verified roster; `bruit health` gives the reason"
                .to_owned(),
        )),
    }
}

/// Asks the agent for its cluster, and waits for its origin as long as a request would wait for a leader.
fn await_relation(session: &Session, granter: &ClusterView) -> Result<Relation, Failure> {
    let started = Instant::now();
    let mut pause = FIRST_PAUSE;
    loop {
        let relation = Relation::between(granter, &session.info()?.into_cluster());
        let left = session.request_timeout().saturating_sub(started.elapsed());
        if relation != Relation::Pending || left.is_zero() {
            return Ok(relation);
        }

        thread::sleep(pause.min(left));
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_that_reports_no_origin_is_compared_by_name() {
        let granter = ClusterView { name: "shop".to_owned(), origin: Origin::Known("1".to_owned()) };
        for (name, relation) in [("shop", Relation::Same), ("bank", Relation::Foreign)] {
            let agent = ClusterView { name: name.to_owned(), origin: Origin::default() };
            assert_eq!(Relation::between(&granter, &agent), relation);
        }
    }
}
