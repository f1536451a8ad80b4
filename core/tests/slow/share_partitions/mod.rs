//! ShareFetch and ShareAcknowledge on whole brokers.

mod access;
mod acknowledgements;
mod acquisitions;
mod dead_letters;
mod faults;
mod sessions;
mod support;
