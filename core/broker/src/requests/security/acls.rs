//! DescribeAcls, CreateAcls and DeleteAcls (KIP-140).

use tidelog_protocol::security::{AclHost, AclOperation};

use super::{Alteration, error_fields, invalid};
use crate::controller::image::Rejection;
use crate::kafka::messages::*;
use crate::kafka::{ErrorCode, ResponseBody};
use crate::level::FeatureLevel;
use crate::requests::audit::{self, CLUSTER};
use crate::requests::{Caller, Cx};
use crate::security::SecurityOutcome;
use crate::security::acl::{Acl, AclFilter, Codes, Kinds};
use crate::security::acl_table::AclTable;
use crate::security::state::SecurityChange;

/// The number of filters in one DeleteAcls request that may need a scan of all ACLs.
const SCANS_MAX: usize = 100;

fn check_enabled(cx: &Cx<'_>) -> Result<(), Rejection> {
    if cx.config.settings.security.authorizer {
        return Ok(());
    }
    let message = "No Authorizer is configured on the broker. Set authorizer.class.name to \
                   org.apache.kafka.metadata.authorizer.StandardAuthorizer.";
    Err(Rejection::new(ErrorCode::SecurityDisabled, message))
}

/// Refuses a new ACL that would not be enforced. [`Acl::parse`] cannot, because it also reads the stored ones.
fn check_host(cx: &Cx<'_>, host: &str) -> Result<(), Rejection> {
    let parsed: AclHost = host.parse().map_err(|reason| invalid(format!("Invalid host {host:?}: {reason}.")))?;
    let level = cx.view.image().map_or(FeatureLevel::FIRST, |image| image.level());
    // A broker of the previous release would ignore the ACL.
    if matches!(parsed, AclHost::Range { .. }) && level < FeatureLevel::ACL_RANGES {
        let message = level.too_low_for("Address ranges in ACLs", FeatureLevel::ACL_RANGES);
        return Err(Rejection::new(ErrorCode::UnsupportedVersion, message));
    }
    Ok(())
}

fn filter(cx: &Cx<'_>, codes: Codes, [name, principal, host]: [Option<String>; 3]) -> Result<AclFilter, Rejection> {
    check_enabled(cx)?;
    Ok(AclFilter { kinds: Kinds::parse(codes).map_err(invalid)?, name, principal, host })
}

pub(in crate::requests) fn describe(cx: &mut Cx<'_>, caller: &Caller, request: DescribeAclsRequest) {
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    let codes = [request.resource_type_filter, request.pattern_type_filter, request.operation, request.permission_type];
    let filter = filter(cx, codes, [request.resource_name_filter, request.principal_filter, request.host_filter]);
    let mut resources: Vec<DescribeAclsResource> = Vec::new();
    for acl in filter.iter().flat_map(|filter| image.security().acls.matching(filter)) {
        let [resource_type, pattern_type, operation, permission_type] = acl.kinds.codes();
        let entry =
            AclDescription { principal: acl.principal.clone(), host: acl.host.clone(), operation, permission_type };
        let pattern = (resource_type, pattern_type, &acl.name);
        match resources
            .last_mut()
            .filter(|last| (last.resource_type, last.pattern_type, &last.resource_name) == pattern)
        {
            Some(last) => last.acls.push(entry),
            None => resources.push(DescribeAclsResource {
                resource_type,
                resource_name: acl.name.clone(),
                pattern_type,
                acls: vec![entry],
            }),
        }
    }
    let (error_code, error_message) = error_fields(filter.as_ref());
    cx.respond(caller, DescribeAclsResponse { error_code, error_message, resources, throttle_time_ms: 0 });
}

#[derive(Debug)]
pub(in crate::requests) struct Creations(Vec<Result<Acl, Rejection>>);

impl Creations {
    pub(in crate::requests) fn new(cx: &Cx<'_>, request: CreateAclsRequest) -> Self {
        let acl = |it: AclCreation| {
            check_enabled(cx)?;
            let codes = [it.resource_type, it.resource_pattern_type, it.operation, it.permission_type];
            let acl = Acl::parse(codes, it.resource_name, it.principal, it.host).map_err(invalid)?;
            check_host(cx, &acl.host)?;
            Ok(acl)
        };
        Self(request.creations.into_iter().map(acl).collect())
    }
}

impl Alteration for Creations {
    fn change(&self) -> SecurityChange {
        SecurityChange { create_acls: self.0.iter().flatten().cloned().collect(), ..SecurityChange::default() }
    }

    fn response(&self, cx: &mut Cx<'_>, caller: &Caller, result: Result<&SecurityOutcome, &Rejection>) -> ResponseBody {
        for acl in self.0.iter().flatten() {
            audit::changed(cx, caller, AclOperation::Alter, CLUSTER, &acl.to_string(), error_fields(result).0);
        }
        let errors = self.0.iter().map(|acl| error_fields(acl.as_ref().and(result)));
        let results = errors.map(|(error_code, error_message)| AclCreationResult { error_code, error_message });
        CreateAclsResponse { results: results.collect(), ..Default::default() }.into()
    }
}

#[derive(Debug)]
pub(in crate::requests) struct Deletions(Vec<Result<AclFilter, Rejection>>);

impl Deletions {
    pub(in crate::requests) fn new(cx: &Cx<'_>, request: DeleteAclsRequest) -> Self {
        let parse = |it: DeleteAclsFilter| {
            let codes = [it.resource_type_filter, it.pattern_type_filter, it.operation, it.permission_type];
            filter(cx, codes, [it.resource_name_filter, it.principal_filter, it.host_filter])
        };
        let mut filters: Vec<_> = request.filters.into_iter().map(parse).collect();
        if filters.iter().flatten().filter(|filter| !AclTable::is_indexed(filter)).count() > SCANS_MAX {
            let message =
                format!("At most {SCANS_MAX} filters of a request may use MATCH or omit the name or principal.");
            filters.fill(Err(Rejection::new(ErrorCode::PolicyViolation, message)));
        }
        Self(filters)
    }
}

impl Alteration for Deletions {
    fn change(&self) -> SecurityChange {
        SecurityChange { delete_acls: self.0.iter().flatten().cloned().collect(), ..SecurityChange::default() }
    }

    fn response(&self, cx: &mut Cx<'_>, caller: &Caller, result: Result<&SecurityOutcome, &Rejection>) -> ResponseBody {
        if let Err(rejection) = result {
            audit::changed(cx, caller, AclOperation::Alter, CLUSTER, "", rejection.error.code());
        }
        let mut deleted = result.iter().flat_map(|outcome| &outcome.deleted_acls);
        let mut response = DeleteAclsResponse::default();
        for filter in &self.0 {
            let mut item = DeleteAclsFilterResult::default();
            (item.error_code, item.error_message) = error_fields(filter.as_ref().and(result));
            for acl in filter.as_ref().ok().and_then(|_| deleted.next()).into_iter().flatten() {
                audit::changed(cx, caller, AclOperation::Alter, CLUSTER, &acl.to_string(), 0);
                let [resource_type, pattern_type, operation, permission_type] = acl.kinds.codes();
                item.matching_acls.push(DeleteAclsMatchingAcl {
                    resource_type,
                    resource_name: acl.name.clone(),
                    pattern_type,
                    principal: acl.principal.clone(),
                    host: acl.host.clone(),
                    operation,
                    permission_type,
                    ..Default::default()
                });
            }
            response.filter_results.push(item);
        }
        response.into()
    }
}
