//! Uploads an object to a bucket, and proves that the bucket has its bytes.
//!
//! The proof is one of three: a cloud's own server has accepted the checksum, the ETag is the MD5 of the bytes, or the
//! object was read back. A checksum header in the response is no proof, because a server may only repeat the request's.
//! Another ETag is no sign of damage, because those of Azure and of encrypted objects are not MD5s.
//!
//! Two brokers may upload the same name at any time, so each PUT is conditional: it creates the object, or replaces the
//! version that was found to differ. A server that ignores both the checksum and the condition lets a damaged upload
//! replace a good object, which is then repaired at once. A damaged object is never deleted, because another broker
//! may have repaired it meanwhile. No upload succeeds while it is there.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use md5::{Digest as _, Md5};
use object_store::{Attribute, PutMode, PutOptions};

use crate::client::Client;
use crate::config::Service;
use crate::failure::Failure;
use crate::refusal::FailureKind;

const ATTEMPTS: usize = 4;

/// The optional headers of a PUT.
#[derive(Clone, Copy)]
struct Form {
    has_condition: bool,
    has_md5: bool,
}

/// The best form comes first.
const FORMS: [Form; 4] = [
    Form { has_condition: true, has_md5: true },
    Form { has_condition: false, has_md5: true },
    Form { has_condition: true, has_md5: false },
    Form { has_condition: false, has_md5: false },
];

/// The behaviour of a server in earlier uploads.
#[derive(Default)]
pub(crate) struct ServerTraits {
    /// The index of the form that it last accepted.
    form: AtomicUsize,
    /// Whether it has accepted an upload without storing its bytes, and none has succeeded at once since.
    accepts_damage: AtomicBool,
}

pub(crate) struct Upload<'a> {
    pub(crate) client: &'a Client,
    pub(crate) service: &'a Service,
    pub(crate) server: &'a ServerTraits,
    pub(crate) name: &'a str,
    pub(crate) bytes: &'a Bytes,
}

impl Upload<'_> {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let md5: [u8; 16] = Md5::digest(self.bytes).into();
        let mut mode = PutMode::Create;
        // Such a server may ignore the condition too, so it gets no PUT for an object that is good.
        if self.server.accepts_damage.load(Relaxed) {
            let Some(needed) = self.needed_put()? else { return Ok(()) };
            mode = needed;
        }
        let mut attempts = 0;
        loop {
            let (failure, needed) = match self.send(&mode, md5) {
                Ok(is_proven) => {
                    let needed = if is_proven { None } else { self.needed_put()? };
                    if attempts == 0 || needed.is_some() {
                        self.server.accepts_damage.store(needed.is_some(), Relaxed);
                    }
                    let Some(needed) = needed else { return Ok(()) };
                    (not_stored(), needed)
                }
                // An immutable bucket refuses to replace an object, even with the same bytes.
                Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Protected) => {
                    return if matches!(self.needed_put(), Ok(None)) { Ok(()) } else { Err(failure) };
                }
                Err(failure) if matches!(failure.kind, FailureKind::Conflict | FailureKind::Missing) => {
                    let Some(needed) = self.needed_put()? else { return Ok(()) };
                    // A server that refuses the version which it still has cannot evaluate the condition.
                    let is_stuck = needed == mode && needed != PutMode::Create;
                    (failure, if is_stuck { PutMode::Overwrite } else { needed })
                }
                Err(failure) => return Err(failure),
            };
            attempts += 1;
            if attempts == ATTEMPTS {
                return Err(failure);
            }
            mode = needed;
        }
    }

    /// Reads the object. Returns the PUT that would correct it, or `None` if it has the right bytes.
    fn needed_put(&self) -> Result<Option<PutMode>, Failure> {
        let version = match self.client.get(self.name, None).map_err(|error| Failure::of(&error)) {
            Ok((stored, _)) if stored == self.bytes => return Ok(None),
            Ok((_, version)) => version,
            Err(failure) if failure.kind == FailureKind::Missing => return Ok(Some(PutMode::Create)),
            Err(failure) => return Err(failure),
        };
        let tag = if matches!(self.service, Service::Gcs(_)) { &version.version } else { &version.e_tag };
        Ok(Some(if tag.is_some() { PutMode::Update(version) } else { PutMode::Overwrite }))
    }

    /// Sends a PUT in a form that the server supports. Returns whether the response is a proof.
    fn send(&self, mode: &PutMode, md5: [u8; 16]) -> Result<bool, Failure> {
        let first = self.server.form.load(Relaxed);
        let mut result = self.send_form(first, mode, md5);
        let is_unsupported =
            |result: &Result<bool, Failure>| result.as_ref().is_err_and(|it| it.kind == FailureKind::Unsupported);
        for step in 1..FORMS.len() {
            if !is_unsupported(&result) {
                break;
            }
            // If all forms are refused, the first response has the real cause.
            let next = self.send_form((first + step) % FORMS.len(), mode, md5);
            if !is_unsupported(&next) {
                result = next;
            }
        }
        result
    }

    fn send_form(&self, index: usize, mode: &PutMode, md5: [u8; 16]) -> Result<bool, Failure> {
        let Form { has_condition, has_md5 } = FORMS[index];
        let mut options = PutOptions::from(if has_condition { mode.clone() } else { PutMode::Overwrite });
        if let Service::S3 { class: Some(class), .. } = self.service {
            options.attributes.insert(Attribute::StorageClass, class.clone().into());
        }
        let result = self.client.put(self.name, self.bytes.clone(), options, has_md5.then_some(&md5[..]));
        let etag = result.map_err(|error| Failure::of(&error))?;
        self.server.form.store(index, Relaxed);
        let is_md5 = etag.trim_matches('"').eq_ignore_ascii_case(&format!("{:032x}", u128::from_be_bytes(md5)));
        // An empty body has no bytes that could change.
        Ok(is_md5 || (has_md5 && self.client.verifies_md5) || self.bytes.is_empty())
    }
}

fn not_stored() -> Failure {
    let message = "the store accepted an upload several times, but does not return its bytes; check the store, the \
                   network and any proxy";
    Failure { message: message.to_owned(), kind: FailureKind::Other }
}
