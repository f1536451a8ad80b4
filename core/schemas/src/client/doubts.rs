//! Decides when to believe that a registry lacks something. A server of Confluent's registry that has not yet read a
//! registration responds with "not found", and a reader that believed it would skip records for good.

use std::collections::BTreeMap;

use super::Query;

/// Bad records can have any number of unknown ids. Once this many doubts in a row were in vain, the client believes the
/// second response, until it has had none in vain for [`CALM_MS`].
const IN_VAIN_MAX: usize = 3;
const CALM_MS: u64 = 60_000;
const OPEN_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Believe,
    AskAgain,
    AskLater,
}

#[derive(Debug, Default)]
pub(super) struct Doubts {
    /// When each query was first refused.
    open: BTreeMap<Query, u64>,
    in_vain: usize,
    last_in_vain_ms: u64,
}

impl Doubts {
    pub(super) fn on_found(&mut self, query: &Query) {
        self.open.remove(query);
    }

    pub(super) fn on_refused(&mut self, query: &Query, now_ms: u64, doubt_ms: u64) -> Verdict {
        if now_ms.saturating_sub(self.last_in_vain_ms) > CALM_MS {
            self.in_vain = 0;
        }
        let may_wait = self.in_vain < IN_VAIN_MAX;
        let Some(since_ms) = self.open.get(query) else {
            if self.open.len() == OPEN_MAX {
                self.open.pop_first();
            }
            self.open.insert(query.clone(), now_ms);
            return Verdict::AskAgain;
        };
        if may_wait && now_ms.saturating_sub(*since_ms) < doubt_ms {
            return Verdict::AskLater;
        }
        self.open.remove(query);
        self.in_vain += 1;
        self.last_in_vain_ms = now_ms;
        Verdict::Believe
    }
}
