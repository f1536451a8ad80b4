//! Converts Debezium's geometries, which have the fields `wkb` and `srid`, for spatial columns.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::json::{self, Item};
use crate::database::{Cell, Dialect};

/// The flag in the type of a PostGIS geometry that announces a spatial reference id.
const HAS_SRID: u32 = 0x2000_0000;

/// Returns `None` if the object is something else, such as GeoJSON.
pub(super) fn convert<'a>(object: &str, dialect: Dialect) -> Option<Cell<'a>> {
    let members = json::members(object).ok()?;
    let Item::Text(encoded) = json::member(&members, "wkb")? else { return None };
    let wkb = BASE64_STANDARD.decode(&**encoded).ok()?;
    let (order, rest) = wkb.split_first()?;
    let decode = if *order == 1 { u32::from_le_bytes } else { u32::from_be_bytes };
    let encode = if *order == 1 { u32::to_le_bytes } else { u32::to_be_bytes };
    let (kind, mut body) = rest.split_first_chunk()?;
    let kind = decode(*kind);
    let mut srid = json::member(&members, "srid").and_then(|srid| srid.to_text().parse().ok()).unwrap_or(0);
    if kind & HAS_SRID != 0 {
        srid = decode(*body.first_chunk()?);
        body = &body[4..];
    }
    Some(match dialect {
        Dialect::Postgres => {
            Cell::Text(hex::encode([&[*order][..], &encode(kind | HAS_SRID), &encode(srid), body].concat()).into())
        }
        _ => Cell::Bytes([&srid.to_le_bytes()[..], &[*order], &encode(kind & !HAS_SRID), body].concat().into()),
    })
}
