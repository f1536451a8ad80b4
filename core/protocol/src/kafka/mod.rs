//! The Kafka wire protocol: conversion between bytes and typed messages, without I/O.
//!
//! A server splits a stream into frames ([`FrameReader`]), decodes requests ([`decode_request`]) and encodes responses
//! ([`Response::encode`]). A client uses [`encode_request`] and [`decode_response`]. Each message has one type for all
//! its versions. The types in [`messages`] are generated from `schema.txt`.

// Generated, and compared byte for byte by a test.
#[rustfmt::skip]
#[expect(clippy::too_many_lines, reason = "one arm for each API")]
mod api;
pub mod batch;
pub mod compress;
pub mod errors;
mod frame;
#[rustfmt::skip]
pub mod messages;
mod narrow;
#[rustfmt::skip]
mod response_errors;
#[doc(hidden)]
pub mod wire;

pub use api::{ApiKey, RequestBody, ResponseBody, SUPPORTED};
pub use errors::ErrorCode;
pub use frame::{
    FrameReader, FrameTooLarge, Malformed, Request, RequestHeader, Response, api_versions_response, decode_request,
    decode_response, encode_request,
};
pub use wire::{Flaw, Records};
