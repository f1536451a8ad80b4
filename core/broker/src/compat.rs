//! Methods of release 469b715 that have since been renamed. Its former paths are in `tidelog-core`.

use crate::log::{Log, PinnedSnapshot};

impl Log {
    #[doc(hidden)]
    #[deprecated(note = "use `pin_snapshot`")]
    pub fn lend(&mut self) -> Option<PinnedSnapshot> {
        self.pin_snapshot()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `unpin_snapshot`")]
    pub fn take_back(&mut self, pinned: &PinnedSnapshot) {
        self.unpin_snapshot(pinned);
    }
}
