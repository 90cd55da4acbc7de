//! JSON merge patch (RFC 7386), as `kubectl patch --type merge` sends it.

use serde_json::{Map, Value};

/// Objects are merged field by field, `null` removes a field, and anything else replaces the old value.
pub fn merged(old: Value, patch: &Value) -> Value {
    let Value::Object(changes) = patch else { return patch.clone() };
    let mut fields = if let Value::Object(fields) = old { fields } else { Map::new() };

    for (name, change) in changes {
        let old = fields.remove(name).unwrap_or_default();
        if !change.is_null() {
            fields.insert(name.clone(), merged(old, change));
        }
    }
    Value::Object(fields)
}
