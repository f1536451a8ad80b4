//! Divides the process's file descriptor limit among its uses, so that the clients of one port cannot starve data files
//! or another port.

use std::fmt;

use tidelog_service::net::file_share;

use crate::error::StartError;
use crate::limits::{
    CONNECTIONS_MAX, CONSOLE_CONNECTIONS_MAX, FILES_NEEDED, FILES_OPEN_MAX, FILES_OTHER_MAX, HEALTH_CONNECTIONS_MAX,
    PEER_CONNECTIONS_MAX, REST_CONNECTIONS_MAX,
};
use crate::peer::LINKS_MAX;

/// More shares would leave too few files for clients at the lowest limit.
const REST_SHARES_MAX_AT_LOW_LIMIT: usize = 3;
/// More shares than this divide the files of this many.
const WHOLE_REST_SHARES_MAX: usize = 6;

/// The most file descriptors that a node uses for each purpose.
///
/// Together with a reserve for all other uses, these never exceed the process's limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FdBudget {
    /// The process's limit, capped at `wanted`.
    allowed: usize,
    /// The limit at which every purpose gets its maximum.
    wanted: usize,
    /// Client connections.
    pub(crate) clients: usize,
    /// Inbound broker connections. As many outbound ones are part of the reserve.
    pub(crate) peers: usize,
    /// Health check connections.
    pub(crate) health: usize,
    /// The console's connections, inbound and outbound.
    pub(crate) console: usize,
    /// One share of the REST APIs.
    pub(crate) share: usize,
    /// Cached handles of data files.
    pub(crate) data: usize,
}

impl FdBudget {
    /// The limit at which every purpose of a node without REST APIs gets its maximum.
    const WANTED: usize = CONNECTIONS_MAX
        + PEER_CONNECTIONS_MAX
        + HEALTH_CONNECTIONS_MAX
        + CONSOLE_CONNECTIONS_MAX
        + FILES_OPEN_MAX
        + FILES_OTHER_MAX
        + 2 * LINKS_MAX;

    pub(crate) fn wanted(rest_shares: usize) -> usize {
        Self::WANTED + rest_shares * REST_CONNECTIONS_MAX
    }

    /// Like [`Self::of`], after setting aside `store` descriptors for the object store.
    pub(crate) fn beside_store(allowed: u64, rest_shares: usize, store: usize) -> Result<Self, StartError> {
        match Self::of(allowed.saturating_sub(store as u64), rest_shares) {
            Ok(budget) => Ok(Self { allowed: budget.allowed + store, wanted: budget.wanted + store, ..budget }),
            Err(StartError::FewFiles { needed, .. }) => {
                Err(StartError::FewFiles { allowed, needed: needed + store as u64 })
            }
            Err(error) => Err(error),
        }
    }

    /// Divides a limit of `allowed` file descriptors. This leaves `rest_shares` shares unused, for REST APIs.
    ///
    /// # Errors
    ///
    /// [`StartError::FewFiles`] if the limit is too low to run a node.
    fn of(allowed: u64, rest_shares: usize) -> Result<Self, StartError> {
        let needed = if rest_shares > REST_SHARES_MAX_AT_LOW_LIMIT { 2 * FILES_NEEDED } else { FILES_NEEDED } as u64;
        if allowed < needed {
            return Err(StartError::FewFiles { allowed, needed });
        }
        let wanted = Self::wanted(rest_shares);
        let allowed = usize::try_from(allowed).unwrap_or(usize::MAX).min(wanted);
        // Each member needs two connections, and the usual limit of 1,024 files must suffice for the largest cluster.
        let peers = if allowed < 1024 { file_share(allowed, PEER_CONNECTIONS_MAX) } else { PEER_CONNECTIONS_MAX };
        let health = file_share(allowed, HEALTH_CONNECTIONS_MAX);
        let console = file_share(allowed, CONSOLE_CONNECTIONS_MAX);
        let divided = allowed * WHOLE_REST_SHARES_MAX / rest_shares.max(WHOLE_REST_SHARES_MAX);
        let share = file_share(divided, REST_CONNECTIONS_MAX);
        let rest = rest_shares * share;
        let left = allowed - peers - health - FILES_OTHER_MAX - peers;
        // Under a low limit, the console and one REST API take from the cache of data files. Others take from the
        // clients, which keep at least as many as that cache.
        let taken = (left / 2).min(FILES_OPEN_MAX + console) + rest.saturating_sub(share);
        let free = left - console - rest;
        let clients = CONNECTIONS_MAX.min(left.saturating_sub(taken).max(free / 2));
        let data = FILES_OPEN_MAX.min(free - clients);
        Ok(Self { allowed, wanted, clients, peers, health, console, share, data })
    }
}

impl fmt::Display for FdBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { allowed, wanted, clients, data, .. } = self;
        if allowed == wanted {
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
    use tidelog_broker::membership::MEMBERS_MAX;

    use super::*;
    use crate::options::cluster::VOTERS_MAX;

    #[test]
    fn budget_never_exceeds_the_limit() {
        for allowed in FILES_NEEDED as u64..40_000 {
            let budget = FdBudget::of(allowed, 0).expect("the limit is high enough");
            let FdBudget { clients, peers, health, console, data, .. } = budget;
            let all = clients + peers + health + console + data + FILES_OTHER_MAX + peers;
            assert!(all as u64 <= allowed, "{allowed}: {budget:?}");
            assert!(peers >= VOTERS_MAX && health >= VOTERS_MAX && data >= 64, "{allowed}: {budget:?}");
            assert!(allowed < 1024 || peers > 2 * MEMBERS_MAX, "{allowed}: {budget:?}");

            let shared = FdBudget::of(allowed, 1).expect("the limit is high enough");
            let rest = file_share(allowed as usize, REST_CONNECTIONS_MAX);
            assert!((all - data + shared.data + rest) as u64 <= allowed, "{allowed}: {shared:?}");
            assert!(shared.clients == clients && shared.data >= 48, "{allowed}: {shared:?}");

            // A Connect worker and a schema registry have one share each. A REST proxy and a SQL server have four.
            for shares in 2..=10 {
                let Ok(many) = FdBudget::of(allowed, shares) else {
                    assert!(shares > 3 && allowed < 512, "{allowed}");
                    continue;
                };
                let used = all - data - clients + many.data + many.clients + shares * many.share;
                assert!(used as u64 <= allowed && many.data >= 48 && many.clients >= 48, "{allowed}: {many:?}");
            }
        }
    }

    #[test]
    fn low_limit_serves_a_hundred_clients_and_high_limit_reaches_all_maximums() {
        let few = FdBudget::of(512, 0).expect("the limit is high enough");
        assert!(few.clients >= 100, "{few:?}");
        let plenty = FdBudget::of(u64::MAX, 0).expect("the limit is high enough");
        let FdBudget { clients, peers, health, data, .. } = plenty;
        let all = (CONNECTIONS_MAX, PEER_CONNECTIONS_MAX, HEALTH_CONNECTIONS_MAX, FILES_OPEN_MAX);
        assert_eq!((clients, peers, health, data), all);
    }

    #[test]
    fn too_low_a_limit_fails_with_a_hint() {
        let error = FdBudget::of(255, 0).expect_err("the limit is too low").to_string();
        assert!(error.contains("255 open files") && error.contains("256") && error.contains("ulimit -n"), "{error}");
    }
}
