//! The [`Handler`] trait for requests that wait, and the macro that registers its implementations.

use super::pending::{Key, Wait};
use super::{Cx, Outcome, Waiter};
use crate::id::ConnId;
use crate::time::Instant;

/// Owns the pending requests of one or more APIs, and receives the events that complete them.
///
/// Starting a request is not part of the trait, because each API has its own request type.
pub(super) trait Handler {
    /// Handles the outcome of an action that this handler requested. The request may have completed in the meantime.
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome);

    /// The earliest deadline, and the request that it belongs to. This runs on every step, so it must be cheap.
    fn first_deadline(&self) -> Option<(Instant, Key)>;

    /// Handles a request whose deadline has passed. It must remove or postpone that deadline, or the broker's step
    /// never ends.
    fn expire(&mut self, cx: &mut Cx<'_>, key: Key);

    /// Rechecks the requests that wait for a metadata or leader change. Also called on every tick.
    fn metadata_changed(&mut self, _cx: &mut Cx<'_>) {}

    /// Drops the read-only requests of a closed connection.
    fn closed(&mut self, _conn: ConnId) {}

    /// Appends what each pending request is waiting for, so that `Broker::check` can verify that none is stuck.
    fn waits(&self, now: Instant, all: &mut Vec<Wait>);

    /// Panics if any other invariant of the handler is violated. Runs after all handlers have listed their waits.
    fn check(&self) {}
}

/// Defines `Kind` and `Handlers` from lines of the form `field: HandlerType => KindVariant = tag;`.
///
/// A handler may own several kinds, separated by commas. A duplicate tag is a compile error.
macro_rules! register_handlers {
    ($($field:ident: $handler:ty => $($kind:ident = $tag:literal),+;)+) => {
        /// Identifies the handler that owns a [`Waiter`].
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub(crate) enum Kind {
            /// A proposal by the broker itself, which no request waits for.
            Nothing = 0,
            $($($kind = $tag,)+)+
        }

        impl Kind {
            /// The inverse of `kind as u128`.
            fn from_tag(tag: u128) -> Option<Self> {
                match tag {
                    0 => Some(Self::Nothing),
                    $($($tag => Some(Self::$kind),)+)+
                    _ => None,
                }
            }
        }

        /// One instance of every registered handler.
        #[derive(Debug, Default)]
        struct Handlers {
            $($field: $handler,)+
        }

        impl Handlers {
            /// All handlers, in registration order.
            fn iter(&self) -> impl Iterator<Item = &dyn Handler> {
                [$(&self.$field as &dyn Handler),+].into_iter()
            }

            /// All handlers, in registration order.
            fn iter_mut(&mut self) -> impl Iterator<Item = &mut dyn Handler> {
                [$(&mut self.$field as &mut dyn Handler),+].into_iter()
            }

            /// The handler that owns the waiters of this kind.
            fn owner(&mut self, kind: Kind) -> Option<&mut dyn Handler> {
                match kind {
                    Kind::Nothing => None,
                    $($(Kind::$kind)|+ => Some(&mut self.$field),)+
                }
            }

            /// The earliest deadline of any handler. It runs on every step, so it avoids dynamic dispatch.
            fn first_deadline(&self) -> Option<Instant> {
                [$(self.$field.first_deadline()),+].iter().flatten().map(|(at, _)| *at).min()
            }
        }
    };
}

pub(super) use register_handlers;
