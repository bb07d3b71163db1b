//! The async handle for administration.

use bruit_core::admin::{AdminError, AdminResponse};
use tokio::task::coop::cooperative;

use crate::handle::admin::{AdminCall, AdminClient};
use crate::tokio::handle::Bruit;
use crate::tokio::wake::TaskWakeUp;

/// Administers the cluster from any member. It is returned by [`Bruit::admin`].
///
/// Each operation is forwarded to the leader, and runs at most once. After
/// [`AdminError::Unknown`](crate::errors::AdminError::Unknown) it may have taken effect. Dropping a future
/// does not cancel its operation.
///
/// ```no_run
/// # use bruit::NodeId;
/// # use bruit::tokio::Bruit;
/// # async fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// bruit.admin().add_voter(NodeId::from_name("db-4")).await?;
/// bruit.admin().remove_voter(NodeId::from_name("db-1")).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Admin {
    client: AdminClient<TaskWakeUp>,
}

impl Admin {
    admin_methods!(async await);
}

/// # Administration
impl Bruit {
    /// Returns a handle that changes the voters and recovers the registers, whichever member leads.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin { client: AdminClient::new(&self.shared) }
    }
}

async fn wait(call: AdminCall) -> Result<AdminResponse, AdminError> {
    cooperative(call).await
}
