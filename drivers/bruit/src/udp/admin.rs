//! The blocking handle for administration.

use std::ops::ControlFlow;

use bruit_core::admin::{AdminError, AdminRequest, AdminResponse};

use crate::handle::admin::{AdminCall, AdminClient};
use crate::udp::handle::Bruit;
use crate::udp::wake::ThreadWakeUp;

/// Administers the cluster from any member. It is returned by [`Bruit::admin`].
///
/// Each operation is forwarded to the leader, and runs at most once. After
/// [`AdminError::Unknown`](crate::errors::AdminError::Unknown) it may have taken effect.
///
/// ```no_run
/// # use bruit::{Bruit, NodeId};
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// bruit.admin().add_voter(NodeId::from_name("db-4"))?;
/// bruit.admin().remove_voter(NodeId::from_name("db-1"))?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Admin {
    client: AdminClient<ThreadWakeUp>,
}

impl Admin {
    admin_methods!();

    /// Runs a request. `observe` regularly gets what it waits for, and can cancel it. For the agent.
    #[doc(hidden)]
    pub fn run_observed(
        &self,
        request: AdminRequest,
        observe: impl FnMut(Option<String>) -> ControlFlow<()>,
    ) -> Result<AdminResponse, AdminError> {
        self.client.run_observed(request, observe)
    }
}

/// # Administration
impl Bruit {
    /// Returns a handle that changes the voters and recovers the registers, whichever member leads.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin { client: AdminClient::new(&self.shared) }
    }
}

fn wait(call: AdminCall) -> Result<AdminResponse, AdminError> {
    call.wait()
}
