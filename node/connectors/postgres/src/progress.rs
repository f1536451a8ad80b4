//! What offsets say about snapshots, so that they resume by key and the stream does not repeat what they have seen.
//!
//! A snapshot that resumes sees a later state of the database than the stream's position. It therefore consists of
//! [`Part`]s, each with its own [`View`]. Later parts see all that earlier ones see. So the topics already have the
//! effect of a change if the change's row was unread at the start of some part that sees its transaction.

use serde::{Deserialize, Serialize};

use crate::offset::Lsn;

/// The transactions whose changes a query sees.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct View {
    /// This transaction and later ones are not seen.
    horizon: u32,
    running: Vec<u32>,
    /// A standby sees more than its view says.
    #[serde(skip)]
    pub is_standby: bool,
}

impl View {
    /// Parses `pg_is_in_recovery()` and `pg_current_snapshot()`, joined by a colon.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        // The stream has only the lower half of a transaction's id.
        let xid = |text: &str| text.parse::<u64>().ok().map(|xid| xid as u32);
        let [recovery, oldest, next, running] = text.split(':').collect::<Vec<_>>().try_into().ok()?;
        let is_standby = recovery == "true";
        // A standby does not list the running transactions.
        let horizon = xid(if is_standby { oldest } else { next })?;
        Some(Self { horizon, running: running.split_terminator(',').map(xid).collect::<Option<_>>()?, is_standby })
    }

    pub(crate) fn sees(&self, xid: u32) -> bool {
        (xid.wrapping_sub(self.horizon) as i32) < 0 && !self.running.contains(&xid)
    }

    /// Returns whether a transaction that the stream has delivered is still hidden, as while it waits for a synchronous
    /// standby. A standby streams only what it has applied.
    pub(crate) fn misses(&self, xid: u32) -> bool {
        !self.is_standby && !self.sees(xid)
    }
}

/// How far a snapshot has sent a table. Without a key, it has sent some rows and cannot tell which.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The name of each column, and the SQL that gives a literal the column's type and collation.
    pub key: Vec<(String, String)>,
    pub after: Vec<String>,
}

/// One transaction of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Part {
    pub view: View,
    /// The transactions that it sees have committed before this position.
    pub end: Lsn,
    /// The tables that were not read completely at its start.
    pub tables: Vec<u32>,
    /// How far the first of them was read.
    pub position: Option<Position>,
}

impl Part {
    /// Adds the part to the earlier ones. It replaces one that has sent nothing.
    pub(crate) fn add_to(self, parts: &mut Vec<Self>) {
        // The previous part has the same transactions for more rows. Otherwise an idle database, whose last records are
        // not flushed yet, would add a part to the offset for each chunk.
        if self.position.is_some() && parts.last().is_some_and(|it| it.view == self.view && it.tables == self.tables) {
            return;
        }
        parts.retain(|part| part.tables != self.tables || part.position != self.position);
        parts.push(self);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn view_compares_transaction_ids_across_their_wraparound() {
        let view = View::parse("false:4294967290:4294967301:4294967290,4294967299").unwrap();
        let seen = [u32::MAX - 6, u32::MAX - 5, u32::MAX, 3, 4, 5].map(|xid| view.sees(xid));
        assert_eq!(seen, [true, false, true, false, true, false]);
        let standby = View::parse("true:10:20:").unwrap();
        assert!(!standby.sees(15) && !standby.misses(15));
    }
}
