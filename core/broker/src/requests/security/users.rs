//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use std::collections::BTreeMap;

use tidelog_protocol::security::{AclOperation, SCRAM_ITERATIONS, ScramCredential, ScramMechanism, Secret};

use super::{Alteration, error_fields};
use crate::collections::count_each;
use crate::controller::image::Rejection;
use crate::kafka::messages::*;
use crate::kafka::{ErrorCode, ResponseBody};
use crate::requests::audit::{self, CLUSTER};
use crate::requests::{Caller, Cx};
use crate::security::state::{CredentialChange, SecurityChange};
use crate::security::{NAME_BYTES_MAX, SecurityOutcome};

const SALT_BYTES_MAX: usize = 256;

fn not_found() -> Rejection {
    Rejection::new(ErrorCode::ResourceNotFound, "The user has no such credential.")
}

fn repeated() -> Rejection {
    Rejection::new(ErrorCode::DuplicateResource, "The request lists this user more than once.")
}

fn unacceptable(message: impl Into<String>) -> Rejection {
    Rejection::new(ErrorCode::UnacceptableCredential, message)
}

pub(in crate::requests) fn describe(cx: &mut Cx<'_>, caller: &Caller, request: &DescribeUserScramCredentialsRequest) {
    let Some(stored) = cx.view.image().map(|image| &image.security().credentials) else {
        return cx.close_as_starting(caller);
    };
    let mut users: Vec<&String> = request.users.iter().flatten().map(|user| &user.name).collect();
    if users.is_empty() {
        users.extend(stored.keys());
    }
    let mut occurrences = count_each(users.iter().copied());
    let result = |user| {
        let own =
            if occurrences.take_count(&user)? > 1 { Err(repeated()) } else { stored.get(user).ok_or_else(not_found) };
        let (error_code, error_message) = error_fields(own.as_ref());
        let infos = own.into_iter().flatten().map(|(mechanism, credential)| CredentialInfo {
            mechanism: mechanism.code(),
            iterations: credential.iterations.cast_signed(),
        });
        let (user, credential_infos) = (user.clone(), infos.collect());
        Some(DescribeUserScramCredentialsResult { user, error_code, error_message, credential_infos })
    };
    let results = users.into_iter().filter_map(result).collect();
    cx.respond(caller, DescribeUserScramCredentialsResponse { results, ..Default::default() });
}

/// The changes to each user. All of a user's changes fail if one does.
#[derive(Debug)]
pub(in crate::requests) struct Changes(BTreeMap<String, Result<Vec<CredentialChange>, Rejection>>);

impl Changes {
    pub(in crate::requests) fn new(request: &AlterUserScramCredentialsRequest) -> Self {
        let deletions = request.deletions.iter().map(|it| (&it.name, deletion(&it.name, it.mechanism)));
        let mut users = BTreeMap::new();
        for (user, change) in deletions.chain(request.upsertions.iter().map(|it| (&it.name, upsertion(it)))) {
            let entry = users.entry(user.clone()).or_insert_with(|| Ok(Vec::new()));
            let Ok(changes) = entry else { continue };
            match change {
                Ok(change) if changes.iter().any(|other| conflict(other, &change)) => *entry = Err(repeated()),
                Ok(change) => changes.push(change),
                Err(rejection) => *entry = Err(rejection),
            }
        }
        Self(users)
    }
}

/// A request may set or delete both credentials of a user, but not set one and delete the other.
fn conflict(left: &CredentialChange, right: &CredentialChange) -> bool {
    left.mechanism == right.mechanism || left.credential.is_some() != right.credential.is_some()
}

fn deletion(user: &str, mechanism: i8) -> Result<CredentialChange, Rejection> {
    if user.is_empty() || user.len() > NAME_BYTES_MAX {
        return Err(unacceptable(format!("A user name must have 1 to {NAME_BYTES_MAX} bytes.")));
    }
    let unknown =
        || Rejection::new(ErrorCode::UnsupportedSaslMechanism, format!("Unknown SCRAM mechanism {mechanism}."));
    let mechanism = ScramMechanism::from_code(mechanism).ok_or_else(unknown)?;
    Ok(CredentialChange { user: user.to_owned(), mechanism, credential: None })
}

fn upsertion(item: &ScramCredentialUpsertion) -> Result<CredentialChange, Rejection> {
    let change = deletion(&item.name, item.mechanism)?;
    let Some(iterations) = u32::try_from(item.iterations).ok().filter(|count| SCRAM_ITERATIONS.contains(count)) else {
        let (min, max) = SCRAM_ITERATIONS.into_inner();
        return Err(unacceptable(format!("Invalid iteration count {}: must be {min} to {max}.", item.iterations)));
    };
    if item.salt.is_empty() || item.salt.len() > SALT_BYTES_MAX {
        return Err(unacceptable(format!("The salt must have 1 to {SALT_BYTES_MAX} bytes.")));
    }
    // The host has replaced the salted password with the two keys.
    let (keys, key_bytes) = (item.salted_password.expose(), change.mechanism.key_bytes());
    if keys.len() != 2 * key_bytes {
        return Err(unacceptable("The salted password is missing or invalid."));
    }
    let (stored_key, server_key) = (Secret::new(&keys[..key_bytes]), Secret::new(&keys[key_bytes..]));
    Ok(CredentialChange {
        credential: Some(ScramCredential::new(item.salt.to_vec(), iterations, stored_key, server_key)),
        ..change
    })
}

impl Alteration for Changes {
    fn change(&self) -> SecurityChange {
        SecurityChange {
            credentials: self.0.values().flatten().flatten().cloned().collect(),
            ..SecurityChange::default()
        }
    }

    fn response(&self, cx: &mut Cx<'_>, caller: &Caller, result: Result<&SecurityOutcome, &Rejection>) -> ResponseBody {
        let (mut response, not_found) = (AlterUserScramCredentialsResponse::default(), not_found());
        for (user, changes) in &self.0 {
            let is_unchanged = result.is_ok_and(|outcome| outcome.unchanged_users.contains(user));
            let (error_code, error_message) =
                error_fields(changes.as_ref().and(if is_unchanged { Err(&not_found) } else { result }));
            for change in changes.iter().flatten() {
                let verb = if change.credential.is_some() { "set" } else { "delete" };
                let detail = format!("{verb} the {} credential of user {user}", change.mechanism.name());
                audit::changed(cx, caller, AclOperation::Alter, CLUSTER, &detail, error_code);
            }
            response.results.push(AlterUserScramCredentialsResult { user: user.clone(), error_code, error_message });
        }
        response.into()
    }
}
