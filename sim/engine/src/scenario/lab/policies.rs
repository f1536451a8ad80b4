//! Resolves the names of policies.

use tidelog_broker::policy::Placer;

use super::error::Invalid;
use crate::policy::Policies;
use crate::policy::partitioner::NamedPartitioner;

pub(super) fn placement(text: &str) -> Result<Placer, Invalid> {
    let policies = Policies::current();
    Ok(policies.placements[position(text, &policies.placement_names())?])
}

pub(super) fn assignor(text: &str) -> Result<&'static str, Invalid> {
    let names = Policies::current().assignor_names();
    Ok(names[position(text, &names)?])
}

pub(super) fn partitioner(text: &str) -> Result<NamedPartitioner, Invalid> {
    let policies = Policies::current();
    Ok(policies.partitioners[position(text, &policies.partitioner_names())?])
}

fn position(text: &str, names: &[&str]) -> Result<usize, Invalid> {
    names.iter().position(|name| name.eq_ignore_ascii_case(text.trim())).ok_or_else(|| {
        let names = names.join(", ");
        Invalid(format!("this program has no such policy; use one of {names}, or run the program that adds it"))
    })
}
