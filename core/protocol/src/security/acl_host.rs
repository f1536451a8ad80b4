//! The host of an ACL: every address, one address, or a range in CIDR notation (KIP-1276).

use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;

/// The client addresses to which an ACL applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclHost {
    /// `*`.
    Any,
    /// An address, of which an IPv4-mapped one is stored as IPv4.
    Address(IpAddr),
    /// The addresses of the same family that share the first `prefix` bits with `base`.
    Range {
        /// Its remaining bits do not count.
        base: IpAddr,
        /// At most the length of `base`.
        prefix: u32,
    },
}

/// A host that no client can match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InvalidAclHost;

impl fmt::Display for InvalidAclHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("must be a client's IP address, a range such as 10.0.0.0/8, or *")
    }
}

impl core::error::Error for InvalidAclHost {}

impl FromStr for AclHost {
    type Err = InvalidAclHost;

    fn from_str(text: &str) -> Result<Self, InvalidAclHost> {
        if text == "*" {
            return Ok(Self::Any);
        }
        let Some((base, prefix)) = text.split_once('/') else {
            // No client connects from 0.0.0.0, which is often meant as "every address".
            return address(text).filter(|it| !it.is_unspecified()).map(Self::Address).ok_or(InvalidAclHost);
        };
        let base: IpAddr = base.parse().map_err(|_| InvalidAclHost)?;
        let prefix: u32 = prefix.parse().map_err(|_| InvalidAclHost)?;
        // An IPv4 client counts as one even on an IPv6 socket, so a range of IPv4-mapped addresses has no clients.
        if prefix > if base.is_ipv4() { 32 } else { 128 } || base != base.to_canonical() {
            return Err(InvalidAclHost);
        }
        Ok(Self::Range { base, prefix })
    }
}

impl AclHost {
    /// Returns whether the ACL applies to the client with this address, in any spelling.
    pub fn matches(self, client: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Address(own) => address(client) == Some(own),
            Self::Range { base, prefix } => match (base, address(client)) {
                (IpAddr::V4(base), Some(IpAddr::V4(it))) => (base.to_bits() ^ it.to_bits()).leading_zeros() >= prefix,
                (IpAddr::V6(base), Some(IpAddr::V6(it))) => (base.to_bits() ^ it.to_bits()).leading_zeros() >= prefix,
                _ => false,
            },
        }
    }
}

/// Parses an address, which may have brackets and a scope.
fn address(text: &str) -> Option<IpAddr> {
    let address = text.trim_matches(['[', ']']).split('%').next()?;
    Some(address.parse::<IpAddr>().ok()?.to_canonical())
}
