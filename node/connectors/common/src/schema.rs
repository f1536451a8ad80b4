//! Schemas that several sources give to their records.

use std::sync::{Arc, LazyLock};

use tidelog_sdk::{Json, json};

/// Returns the schema of a byte array. Without it, `JsonConverter` writes base64 that its readers take for text.
pub fn bytes() -> &'static Arc<Json> {
    static SCHEMA: LazyLock<Arc<Json>> = LazyLock::new(|| json!({"type": "bytes", "optional": false}).into());
    &SCHEMA
}
