//! The parts that pages are built from.

pub(super) mod chart;
pub(super) mod diff;
pub(super) mod form;
pub(super) mod format;
pub(super) mod json;
pub(super) mod layout;
pub(super) mod listing;
pub(super) mod widgets;
