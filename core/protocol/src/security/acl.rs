//! The enumerations of Kafka's ACLs, with their numbers on the wire and their names in Kafka's tools.

/// The name of the only resource of type [`ResourceType::Cluster`].
pub const CLUSTER_RESOURCE: &str = "kafka-cluster";

macro_rules! wire_enum {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum $name {
            $(#[doc = concat!("Number ", stringify!($code), " on the wire.")] $variant = $code,)+
        }

        impl $name {
            /// All values.
            pub const VALUES: &[Self] = &[$(Self::$variant),+];

            /// The number on the wire.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// The inverse of [`Self::code`].
            pub const fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)+
                    _ => None,
                }
            }

            /// The name of the variant, which Kafka's tools also accept.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)+
                }
            }
        }
    };
}

wire_enum! {
    /// The kind of resource that an ACL protects. `Any` is valid only in filters.
    ResourceType {
        Any = 1,
        Topic = 2,
        Group = 3,
        Cluster = 4,
        TransactionalId = 5,
        DelegationToken = 6,
        User = 7,
    }
}

wire_enum! {
    /// How an ACL's resource name is matched (KIP-290). `Any` and `Match` are valid only in filters.
    PatternType {
        Any = 1,
        Match = 2,
        Literal = 3,
        Prefixed = 4,
    }
}

wire_enum! {
    /// The operation that an ACL allows or denies. `Any` is valid only in filters.
    AclOperation {
        Any = 1,
        All = 2,
        Read = 3,
        Write = 4,
        Create = 5,
        Delete = 6,
        Alter = 7,
        Describe = 8,
        ClusterAction = 9,
        DescribeConfigs = 10,
        AlterConfigs = 11,
        IdempotentWrite = 12,
        CreateTokens = 13,
        DescribeTokens = 14,
        TwoPhaseCommit = 15,
    }
}

wire_enum! {
    /// Whether an ACL allows or denies. `Any` is valid only in filters.
    AclPermission {
        Any = 1,
        Deny = 2,
        Allow = 3,
    }
}
