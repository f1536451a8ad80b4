//! `tidelog acl`: manages ACLs, with the flags of Kafka's `kafka-acls.sh`.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io::Write as _;
use std::net::IpAddr;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_client::{Acl, AclFilter, SecurityOperation, call};
use tidelog_protocol::security::AclOperation::{
    self, All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read,
    TwoPhaseCommit, Write,
};
use tidelog_protocol::security::{AclHost, AclPermission, CLUSTER_RESOURCE, PatternType, ResourceType};

use super::client::{ClientArgs, print_json, request, run_security};
use super::error::CommandError;
use super::output::{self, Rows};

/// Arguments of `tidelog acl`.
#[derive(Clone, Debug, Args)]
pub(crate) struct AclArgs {
    #[command(subcommand)]
    command: AclCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum AclCommand {
    /// Allow or deny operations on resources
    #[command(alias = "create")]
    Add(RuleArgs),
    /// Remove the ACLs that `add` creates from the same flags
    #[command(visible_alias = "rm", alias = "delete")]
    Remove {
        #[command(flatten)]
        rule: RuleArgs,
        /// Remove all ACLs of the resources if no principal is given
        #[arg(long)]
        force: bool,
    },
    /// List all ACLs, or those of some resources or principals
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        resources: ResourceArgs,
        /// List only the ACLs of this principal; can be repeated
        #[arg(long, value_name = "User:NAME", value_parser = principal)]
        principal: Vec<String>,
        #[command(flatten)]
        client: ClientArgs,
    },
}

#[derive(Clone, Debug, Args)]
struct ResourceArgs {
    /// Select this topic, or all topics with '*'; can be repeated
    #[arg(short, long, value_name = "TOPIC", value_parser = NonEmptyStringValueParser::new())]
    topic: Vec<String>,
    /// Select this consumer group, or all groups with '*'; can be repeated
    #[arg(short, long, value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    group: Vec<String>,
    /// Select this transactional id, or all ids with '*'; can be repeated
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    transactional_id: Vec<String>,
    /// Select the cluster
    #[arg(long)]
    cluster: bool,
    /// Treat the names as `literal` or `prefixed`; `list` and `remove` also take `any` for both, and `match` for all
    /// ACLs that apply to a name
    #[arg(long, value_name = "TYPE", default_value = "literal", value_parser = pattern_type)]
    resource_pattern_type: PatternType,
}

#[derive(Clone, Debug, Args)]
struct RuleArgs {
    /// Allow this principal, or all users with 'User:*'; can be repeated
    #[arg(long, value_name = "User:NAME", value_parser = principal)]
    allow_principal: Vec<String>,
    /// Deny this principal; can be repeated
    #[arg(long, value_name = "User:NAME", value_parser = principal, conflicts_with_all = ["producer", "consumer"])]
    deny_principal: Vec<String>,
    /// Allow only from this IP address, or from a range such as 10.0.0.0/8; can be repeated
    #[arg(long, value_name = "IP", default_value = "*", value_parser = host, requires = "allow_principal")]
    allow_host: Vec<String>,
    /// Deny only from this IP address, or from a range such as 10.0.0.0/8; can be repeated
    #[arg(long, value_name = "IP", default_value = "*", value_parser = host, requires = "deny_principal")]
    deny_host: Vec<String>,
    /// Select Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, IdempotentWrite,
    /// ClusterAction or All; can be repeated [default: All]
    #[arg(long, value_name = "OPERATION", value_delimiter = ',', value_parser = operation)]
    #[arg(conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<AclOperation>,
    /// Select Write, Describe and Create on the topics, and Write and Describe on the transactional ids
    #[arg(long, requires = "topic")]
    producer: bool,
    /// Select Read and Describe on the topics, and Read on the groups
    #[arg(long, requires = "topic", requires = "group")]
    consumer: bool,
    /// With --producer, also select IdempotentWrite on the cluster, which only Kafka before 2.8 requires
    #[arg(long, requires = "producer")]
    idempotent: bool,
    #[command(flatten)]
    resources: ResourceArgs,
    #[command(flatten)]
    client: ClientArgs,
}

fn principal(text: &str) -> Result<String, String> {
    match text.trim().split_once(':') {
        None | Some(("", _) | (_, "")) => Err("expected a principal such as User:alice".to_owned()),
        Some((kind, name)) if kind != "User" && kind.eq_ignore_ascii_case("User") => {
            Err(format!("principals are case-sensitive: pass User:{name}"))
        }
        Some(_) => Ok(text.trim().to_owned()),
    }
}

/// Filters compare hosts as text, so an IPv6 address is written without `::`, as Java prints it. An invalid host is
/// kept, so that an ACL that has one can be removed.
fn host(text: &str) -> Result<String, Infallible> {
    Ok(match text.parse() {
        Ok(AclHost::Address(IpAddr::V6(address))) => address.segments().map(|it| format!("{it:x}")).join(":"),
        Ok(AclHost::Address(address)) => address.to_string(),
        _ => text.to_owned(),
    })
}

fn pattern_type(text: &str) -> Result<PatternType, &'static str> {
    let found = PatternType::VALUES.iter().find(|it| it.name().eq_ignore_ascii_case(text));
    found.copied().ok_or("must be literal, prefixed, any or match")
}

fn operation(text: &str) -> Result<AclOperation, String> {
    let known = AclOperation::VALUES.iter().filter(|it| **it != AclOperation::Any);
    let found = known.clone().find(|it| it.name().eq_ignore_ascii_case(&text.replace(['_', '-', ' '], "")));
    found.copied().ok_or_else(|| format!("must be one of {}", names(known)))
}

fn names<'a>(operations: impl Iterator<Item = &'a AclOperation>) -> String {
    operations.map(|it| it.name()).collect::<Vec<_>>().join(", ")
}

type Pattern<'a> = (ResourceType, &'a str, PatternType);

const CLUSTER: Pattern<'static> = (ResourceType::Cluster, CLUSTER_RESOURCE, PatternType::Literal);

impl ResourceArgs {
    fn patterns(&self) -> Vec<Pattern<'_>> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ];
        let named = named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str())));
        let patterns = named.map(|(kind, name)| (kind, name, self.resource_pattern_type));
        patterns.chain(self.cluster.then_some(CLUSTER)).collect()
    }

    fn required_patterns(&self) -> Result<Vec<Pattern<'_>>, String> {
        let none = || "no resource is selected: pass --topic, --group, --transactional-id or --cluster".to_owned();
        Some(self.patterns()).filter(|all| !all.is_empty()).ok_or_else(none)
    }
}

fn filter((kind, name, pattern): Pattern<'_>) -> AclFilter {
    let mut filter = AclFilter::default();
    (filter.resource_type, filter.resource_name, filter.pattern_type) = (kind, Some(name.to_owned()), pattern);
    filter
}

impl RuleArgs {
    fn operations(&self, kind: ResourceType) -> Result<Vec<AclOperation>, String> {
        if !self.producer && !self.consumer {
            return Ok(if self.operation.is_empty() { vec![All] } else { self.operation.clone() });
        }
        match kind {
            ResourceType::Topic if !self.consumer => Ok(vec![Write, Describe, Create]),
            ResourceType::Topic if !self.producer => Ok(vec![Read, Describe]),
            ResourceType::Topic => Ok(vec![Read, Write, Describe, Create]),
            ResourceType::Group if self.consumer => Ok(vec![Read]),
            ResourceType::TransactionalId if self.producer => Ok(vec![Write, Describe]),
            ResourceType::Cluster if self.idempotent => Ok(vec![IdempotentWrite]),
            _ => Err(format!("this role has no operation on a {}: use --operation for that resource", kind.name())),
        }
    }

    /// Returns an ACL for each combination of resource, operation, principal and host.
    fn acls(&self) -> Result<BTreeSet<Acl>, String> {
        let mut acls = BTreeSet::new();
        let allowed = self.allow_principal.iter().map(|it| (it, &self.allow_host, AclPermission::Allow));
        let subjects = allowed.chain(self.deny_principal.iter().map(|it| (it, &self.deny_host, AclPermission::Deny)));
        for pattern in self.resources.required_patterns()?.into_iter().chain(self.idempotent.then_some(CLUSTER)) {
            for operation in self.operations(pattern.0)? {
                for (principal, hosts, permission) in subjects.clone() {
                    acls.extend(hosts.iter().map(|host| Acl::new(pattern, (principal, host), (operation, permission))));
                }
            }
        }
        Ok(acls)
    }
}

/// Refuses an ACL that brokers would store, but that could never apply.
fn check_effective(acl: &Acl) -> Result<(), String> {
    let valid: &[AclOperation] = match acl.resource_type {
        ResourceType::Topic => &[All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Group => &[All, Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::TransactionalId => &[All, Write, Describe, TwoPhaseCommit],
        _ => &[All, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, IdempotentWrite, ClusterAction],
    };
    acl.host.parse::<AclHost>().map_err(|reason| format!("invalid host {:?}: {reason}", acl.host))?;
    let (kind, name) = (acl.resource_type.name(), &acl.resource_name);
    let is_wildcard = name == "*" && acl.pattern_type == PatternType::Literal;
    if !matches!(acl.pattern_type, PatternType::Literal | PatternType::Prefixed) {
        Err("--resource-pattern-type must be literal or prefixed to add ACLs".to_owned())
    } else if !valid.contains(&acl.operation) {
        Err(format!("{} does not apply to a {kind}: use {}", acl.operation.name(), names(valid.iter())))
    } else if acl.resource_type == ResourceType::Topic && name.contains('*') && !is_wildcard {
        Err(format!("{name} matches no topic: use --resource-pattern-type prefixed without the *, or a literal '*'"))
    } else {
        Ok(())
    }
}

pub(super) fn run(args: AclArgs) -> Result<(), CommandError> {
    match args.command {
        AclCommand::Add(rule) => add(&rule),
        AclCommand::Remove { rule, force } => remove(&rule, force),
        AclCommand::List { resources, principal, client } => client.run(client.config(), async |mut driver| {
            let mut filters: Vec<_> = resources.patterns().into_iter().map(filter).collect();
            filters.extend(filters.is_empty().then(AclFilter::default));
            let mut acls = BTreeSet::new();
            for filter in filters {
                acls.extend(request(&mut driver, "list the ACLs", call::describe_acls(filter)).await?);
            }
            print(client.json, "", acls.iter().filter(|it| principal.is_empty() || principal.contains(&it.principal)))
        }),
    }
}

const NO_PRINCIPAL: &str = "no principal is selected: pass --allow-principal or --deny-principal";

fn add(rule: &RuleArgs) -> Result<(), CommandError> {
    let (acls, client) = (Vec::from_iter(rule.acls()?), &rule.client);
    if acls.is_empty() {
        return Err(NO_PRINCIPAL.to_owned().into());
    }
    acls.iter().try_for_each(check_effective)?;
    client.run(client.config(), async |mut driver| {
        run_security(&mut driver, "add the ACLs", SecurityOperation::CreateAcls(acls.clone())).await?;
        print(client.json, "added: ", acls.iter())
    })
}

fn remove(rule: &RuleArgs, force: bool) -> Result<(), CommandError> {
    let mut filters: Vec<AclFilter> = rule.acls()?.into_iter().map(AclFilter::from).collect();
    if filters.is_empty() {
        if !force || rule.producer || rule.consumer || !rule.operation.is_empty() {
            return Err(format!("{NO_PRINCIPAL}, or only resources and --force to remove all their ACLs").into());
        }
        filters.extend(rule.resources.patterns().into_iter().map(filter));
    }
    rule.client.run(rule.client.config(), async |mut driver| {
        let removed = request(&mut driver, "remove the ACLs", call::delete_acls(filters)).await?;
        if removed.is_empty() {
            tidelog_service::warn!(
                "no ACL was removed: pass the operation, host and pattern type that `tidelog acl list` shows"
            );
        }
        print(rule.client.json, "removed: ", removed.iter())
    })
}

fn print<'a>(json: bool, prefix: &str, acls: impl Iterator<Item = &'a Acl>) -> Result<(), CommandError> {
    let mut out = output::stdout();
    let mut rows = Rows::new(["PERMISSION", "PRINCIPAL", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"]);
    for acl @ Acl { resource_name: name, principal, host, .. } in acls {
        let (kind, pattern) = (acl.resource_type.name(), acl.pattern_type.name());
        let (operation, permission) = (acl.operation.name(), acl.permission.name());
        if json {
            let value = json!({
                "resource_type": kind,
                "resource_name": name,
                "pattern_type": pattern,
                "principal": principal,
                "host": host,
                "operation": operation,
                "permission": permission,
            });
            print_json(&mut out, &value)?;
        } else {
            let permission = format!("{prefix}{permission}");
            let line = format!("{permission}  {principal}  {operation}  {kind} {name}  {pattern}  host {host}");
            rows.push(line, [&permission, principal, &operation, &kind, name, &pattern, host]);
        }
    }
    rows.print(&mut out)?;
    Ok(out.flush()?)
}
