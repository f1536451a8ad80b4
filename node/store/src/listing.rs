//! Passes the names in a cloud's listing through `object_store` unchanged.
//!
//! The library fails a whole listing for one name that it does not accept, such as `a//b`, and drops a slash at either
//! end of a name. The transport therefore turns each name into a single segment, and the store decodes it again.

use std::collections::BTreeSet;
use std::io;
use std::sync::LazyLock;

use object_store::path::Path;
use regex_lite::{Captures, Regex};

use crate::transport::{escape, xml_text};

/// Returns whether the query of a request asks S3, GCS or Azure for a listing.
pub(crate) fn is_requested(query: &str) -> bool {
    query.split('&').any(|parameter| matches!(parameter, "list-type=2" | "comp=list"))
}

/// Escapes the names in a page. Fails if the library would take it for the last page, although it is not.
pub(crate) fn encode(page: &[u8]) -> io::Result<String> {
    static NAME: LazyLock<Regex> = LazyLock::new(|| Regex::new("<(Key|Prefix|Name)>([^<]+)").expect("a valid pattern"));
    let page = str::from_utf8(page).map_err(io::Error::other)?;
    if !page.contains("<ListBucket") && !page.contains("<EnumerationResults") {
        return Err(io::Error::other("the response is not a listing"));
    }
    let has_token = xml_text(page, "NextContinuationToken").is_some_and(|token| !token.is_empty());
    if xml_text(page, "IsTruncated") == Some("true") && !has_token {
        return Err(io::Error::other(
            "the listing is incomplete and names no next page: use a server with ListObjectsV2",
        ));
    }
    let escaped = |found: &Captures<'_>| format!("<{}>{}", &found[1], escape(&found[2]));
    Ok(NAME.replace_all(page, escaped).into_owned())
}

/// An extension of a response: the escaped names of the listed objects that must be restored before they can be read.
#[derive(Clone, Debug)]
pub(crate) struct Archived(pub(crate) BTreeSet<String>);

impl Archived {
    /// Reads a page that [`encode`] has returned. All classes of GCS, and S3's `GLACIER_IR`, can be read at once.
    pub(crate) fn in_page(page: &str) -> Self {
        let mut names = BTreeSet::new();
        for entry in page.split("<Contents>").skip(1) {
            if matches!(xml_text(entry, "StorageClass"), Some("GLACIER" | "DEEP_ARCHIVE")) {
                names.extend(xml_text(entry, "Key").map(str::to_owned));
            }
        }
        for entry in page.split("<Blob>").skip(1) {
            if xml_text(entry, "AccessTier") == Some("Archive") {
                names.extend(xml_text(entry, "Name").map(str::to_owned));
            }
        }
        Self(names)
    }
}

/// Returns the name that the store has listed.
pub fn decode(listed: &Path) -> io::Result<String> {
    let xml = percent_encoding::percent_decode_str(listed.as_ref()).decode_utf8_lossy();
    Ok(quick_xml::escape::unescape(&xml).map_err(io::Error::other)?.into_owned())
}
