//! The protobuf messages of controller commands. Field tags must never be reused.

use std::collections::BTreeMap;

use bytes::Bytes;

pub(in crate::controller) use crate::controller::origin::OriginRecord as Origin;
use crate::controller::{backups, members, moves, tiering};
use crate::security::wire::{ChangeRecord, ListenersRecord};

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Command {
    #[prost(uint32, tag = "1")]
    pub(in crate::controller) version: u32,
    #[prost(oneof = "Kind", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20")]
    pub(in crate::controller) kind: Option<Kind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(in crate::controller) enum Kind {
    #[prost(message, tag = "2")]
    RegisterBroker(Register),
    #[prost(message, tag = "3")]
    CreateTopic(Create),
    #[prost(message, tag = "4")]
    DeleteTopic(Delete),
    #[prost(message, tag = "5")]
    AllocateProducerIds(Allocate),
    #[prost(message, tag = "6")]
    AdmitBroker(Admit),
    #[prost(message, tag = "7")]
    RenewReplicas(Renew),
    #[prost(message, tag = "8")]
    RenewController(RenewController),
    #[prost(message, tag = "9")]
    RaiseLevel(Raise),
    #[prost(message, tag = "10")]
    AlterConfigs(AlterConfigs),
    #[prost(message, tag = "11")]
    CreatePartitions(CreatePartitions),
    #[prost(message, tag = "12")]
    FenceBroker(Fence),
    #[prost(message, tag = "13")]
    AlterBrokerConfigs(AlterBrokerConfigs),
    #[prost(message, tag = "14")]
    AlterSecurity(AlterSecurity),
    #[prost(message, tag = "15")]
    RegisterListeners(RegisterListeners),
    #[prost(message, tag = "16")]
    Members(members::wire::CommandRecord),
    #[prost(message, tag = "17")]
    Moves(moves::wire::CommandRecord),
    #[prost(message, tag = "18")]
    AlterGroupConfigs(AlterGroupConfigs),
    #[prost(message, tag = "19")]
    Tiering(tiering::wire::CommandRecord),
    #[prost(message, tag = "20")]
    RecordBackup(backups::CommandRecord),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct AlterSecurity {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(message, required, tag = "2")]
    pub(in crate::controller) change: ChangeRecord,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct RegisterListeners {
    #[prost(uint32, tag = "1")]
    pub(in crate::controller) node: u32,
    #[prost(bytes = "bytes", tag = "2")]
    pub(in crate::controller) directory: Bytes,
    #[prost(uint64, tag = "3")]
    pub(in crate::controller) boot: u64,
    #[prost(message, required, tag = "4")]
    pub(in crate::controller) listeners: ListenersRecord,
    #[prost(bool, tag = "5")]
    pub(in crate::controller) allow_without_authorizer: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct AlterBrokerConfigs {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(uint32, optional, tag = "2")]
    pub(in crate::controller) broker: Option<u32>,
    #[prost(btree_map = "string, message", tag = "3")]
    pub(in crate::controller) changes: BTreeMap<String, Change>,
    #[prost(bool, tag = "4")]
    pub(in crate::controller) replaces: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct AlterGroupConfigs {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(string, tag = "2")]
    pub(in crate::controller) group: String,
    #[prost(btree_map = "string, message", tag = "3")]
    pub(in crate::controller) changes: BTreeMap<String, Change>,
    #[prost(bool, tag = "4")]
    pub(in crate::controller) replaces: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Fence {
    #[prost(uint32, tag = "1")]
    pub(in crate::controller) node: u32,
    #[prost(bool, tag = "2")]
    pub(in crate::controller) fenced: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct AlterConfigs {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(string, tag = "2")]
    pub(in crate::controller) topic: String,
    #[prost(btree_map = "string, message", tag = "3")]
    pub(in crate::controller) changes: BTreeMap<String, Change>,
    #[prost(bool, tag = "4")]
    pub(in crate::controller) replaces: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Change {
    #[prost(uint32, tag = "1")]
    pub(in crate::controller) operation: u32,
    #[prost(string, tag = "2")]
    pub(in crate::controller) value: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct CreatePartitions {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(string, tag = "2")]
    pub(in crate::controller) topic: String,
    #[prost(sint32, tag = "3")]
    pub(in crate::controller) count: i32,
    #[prost(message, repeated, tag = "4")]
    pub(in crate::controller) assignment: Vec<Brokers>,
    /// Since version 13.
    #[prost(uint64, optional, tag = "5")]
    pub(in crate::controller) partitions_max: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Brokers {
    #[prost(sint32, repeated, tag = "1")]
    pub(in crate::controller) brokers: Vec<i32>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Register {
    #[prost(uint32, tag = "1")]
    pub(in crate::controller) node: u32,
    #[prost(string, tag = "2")]
    pub(in crate::controller) host: String,
    #[prost(uint32, tag = "3")]
    pub(in crate::controller) port: u32,
    #[prost(string, optional, tag = "4")]
    pub(in crate::controller) rack: Option<String>,
    #[prost(bytes = "bytes", tag = "5")]
    pub(in crate::controller) directory: Bytes,
    #[prost(uint64, tag = "6")]
    pub(in crate::controller) boot: u64,
    /// Since version 13.
    #[prost(message, optional, tag = "40")]
    pub(in crate::controller) retention: Option<ValuesRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Create {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(string, tag = "2")]
    pub(in crate::controller) name: String,
    #[prost(sint32, tag = "3")]
    pub(in crate::controller) partitions: i32,
    #[prost(sint32, tag = "4")]
    pub(in crate::controller) replication_factor: i32,
    #[prost(message, repeated, tag = "5")]
    pub(in crate::controller) assignment: Vec<Assigned>,
    #[prost(btree_map = "string, string", tag = "6")]
    pub(in crate::controller) configs: BTreeMap<String, String>,
    #[prost(sint32, tag = "7")]
    pub(in crate::controller) default_partitions: i32,
    #[prost(sint32, tag = "8")]
    pub(in crate::controller) default_replication_factor: i32,
    #[prost(bool, tag = "9")]
    pub(in crate::controller) heirs: bool,
    /// Since version 3.
    #[prost(uint32, tag = "10")]
    pub(in crate::controller) kind: u32,
    /// Since version 13.
    #[prost(uint64, optional, tag = "11")]
    pub(in crate::controller) partitions_max: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Assigned {
    #[prost(sint32, tag = "1")]
    pub(in crate::controller) partition: i32,
    #[prost(sint32, repeated, tag = "2")]
    pub(in crate::controller) brokers: Vec<i32>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Delete {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(string, optional, tag = "2")]
    pub(in crate::controller) name: Option<String>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub(in crate::controller) id: Option<Bytes>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Admit {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(uint32, tag = "2")]
    pub(in crate::controller) node: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(in crate::controller) directory: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Renew {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(bytes = "bytes", tag = "2")]
    pub(in crate::controller) directory: Bytes,
    #[prost(uint64, repeated, tag = "3")]
    pub(in crate::controller) groups: Vec<u64>,
    /// If set, `groups` lists the intact Raft groups instead of the affected ones.
    #[prost(bool, tag = "4")]
    pub(in crate::controller) all_but: bool,
    #[prost(uint64, tag = "5")]
    pub(in crate::controller) known: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct RenewController {
    #[prost(uint32, tag = "1")]
    pub(in crate::controller) node: u32,
    #[prost(bytes = "bytes", tag = "2")]
    pub(in crate::controller) directory: Bytes,
    #[prost(uint64, tag = "3")]
    pub(in crate::controller) boot: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Raise {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
    #[prost(uint32, tag = "2")]
    pub(in crate::controller) level: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct Allocate {
    #[prost(message, optional, tag = "1")]
    pub(in crate::controller) origin: Option<Origin>,
}

/// Settings by name.
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct ValuesRecord {
    #[prost(btree_map = "string, string", tag = "1")]
    pub(in crate::controller) values: BTreeMap<String, String>,
}

impl ValuesRecord {
    pub(in crate::controller) fn new(values: &BTreeMap<String, String>) -> Self {
        Self { values: values.clone() }
    }
}
