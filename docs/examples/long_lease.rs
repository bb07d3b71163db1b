//! A lease of minutes, which outlasts an outage of the voters. It is one register.
//!
//! The holder renews the register by compare-and-set. A contender takes it after it has seen one version for 4/3 of
//! the stored TTL, so the holder has a third of its TTL to stop. The clocks need not agree, but must run at about the
//! same rate.
//!
//! Limits:
//! - A crashed holder blocks the lease for 4/3 of the TTL, and for longer if the contender restarts.
//! - A recovery or a wipe of the registers can forget the holder. Stop it first, or wait for 4/3 of the TTL.
//! - The contenders have no order, and no fencing token. Only writes to registers can be [fenced](Lease::fence).

use core::time::Duration;

use bruit::Expect;
use bruit::core::Time;
use bruit::data::{Version, Write};
use bruit::errors::{RegisterError, RegisterErrorKind};
use bruit::tokio::Bruit;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Lease {
    bruit: Bruit,
    key: String,
    /// The TTL in milliseconds, and the process and the time of the request, which no other holder has.
    value: String,
    ttl: Duration,
    version: Version,
    valid_until: Time,
}

impl Lease {
    /// Waits for the lease, also through outages.
    pub(crate) async fn acquire(bruit: &Bruit, name: &str, ttl: Duration) -> Result<Self, RegisterError> {
        let key = format!("leases/{name}");
        let process = bruit.read(|node| node.incarnation());
        let value =
            format!("{} {} {process} {}", ttl.as_millis() + 1, bruit.id(), bruit.clock().now().as_nanos());
        let mut seen = None;

        loop {
            let started = bruit.clock().now();
            match try_take(bruit, &key, &value, &mut seen).await {
                Ok(Some(version)) => {
                    return Ok(Self {
                        bruit: bruit.clone(),
                        key,
                        value,
                        ttl,
                        version,
                        valid_until: started + ttl,
                    });
                }
                Err(error) if matches!(error.kind(), RegisterErrorKind::Rejected(_)) => return Err(error),
                Ok(None) | Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Returns whether this is still the holder. Check it before each step.
    pub(crate) fn is_held(&self) -> bool {
        self.bruit.clock().now() < self.valid_until
    }

    /// Extends the lease. Call it several times per TTL. After an error, the lease lasts as long as before.
    pub(crate) async fn renew(&mut self) -> Result<(), RegisterError> {
        let started = self.bruit.clock().now();
        let registers = self.bruit.registers();

        // A renewal with an unknown outcome may have changed the version.
        match registers.get(&self.key).await?.filter(|stored| stored.value == self.value.as_bytes()) {
            Some(stored) => {
                self.version =
                    registers.put_if(&self.key, stored.value, Expect::Version(stored.version)).await?;
                self.valid_until = started + self.ttl;
            }
            None => self.valid_until = started.min(self.valid_until),
        }
        Ok(())
    }

    /// Returns the condition that makes a write of registers fail once the lease has moved.
    pub(crate) fn fence(&self) -> Write {
        Write::check(&self.key, Expect::Version(self.version))
    }

    /// Lets a contender take the lease at once. After an error, it expires instead.
    pub(crate) async fn release(self) -> Result<(), RegisterError> {
        self.bruit.registers().delete_if(self.key, Expect::Version(self.version)).await
    }
}

/// Writes `value` if the lease is free or has expired. `seen` is the latest version, and since when it is known.
async fn try_take(
    bruit: &Bruit,
    key: &str,
    value: &str,
    seen: &mut Option<(Version, Time)>,
) -> Result<Option<Version>, RegisterError> {
    let expect = match bruit.registers().get(key).await? {
        None => Expect::Nothing,
        Some(stored) => {
            let now = bruit.clock().now();
            seen.take_if(|(version, _)| *version != stored.version);
            let (_, since) = *seen.get_or_insert((stored.version, now));

            // An earlier attempt may have succeeded with an unknown outcome.
            let text = String::from_utf8_lossy(&stored.value);
            let millis = text.split(' ').next().and_then(|millis| millis.parse().ok()).unwrap_or(u64::MAX);
            if text != value && now.since(since) < Duration::from_millis(millis) / 3 * 4 {
                return Ok(None);
            }
            Expect::Version(stored.version)
        }
    };
    bruit.registers().put_if(key, value, expect).await.map(Some)
}
