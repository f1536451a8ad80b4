//! Decides whether a client may perform an operation, by the rules of Kafka's StandardAuthorizer (KIP-801).

use tidelog_protocol::security::AclOperation::{
    self, All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write,
};
use tidelog_protocol::security::{AclHost, AclPermission, PatternType, ResourceType};

use super::acl::Acl;
use super::acl_table::{AclTable, ByPrincipal};
use super::host::{Identity, SecuritySettings};
use crate::mutants::{Mutant, Mutants};

const ANY_USER: &str = "User:*";

/// The client at the other end of a connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Session {
    pub(crate) identity: Identity,
    /// The client's address without the port.
    pub(crate) host: String,
}

impl Session {
    /// The principal without its type.
    pub(crate) fn user(&self) -> &str {
        self.identity.principal.split_once(':').map_or(&self.identity.principal, |(_, name)| name)
    }

    /// An ACL that an earlier release has stored may have an invalid host, which matches no client.
    fn is_from(&self, host: &str) -> bool {
        host.parse().is_ok_and(|host: AclHost| host.matches(&self.host))
    }
}

/// The rights of one client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Authorizer<'a> {
    acls: &'a AclTable,
    session: &'a Session,
    allow_if_no_acl: bool,
    mutants: Mutants,
}

impl<'a> Authorizer<'a> {
    /// Returns `None` if the client is not restricted: the authorizer is off, or the client is a super user.
    pub(crate) fn new(
        settings: &SecuritySettings,
        acls: &'a AclTable,
        session: &'a Session,
        mutants: Mutants,
    ) -> Option<Self> {
        let is_restricted = settings.authorizer && !settings.super_users.contains(&session.identity.principal);
        is_restricted.then_some(Self { acls, session, allow_if_no_acl: settings.allow_if_no_acl, mutants })
    }

    pub(crate) fn allows(&self, operation: AclOperation, resource: ResourceType, name: &str) -> bool {
        let (mut has_acls, mut is_allowed) = (false, false);
        for principals in self.acls.covering(resource, name) {
            has_acls = true;
            for Acl { kinds, .. } in self.own(principals) {
                let is_named = kinds.operation == operation || kinds.operation == All;
                if kinds.permission == AclPermission::Allow {
                    is_allowed |= is_named || implied_by(kinds.operation) == Some(operation);
                } else if is_named && !self.mutants.planted(Mutant::DenyAclIgnored) {
                    return false;
                }
            }
        }
        is_allowed || (!has_acls && self.allow_if_no_acl)
    }

    /// Whether the operation is allowed on at least one possible resource of this type (KIP-679).
    pub(crate) fn allows_on_any(&self, operation: AclOperation, resource: ResourceType) -> bool {
        // A name that ends in NUL stands for the names with that prefix that no more specific ACL covers.
        let any_pattern = |pattern, suffix: &str| {
            let mut own = self.acls.of_type(resource, pattern).filter(|(_, acls)| self.own(acls).next().is_some());
            own.any(|(name, _)| self.allows(operation, resource, &format!("{name}{suffix}")))
        };
        self.allows(operation, resource, "\0")
            || any_pattern(PatternType::Prefixed, "\0")
            || any_pattern(PatternType::Literal, "")
    }

    /// Keeps the allowed operations in a bit set of operations (KIP-430).
    pub(crate) fn allowed_among(&self, operations: i32, resource: ResourceType, name: &str) -> i32 {
        let bit = |operation: &AclOperation| 1 << operation.code();
        let offered = AclOperation::VALUES.iter().filter(|operation| operations & bit(operation) != 0);
        offered.filter(|operation| self.allows(**operation, resource, name)).map(bit).sum()
    }

    /// The ACLs of a pattern that apply to this client.
    fn own<'b>(&'b self, principals: &'b ByPrincipal) -> impl Iterator<Item = &'b Acl> {
        let names = [self.session.identity.principal.as_str(), ANY_USER];
        names
            .into_iter()
            .filter_map(|name| principals.get(name))
            .flatten()
            .filter(|acl| self.session.is_from(&acl.host))
    }
}

/// The operation that is allowed along with `operation`. A denial implies nothing.
fn implied_by(operation: AclOperation) -> Option<AclOperation> {
    match operation {
        Read | Write | Delete | Alter => Some(Describe),
        AlterConfigs => Some(DescribeConfigs),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_match_in_every_spelling() {
        let from = |host: &str| Session { host: host.to_owned(), ..Session::default() };
        assert!(from("[::1]").is_from("0:0:0:0:0:0:0:1"));
        assert!(from("[::ffff:127.0.0.2]").is_from("127.0.0.2"));
        assert!(!from("127.0.0.1").is_from("127.0.0.2"));
        assert!(!from("client").is_from("localhost"));
    }

    #[test]
    fn range_matches_from_its_first_to_its_last_address_in_its_own_family() {
        for (range, inside, outside) in [
            ("10.1.2.3/23", ["10.1.2.0", "10.1.3.255"], ["10.1.1.255", "10.1.4.0"]),
            ("10.0.0.1/32", ["10.0.0.1", "[::ffff:10.0.0.1]"], ["10.0.0.0", "[::a00:1]"]),
            ("0.0.0.0/0", ["1.0.0.0", "255.255.255.255"], ["[::1]", "client"]),
            ("fe80::/10", ["[fe80::%2]", "[febf:ffff::1]"], ["[fe7f::1]", "[fec0::]"]),
            ("::/0", ["[::1]", "[ffff::]"], ["10.0.0.1", "[::ffff:10.0.0.1]"]),
        ] {
            let matches = |host: &str| Session { host: host.to_owned(), ..Session::default() }.is_from(range);
            assert_eq!((inside.map(matches), outside.map(matches)), ([true; 2], [false; 2]), "{range}");
        }
    }
}
