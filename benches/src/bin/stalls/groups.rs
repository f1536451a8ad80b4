//! Requests for many consumer groups, and for one group with many members.

use std::ops::Range;
use std::time::Duration;
use std::{io, thread};

use tidelog_benches::client::Client;
use tidelog_benches::members::{self, Member};
use tidelog_benches::requests;
use tidelog_core::kafka::messages::*;
use tidelog_core::kafka::{RequestBody, ResponseBody};

use crate::Run;
use crate::topics::{WIDE, plain, successes};

/// The group with many members. It also has an offset for every partition.
const LARGE: &str = "large";
/// The number of offsets of each of the other groups.
const OFFSETS: i32 = 10;

fn names(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("application-{number:06}")).collect()
}

fn commit(group: &str, member: Option<&Member>, partitions: Range<i32>) -> RequestBody {
    RequestBody::OffsetCommit(OffsetCommitRequest {
        generation_id: member.map_or(-1, |member| member.generation),
        member_id: member.map(|member| member.id.clone()).unwrap_or_default(),
        ..requests::commit(group, WIDE, partitions)
    })
}

/// Fails unless this is a successful response to a heartbeat or a commit.
fn expect_success(response: &ResponseBody) -> io::Result<()> {
    match response {
        ResponseBody::Heartbeat(it) if it.error_code == 0 => Ok(()),
        ResponseBody::OffsetCommit(it)
            if it.topics.iter().flat_map(|it| &it.partitions).all(|it| it.error_code == 0) =>
        {
            Ok(())
        }
        other => Err(io::Error::other(format!("the request failed: {other:?}"))),
    }
}

/// Forms a group with one connection per member, and has all members send each request at once.
pub(crate) fn large_group(run: &mut Run) -> io::Result<()> {
    members::await_coordinator(&mut run.client)?;
    let mut clients = members::connect(run.node.address(), run.scale.members)?;
    let group = run.measure("JoinGroup and SyncGroup", Duration::ZERO, |_| members::form_group(LARGE, &mut clients))?;
    run.measure("Heartbeat, all members", Duration::ZERO, |_| {
        members::call_all(&mut clients, group.iter().map(Member::heartbeat))?.iter().try_for_each(expect_success)
    })?;
    let share = run.scale.partitions / run.scale.members as i32;
    let commits = (0..).zip(&group).map(|(at, member)| commit(LARGE, Some(member), at * share..(at + 1) * share));
    run.measure("OffsetCommit, all members", Duration::ZERO, |_| {
        members::call_all(&mut clients, commits)?.iter().try_for_each(expect_success)
    })?;
    let request = DescribeGroupsRequest { groups: vec![LARGE.to_owned()], ..Default::default() };
    run.request("DescribeGroups, all members", plain(request), 1, successes!(DescribeGroups, |it| it.groups))?;
    let members = group.iter().map(|member| MemberIdentity { member_id: member.id.clone(), ..Default::default() });
    let request = LeaveGroupRequest { group_id: LARGE.to_owned(), members: members.collect(), ..Default::default() };
    run.request("LeaveGroup, all members", plain(request), group.len(), successes!(LeaveGroup, |it| it.members))
}

/// Sends the commits of all groups on one connection without waiting for each response.
fn commit_all(client: &mut Client, groups: &[String], partitions: i32) -> io::Result<()> {
    let mut sender = client.split()?;
    let header = requests::header(&commit("", None, 0..0), 0);
    thread::scope(|scope| {
        let sending = scope.spawn(move || {
            let firsts = (0..partitions).step_by(OFFSETS as usize).cycle();
            let mut commits =
                groups.iter().zip(firsts).map(|(group, first)| commit(group, None, first..first + OFFSETS));
            commits.try_for_each(|body| sender.send(&requests::frame(&body, 0)))
        });
        // Read every response even after a failure, because the sender blocks otherwise.
        let mut outcome = Ok(());
        for _ in groups {
            outcome = outcome.and(expect_success(&client.receive(&header)?));
        }
        sending.join().map_err(|_| io::Error::other("the sender panicked"))?.and(outcome)
    })
}

/// Creates the groups, and lists, describes and fetches all of them.
pub(crate) fn many_groups(run: &mut Run) -> io::Result<()> {
    let (groups, partitions) = (names(0..run.scale.groups), run.scale.partitions);
    run.measure("OffsetCommit, all groups", Duration::ZERO, |client| commit_all(client, &groups, partitions))?;
    run.request("ListGroups", plain(ListGroupsRequest::default()), groups.len() + 1, |response| match response {
        ResponseBody::ListGroups(it) => Some(it.groups.len()),
        _ => None,
    })?;
    let request = DescribeGroupsRequest { groups: groups.clone(), ..Default::default() };
    run.request(
        "DescribeGroups, all groups",
        plain(request),
        groups.len(),
        successes!(DescribeGroups, |it| it.groups),
    )?;
    let all = |name: &String| OffsetFetchRequestGroup { group_id: name.clone(), topics: None, ..Default::default() };
    let request = OffsetFetchRequest { groups: groups.iter().map(all).collect(), ..Default::default() };
    let offsets =
        successes!(OffsetFetch, |it| it.groups.into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions));
    run.request("OffsetFetch, all groups", plain(request), groups.len() * OFFSETS as usize, offsets)
}

/// Deletes the offsets of the large group, and half of the other groups.
pub(crate) fn deletions(run: &mut Run) -> io::Result<()> {
    let partitions = (0..run.scale.partitions).map(|partition_index| OffsetDeleteRequestPartition { partition_index });
    let topics = vec![OffsetDeleteRequestTopic { name: WIDE.to_owned(), partitions: partitions.collect() }];
    let deleted = successes!(OffsetDelete, |it| it.topics.into_iter().flat_map(|topic| topic.partitions));
    let request = OffsetDeleteRequest { group_id: LARGE.to_owned(), topics };
    run.request("OffsetDelete", plain(request), run.scale.partitions as usize, deleted)?;
    let count = run.scale.groups / 2;
    let request = DeleteGroupsRequest { groups_names: names(0..count) };
    run.request("DeleteGroups, half of the groups", plain(request), count, successes!(DeleteGroups, |it| it.results))
}
