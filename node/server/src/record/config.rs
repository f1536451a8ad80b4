//! Encodes and decodes the first entry of a recording: the boot, the configuration and the options.
//!
//! Planted bugs are not recorded, because a node never enables them.

use bytes::BufMut;
use tidelog_broker::broker::{Boot, Config, Defaults, GroupProtocolSettings, GroupSettings, Options, Settings};
use tidelog_broker::controller::describe::StartupSetting;
use tidelog_broker::membership::{MembershipSettings, NodeRole, PeerAddress};
use tidelog_broker::security::Endpoint;
use tidelog_broker::store::StoreSettings;
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time::Duration;

use super::bytes::{Malformed, Reader, put_bytes};
use super::group_settings;

pub(super) fn put(out: &mut Vec<u8>, config: &Config, options: &Options, boot: &Boot) {
    let Boot { counter, seed } = boot;
    out.put_u64_le(*counter);
    out.put_u64_le(*seed);
    let Config { node, directory, voters, host, port, rack, log_dir, auto_create, settings, newest_level, mutants: _ } =
        config;
    out.put_u32_le(node.0);
    out.put_slice(&directory.0);
    out.put_u64_le(voters.len() as u64);
    for node in voters {
        out.put_u32_le(node.0);
    }
    put_bytes(out, host.as_bytes());
    out.put_u16_le(*port);
    put_optional(out, rack.as_deref());
    put_bytes(out, log_dir.as_bytes());
    out.put_u8((*auto_create).into());
    out.put_u32_le(newest_level.0);
    put_settings(out, settings);
    put_options(out, options);
    put_later_options(out, options);
}

pub(super) fn put_optional(out: &mut Vec<u8>, text: Option<&str>) {
    out.put_u8(text.is_some().into());
    put_bytes(out, text.unwrap_or_default().as_bytes());
}

pub(super) fn take_optional(r: &mut Reader) -> Result<Option<String>, Malformed> {
    Ok(r.bool()?.then_some(r.string()?))
}

fn put_options(out: &mut Vec<u8>, options: &Options) {
    out.put_u64_le(options.broker_session_timeout.0);
    out.put_u64_le(options.replica_lag_time_max.0);
    out.put_i32_le(options.offsets_segment_bytes);
    put_optional(out, options.log_level.as_deref());
    out.put_u64_le(options.startup_settings.len() as u64);
    for (name, setting) in &options.startup_settings {
        put_bytes(out, name.as_bytes());
        put_optional(out, setting.value.as_deref());
        out.put_i8(setting.type_code);
    }
}

/// Returns the default options if the entry has none, as in recordings of earlier releases.
fn take_options(r: &mut Reader) -> Result<Options, Malformed> {
    let mut options = Options::default();
    if r.0.is_empty() {
        return Ok(options);
    }
    options.broker_session_timeout = Duration(r.u64()?);
    options.replica_lag_time_max = Duration(r.u64()?);
    options.offsets_segment_bytes = r.u32()?.cast_signed();
    options.log_level = take_optional(r)?;
    let setting = |r: &mut Reader| Ok((r.string()?, StartupSetting::new(take_optional(r)?, r.u8()?.cast_signed())));
    options.startup_settings = r.list(setting)?.into_iter().collect();
    Ok(options)
}

/// Writes the options that recordings from before feature level 7 lack.
fn put_later_options(out: &mut Vec<u8>, options: &Options) {
    let Options { transactions, listeners, security, .. } = options;
    out.put_u64_le(transactions.timeout_max.0);
    out.put_u64_le(transactions.id_expiration.0);
    out.put_i32_le(transactions.log_partitions);
    out.put_u16_le(transactions.log_replicas);
    out.put_i32_le(transactions.log_segment_bytes);
    out.put_i16_le(transactions.epoch_max);
    out.put_u64_le(listeners.len() as u64);
    for endpoint in listeners {
        put_bytes(out, endpoint.listener.as_bytes());
        put_bytes(out, endpoint.host.as_bytes());
        out.put_u16_le(endpoint.port);
    }
    out.put_u8(security.authorizer.into());
    out.put_u8(security.allow_if_no_acl.into());
    out.put_u8(security.allow_without_authorizer.into());
    out.put_u8(security.sasl.into());
    out.put_u8(security.audit.into());
    out.put_u64_le(security.super_users.len() as u64);
    for principal in &security.super_users {
        put_bytes(out, principal.as_bytes());
    }
    let has_defaults =
        options.membership == MembershipSettings::default() && options.follower_fetching && options.balancer.is_none();
    let has_tuning = options.bulk_busy_batch_bytes_min.is_some()
        || options.defers_commit_notices
        || options.scrub_bytes_per_second.is_some()
        || options.store.is_some()
        || options.fetch_session_slots.is_some()
        || options.erases_removed_records;
    let has_group_settings = options.groups != GroupProtocolSettings::default() || has_tuning;
    if !has_defaults || has_group_settings {
        out.put_u64_le(options.bulk_batch_bytes_min.unwrap_or(0));
        put_membership(out, options);
        if has_group_settings {
            group_settings::put(out, &options.groups);
        }
        if has_tuning {
            out.put_u8(options.bulk_busy_batch_bytes_min.is_some().into());
            out.put_u64_le(options.bulk_busy_batch_bytes_min.unwrap_or(0));
            out.put_u8(options.defers_commit_notices.into());
        }
        if let Some(store) = &options.store {
            put_number(out, options.scrub_bytes_per_second);
            put_store(out, store);
        } else if let Some(rate) = options.scrub_bytes_per_second {
            out.put_u64_le(rate);
        }
        if let Some(slots) = options.fetch_session_slots {
            out.put_u32_le(slots);
        }
        if options.erases_removed_records {
            out.put_u8(1);
        }
    } else if let Some(bytes) = options.bulk_batch_bytes_min {
        out.put_u64_le(bytes);
    }
}

/// The roles, in the order of their stored numbers.
const ROLES: [NodeRole; 3] = [NodeRole::Combined, NodeRole::Controller, NodeRole::Broker];

/// Writes the options that recordings from before feature level 9 lack. An offline recovery is never recorded.
fn put_membership(out: &mut Vec<u8>, options: &Options) {
    let MembershipSettings { joins, role, peer_address, voters, voter_timeout, .. } = &options.membership;
    out.put_u8(options.bulk_batch_bytes_min.is_some().into());
    out.put_u8((*joins).into());
    out.put_u8(*role as u8);
    put_optional(out, peer_address.as_ref().map(|address| address.host.as_str()));
    out.put_u16_le(peer_address.as_ref().map_or(0, |address| address.port));
    out.put_u16_le(voters.unwrap_or(0));
    out.put_u64_le(voter_timeout.0);
    out.put_u8(options.follower_fetching.into());
    out.put_u8(options.balancer.is_some().into());
    out.put_u8(options.balancer.unwrap_or_default().into());
}

fn take_membership(r: &mut Reader, options: &mut Options) -> Result<(), Malformed> {
    if !r.bool()? {
        options.bulk_batch_bytes_min = None;
    }
    let membership = &mut options.membership;
    membership.joins = r.bool()?;
    membership.role = *ROLES.get(usize::from(r.u8()?)).ok_or(Malformed)?;
    let host = take_optional(r)?;
    let port = r.u16()?;
    membership.peer_address = host.map(|host| PeerAddress::new(host, port));
    membership.voters = Some(r.u16()?).filter(|voters| *voters > 0);
    membership.voter_timeout = Duration(r.u64()?);
    options.follower_fetching = r.bool()?;
    options.balancer = r.bool()?.then_some(r.bool()?);
    Ok(())
}

fn take_later_options(r: &mut Reader, options: &mut Options) -> Result<(), Malformed> {
    let Options { transactions, listeners, security, .. } = options;
    transactions.timeout_max = Duration(r.u64()?);
    transactions.id_expiration = Duration(r.u64()?);
    transactions.log_partitions = r.u32()?.cast_signed();
    transactions.log_replicas = r.u16()?;
    transactions.log_segment_bytes = r.u32()?.cast_signed();
    transactions.epoch_max = r.u16()?.cast_signed();
    *listeners = r.list(|r| Ok(Endpoint::new(r.string()?, r.string()?, r.u16()?)))?;
    security.authorizer = r.bool()?;
    security.allow_if_no_acl = r.bool()?;
    security.allow_without_authorizer = r.bool()?;
    security.sasl = r.bool()?;
    security.audit = r.bool()?;
    security.super_users = r.list(Reader::string)?.into_iter().collect();
    options.bulk_batch_bytes_min = (!r.0.is_empty()).then(|| r.u64()).transpose()?;
    if !r.0.is_empty() {
        take_membership(r, options)?;
    }
    if !r.0.is_empty() {
        options.groups = group_settings::take(r)?;
    }
    if !r.0.is_empty() {
        options.bulk_busy_batch_bytes_min = r.bool()?.then_some(r.u64()?);
        options.defers_commit_notices = r.bool()?;
    }
    if r.0.len() > size_of::<u64>() + size_of::<u32>() + size_of::<u8>() {
        options.scrub_bytes_per_second = take_number(r)?;
        options.store = Some(take_store(r)?);
    } else if r.0.len() >= size_of::<u64>() {
        options.scrub_bytes_per_second = Some(r.u64()?);
    }
    options.fetch_session_slots = (r.0.len() >= size_of::<u32>()).then(|| r.u32()).transpose()?;
    options.erases_removed_records = !r.0.is_empty() && r.bool()?;
    Ok(())
}

fn put_number(out: &mut Vec<u8>, number: Option<u64>) {
    out.put_u8(number.is_some().into());
    out.put_u64_le(number.unwrap_or(0));
}

fn take_number(r: &mut Reader) -> Result<Option<u64>, Malformed> {
    Ok(r.bool()?.then_some(r.u64()?))
}

fn put_store(out: &mut Vec<u8>, store: &StoreSettings) {
    put_number(out, store.copy_bytes_per_second);
    put_number(out, store.fetch_bytes_per_second);
    out.put_u32_le(store.block_bytes);
    out.put_u32_le(store.chunk_blocks);
    for number in [store.cache_bytes, store.review_every.0, store.sweep_every.0, store.purge_delay.0] {
        out.put_u64_le(number);
    }
}

fn take_store(r: &mut Reader) -> Result<StoreSettings, Malformed> {
    let store = StoreSettings {
        copy_bytes_per_second: take_number(r)?,
        fetch_bytes_per_second: take_number(r)?,
        block_bytes: r.u32()?,
        chunk_blocks: r.u32()?,
        cache_bytes: r.u64()?,
        review_every: Duration(r.u64()?),
        sweep_every: Duration(r.u64()?),
        purge_delay: Duration(r.u64()?),
    };
    Ok(store)
}

fn put_settings(out: &mut Vec<u8>, settings: &Settings) {
    let Settings {
        tick,
        election_ticks_min,
        election_ticks_max,
        heartbeat_ticks,
        journal_file_bytes,
        journal_files_target,
        journal_files_max,
        sector_bytes,
        index_interval_bytes,
        compaction_bytes,
        compaction_keys_max,
        segment_allocate_bytes,
        segment_write_bytes,
        tail_bytes,
        fetch_bytes,
        checkpoint_bytes,
        seal_after,
        gossip_every,
        request_timeout,
        unwritten_bytes_max,
        journal_files_busy,
        window_bytes,
        copy_piece_bytes,
        journal_block_bytes,
        segment_bytes_max,
        append_bytes,
        journal_file_bytes_first,
        journal_rest_bytes,
        journal_look_every,
        segment_allocate_bytes_first,
        producers_max,
        producer_expires_after,
        defaults,
        topics,
        retention_look_every,
        groups,
    } = settings;
    for span in [tick, seal_after, gossip_every, request_timeout, journal_look_every, producer_expires_after] {
        out.put_u64_le(span.0);
    }
    for number in [election_ticks_min, election_ticks_max, heartbeat_ticks] {
        out.put_u32_le(*number);
    }
    for number in [journal_files_target, journal_files_max, journal_files_busy, sector_bytes, copy_piece_bytes] {
        out.put_u32_le(*number);
    }
    out.put_u32_le(*producers_max);
    for bytes in [journal_file_bytes, index_interval_bytes, segment_allocate_bytes, segment_write_bytes] {
        out.put_u64_le(*bytes);
    }
    for bytes in [tail_bytes, checkpoint_bytes, unwritten_bytes_max, window_bytes] {
        out.put_u64_le(*bytes);
    }
    for bytes in [journal_block_bytes, segment_bytes_max, append_bytes, fetch_bytes] {
        out.put_u64_le(*bytes);
    }
    for bytes in [journal_file_bytes_first, journal_rest_bytes, segment_allocate_bytes_first, compaction_bytes] {
        out.put_u64_le(*bytes);
    }
    out.put_u64_le(*compaction_keys_max);
    out.put_i32_le(defaults.partitions);
    out.put_i16_le(defaults.replication_factor);
    out.put_u64_le(retention_look_every.0);
    out.put_u64_le(topics.len() as u64);
    for (name, value) in topics {
        put_bytes(out, name.as_bytes());
        put_bytes(out, value.as_bytes());
    }
    put_groups(out, groups);
}

fn put_groups(out: &mut Vec<u8>, settings: &GroupSettings) {
    let GroupSettings {
        initial_delay,
        session_min,
        session_max,
        size_max,
        offsets_partitions,
        offsets_replicas,
        offsets_retention,
        offsets_look_every,
        metadata_bytes_max,
    } = settings;
    out.put_u8(initial_delay.is_some().into());
    let initial_delay = initial_delay.unwrap_or(Duration::ZERO);
    for span in [&initial_delay, session_min, session_max, offsets_retention, offsets_look_every] {
        out.put_u64_le(span.0);
    }
    for number in [*size_max, offsets_partitions.unsigned_abs(), (*offsets_replicas).into(), *metadata_bytes_max] {
        out.put_u32_le(number);
    }
}

fn take_groups(r: &mut Reader) -> Result<GroupSettings, Malformed> {
    let delays = r.bool()?;
    // The field order must match `put_groups`.
    Ok(GroupSettings {
        initial_delay: Some(Duration(r.u64()?)).filter(|_| delays),
        session_min: Duration(r.u64()?),
        session_max: Duration(r.u64()?),
        offsets_retention: Duration(r.u64()?),
        offsets_look_every: Duration(r.u64()?),
        size_max: r.u32()?,
        offsets_partitions: i32::try_from(r.u32()?).unwrap_or(i32::MAX),
        offsets_replicas: u16::try_from(r.u32()?).unwrap_or(u16::MAX),
        metadata_bytes_max: r.u32()?,
    })
}

pub(super) fn take(r: &mut Reader) -> Result<(Config, Options, Boot), Malformed> {
    let boot = Boot { counter: r.u64()?, seed: r.u64()? };
    let config = Config {
        node: NodeId(r.u32()?),
        directory: DirectoryId(r.array()?),
        voters: r.list(|r| Ok(NodeId(r.u32()?)))?,
        host: r.string()?,
        port: r.u16()?,
        rack: take_optional(r)?,
        log_dir: r.string()?,
        auto_create: r.bool()?,
        newest_level: FeatureLevel(r.u32()?),
        settings: take_settings(r)?,
        mutants: Mutants::default(),
    };
    let mut options = take_options(r)?;
    if !r.0.is_empty() {
        take_later_options(r, &mut options)?;
    }
    r.end()?;
    Ok((config, options, boot))
}

fn take_settings(r: &mut Reader) -> Result<Settings, Malformed> {
    // The field order must match `put_settings`.
    Ok(Settings {
        tick: Duration(r.u64()?),
        seal_after: Duration(r.u64()?),
        gossip_every: Duration(r.u64()?),
        request_timeout: Duration(r.u64()?),
        journal_look_every: Duration(r.u64()?),
        producer_expires_after: Duration(r.u64()?),
        election_ticks_min: r.u32()?,
        election_ticks_max: r.u32()?,
        heartbeat_ticks: r.u32()?,
        journal_files_target: r.u32()?,
        journal_files_max: r.u32()?,
        journal_files_busy: r.u32()?,
        sector_bytes: r.u32()?,
        copy_piece_bytes: r.u32()?,
        producers_max: r.u32()?,
        journal_file_bytes: r.u64()?,
        index_interval_bytes: r.u64()?,
        segment_allocate_bytes: r.u64()?,
        segment_write_bytes: r.u64()?,
        tail_bytes: r.u64()?,
        checkpoint_bytes: r.u64()?,
        unwritten_bytes_max: r.u64()?,
        window_bytes: r.u64()?,
        journal_block_bytes: r.u64()?,
        segment_bytes_max: r.u64()?,
        append_bytes: r.u64()?,
        fetch_bytes: r.u64()?,
        journal_file_bytes_first: r.u64()?,
        journal_rest_bytes: r.u64()?,
        segment_allocate_bytes_first: r.u64()?,
        compaction_bytes: r.u64()?,
        compaction_keys_max: r.u64()?,
        defaults: Defaults { partitions: r.u32()?.cast_signed(), replication_factor: r.u16()?.cast_signed() },
        retention_look_every: Duration(r.u64()?),
        topics: r.list(|r| Ok((r.string()?, r.string()?)))?.into_iter().collect(),
        groups: take_groups(r)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn membership_and_group_settings_round_trip() {
        let store = StoreSettings { fetch_bytes_per_second: Some(9), ..Default::default() };
        for (bulk_batch_bytes_min, store) in
            [(None, None), (Some(5), None), (None, Some(store)), (Some(5), Some(store))]
        {
            let mut options = Options {
                store,
                bulk_batch_bytes_min,
                bulk_busy_batch_bytes_min: bulk_batch_bytes_min,
                defers_commit_notices: bulk_batch_bytes_min.is_some(),
                fetch_session_slots: bulk_batch_bytes_min.map(|_| 7),
                scrub_bytes_per_second: bulk_batch_bytes_min,
                erases_removed_records: bulk_batch_bytes_min.is_some() == store.is_none(),
                follower_fetching: false,
                balancer: Some(false),
                ..Default::default()
            };
            options.membership.joins = true;
            options.membership.role = NodeRole::Broker;
            options.membership.peer_address = Some(PeerAddress::new("here", 6));
            options.membership.voters = Some(5);
            options.groups.share.record_locks_max.max = 7;
            options.groups.consumer.members.size_max = 8;
            options.groups.consumer.assignors.reverse();
            let mut bytes = Vec::new();
            put_later_options(&mut bytes, &options);
            let mut taken = Options::default();
            take_later_options(&mut Reader(bytes.into()), &mut taken).expect("the encoded options decode");
            assert_eq!(taken, options);
        }
    }

    #[test]
    fn config_round_trips() {
        let config = Config {
            node: NodeId(2),
            directory: DirectoryId([3; 16]),
            voters: vec![NodeId(2), NodeId(9)],
            host: "here".to_owned(),
            port: 5,
            rack: Some("east".to_owned()),
            log_dir: "/d".to_owned(),
            auto_create: true,
            settings: Settings {
                tail_bytes: 77,
                topics: [("retention.ms".to_owned(), "5".to_owned())].into(),
                ..Settings::node()
            },
            newest_level: FeatureLevel::NEWEST,
            mutants: Mutants::default(),
        };
        let boot = Boot { counter: 7, seed: 8 };
        let mut options = Options::default();
        (options.broker_session_timeout, options.replica_lag_time_max) = (Duration(1), Duration(2));
        (options.offsets_segment_bytes, options.log_level) = (3, Some("WARN".to_owned()));
        options.startup_settings.insert("shown".to_owned(), StartupSetting::new(Some("4".to_owned()), 3));
        options.startup_settings.insert("hidden".to_owned(), StartupSetting::new(None, 0));
        let earlier_options = options.clone();
        options.transactions.log_partitions = 6;
        options.listeners.push(Endpoint::new("SSL", "there", 7));
        (options.security.authorizer, options.security.sasl) = (true, true);
        options.security.super_users.insert("User:admin".to_owned());
        let (mut bytes, mut option_bytes, mut later_bytes) = (Vec::new(), Vec::new(), Vec::new());
        put_later_options(&mut later_bytes, &options);
        put(&mut bytes, &config, &options, &boot);
        put_options(&mut option_bytes, &options);
        let taken = take(&mut Reader(bytes.clone().into())).expect("the encoded config decodes");
        assert_eq!(format!("{taken:?}"), format!("{:?}", (config, options, boot)));
        for cut in 0..bytes.len() {
            let options = take(&mut Reader(bytes[..cut].to_vec().into())).ok().map(|(_, options, _)| options);
            let expected = match (bytes.len() - cut).checked_sub(later_bytes.len()) {
                Some(0) => Some(earlier_options.clone()),
                missing => (missing == Some(option_bytes.len())).then(Options::default),
            };
            assert_eq!(options, expected, "truncated at {cut}");
        }
    }
}
