//! Divides the process's file descriptor limit among its uses, so that client connections cannot starve data files,
//! broker connections or health checks.

use std::fmt;

use crate::cluster::VOTERS_MAX;
use crate::error::StartError;
use crate::limits::{
    CONNECTIONS_MAX, CONSOLE_CONNECTIONS_MAX, FILES_NEEDED, FILES_OPEN_MAX, FILES_OTHER_MAX, HEALTH_CONNECTIONS_MAX,
    PEER_CONNECTIONS_MAX,
};

/// Health checks, the console and inbound broker connections each get at most 1/16 of the limit.
const SMALL_SHARE_DIVISOR: usize = 16;

/// The most file descriptors that a node uses for each purpose.
///
/// Together with a reserve for all other uses, these never exceed the process's limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FdBudget {
    /// The process's limit, capped at [`Self::WANTED`].
    allowed: usize,
    /// Client connections.
    pub(crate) clients: usize,
    /// Inbound broker connections. Outbound ones are part of the reserve.
    pub(crate) peers: usize,
    /// Health check connections.
    pub(crate) health: usize,
    /// The console's connections, inbound and outbound.
    pub(crate) console: usize,
    /// Cached handles of data files.
    pub(crate) data: usize,
}

impl FdBudget {
    /// The limit at which every purpose gets its maximum.
    pub(crate) const WANTED: usize = CONNECTIONS_MAX
        + PEER_CONNECTIONS_MAX
        + HEALTH_CONNECTIONS_MAX
        + CONSOLE_CONNECTIONS_MAX
        + FILES_OPEN_MAX
        + FILES_OTHER_MAX
        + VOTERS_MAX;

    /// Divides a limit of `allowed` file descriptors.
    ///
    /// # Errors
    ///
    /// [`StartError::FewFiles`] if the limit is too low to run a node.
    pub(crate) fn of(allowed: u64) -> Result<Self, StartError> {
        if allowed < FILES_NEEDED as u64 {
            return Err(StartError::FewFiles { allowed, needed: FILES_NEEDED as u64 });
        }
        let allowed = usize::try_from(allowed).unwrap_or(usize::MAX).min(Self::WANTED);
        let peers = PEER_CONNECTIONS_MAX.min(allowed / SMALL_SHARE_DIVISOR);
        let health = HEALTH_CONNECTIONS_MAX.min(allowed / SMALL_SHARE_DIVISOR);
        let console = CONSOLE_CONNECTIONS_MAX.min(allowed / SMALL_SHARE_DIVISOR);
        let left = allowed - peers - health - FILES_OTHER_MAX - VOTERS_MAX;
        // Under a low limit, the console takes its share from the cache of data files and not from the clients.
        let data = FILES_OPEN_MAX.min(left / 2 - console);
        let clients = CONNECTIONS_MAX.min(left - data - console);
        Ok(Self { allowed, clients, peers, health, console, data })
    }
}

impl fmt::Display for FdBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { allowed, clients, data, .. } = self;
        let wanted = Self::WANTED;
        if *allowed == wanted {
            write!(f, "limits: {clients} client connections, {data} open data files")
        } else {
            write!(
                f,
                "limits: {clients} client connections, {data} open data files, because the open file limit is \
                     {allowed}; raise it to {wanted} (`ulimit -n`, `LimitNOFILE`) to allow {CONNECTIONS_MAX} and \
                     {FILES_OPEN_MAX}"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_never_exceeds_the_limit() {
        for allowed in FILES_NEEDED as u64..40_000 {
            let budget = FdBudget::of(allowed).expect("the limit is high enough");
            let FdBudget { clients, peers, health, console, data, .. } = budget;
            let all = clients + peers + health + console + data + FILES_OTHER_MAX + VOTERS_MAX;
            assert!(all as u64 <= allowed, "{allowed}: {budget:?}");
            // Enough for all other brokers of the largest cluster, plus one that reconnects before its old connection
            // closes.
            assert!(peers >= VOTERS_MAX && health >= VOTERS_MAX && data >= 64, "{allowed}: {budget:?}");
        }
    }

    #[test]
    fn low_limit_serves_a_hundred_clients_and_high_limit_reaches_all_maximums() {
        let few = FdBudget::of(512).expect("the limit is high enough");
        assert!(few.clients >= 100, "{few:?}");
        let plenty = FdBudget::of(u64::MAX).expect("the limit is high enough");
        let FdBudget { clients, peers, health, data, .. } = plenty;
        let all = (CONNECTIONS_MAX, PEER_CONNECTIONS_MAX, HEALTH_CONNECTIONS_MAX, FILES_OPEN_MAX);
        assert_eq!((clients, peers, health, data), all);
    }

    #[test]
    fn too_low_a_limit_fails_with_a_hint() {
        let error = FdBudget::of(255).expect_err("the limit is too low").to_string();
        assert!(error.contains("255 open files") && error.contains("256") && error.contains("ulimit -n"), "{error}");
    }
}
