//! Keys and moments as the calls of the web UI spell them.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use tools_undo::pb;

#[derive(Clone, Default, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct KeyId(pub(super) Bytes);

impl TryFrom<String> for KeyId {
    type Error = base64::DecodeError;

    fn try_from(text: String) -> Result<KeyId, Self::Error> {
        BASE64_STANDARD.decode(text).map(|bytes| KeyId(bytes.into()))
    }
}

pub(super) fn moment(moment: Option<pb::Moment>) -> Value {
    moment.map(|moment| json!({"revision": moment.revision, "time": moment.time_ms})).into()
}
