//! The limits on schemas and values.

/// The size of a schema's text.
pub const SCHEMA_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How deeply the types of a schema may be nested in its text. Like `protoc`, the Protobuf parser stops at 32 messages.
pub const SCHEMA_DEPTH_MAX: usize = 64;
/// The length of a full name, a symbol or a URI in a schema.
pub const NAME_BYTES_MAX: usize = 1_024;
/// The number of schemas that one schema refers to, directly or not.
pub const REFERENCES_MAX: usize = 1_000;
/// The total size of those schemas.
pub const REFERENCES_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How deeply a value or a JSON text may be nested. Each level of an Avro schema takes up to four levels of JSON.
pub const VALUE_DEPTH_MAX: usize = 4 * SCHEMA_DEPTH_MAX + 8;
/// The size of an encoded value.
pub const VALUE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The work of one compatibility check, in comparisons. The validation of a JSON value gets this many steps too, and
/// more for a large value.
pub const CHECK_STEPS_MAX: usize = 2_000_000;
/// The length of a chain of named types or `$ref`s that a compatibility check follows.
pub const CHECK_DEPTH_MAX: usize = 400;
/// The depth of a JSON value, times the longest chain of `$ref`, `allOf` and the like that can apply to one part of it.
pub const VALIDATION_DEPTH_MAX: usize = 1_000;

/// Counts down the work that an operation may still do.
#[derive(Debug)]
pub(crate) struct Budget(Option<usize>);

impl Budget {
    pub(crate) fn new(steps: usize) -> Self {
        Self(Some(steps))
    }

    /// Returns the budget for decoding a payload, in values. Some values take no bytes, so the payload's size alone
    /// would not bound the memory.
    pub(crate) fn for_payload(payload: &[u8]) -> Self {
        Self::new(256 * 1024 + 4 * payload.len())
    }

    /// Returns false if the budget does not cover the steps, and from then on.
    pub(crate) fn spend(&mut self, steps: usize) -> bool {
        self.0 = self.0.and_then(|left| left.checked_sub(steps));
        self.0.is_some()
    }

    pub(crate) fn left(&self) -> usize {
        self.0.unwrap_or(0)
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.0.is_none()
    }
}

/// Returns the steps that a name costs, because it is compared or printed with each value.
pub(crate) fn name_steps(name: &str) -> usize {
    name.len() / 32
}
