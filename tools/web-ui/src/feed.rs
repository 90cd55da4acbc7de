//! What goes on in the store: the table of `top`.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;
use tools_undo::{ApiClient, ClientError, KubeRegistry, pb, top_json};

use super::json_forms::KeyId;

/// `by` and `order` are named as in `activity.proto`, in any case.
#[derive(Deserialize)]
pub(super) struct TopQuery {
    by: String,
    order: String,
    prefix: KeyId,
    limit: u32,
    sizes: bool,
}

pub(super) async fn top(client: &ApiClient, registry: &KubeRegistry, query: TopQuery) -> Result<Value, ClientError> {
    let by = pb::TopGrouping::from_str_name(&query.by.to_uppercase());
    let order = pb::TopOrder::from_str_name(&query.order.to_uppercase());
    let request = pb::TopRequest {
        by: by.ok_or_else(|| format!("top cannot group by {}", query.by))?.into(),
        order: order.ok_or_else(|| format!("top cannot order by {}", query.order))?.into(),
        prefix: query.prefix.0,
        limit: query.limit,
        etcd_prefix: registry.prefix().to_owned(),
        without_sizes: !query.sizes,
        ..pb::TopRequest::default()
    };
    let table = client.top(request).await?;
    let mut answer = top_json(&table);
    add_ids(answer.get_mut("hottest"), table.hottest.iter().map(|hot| &hot.key));
    add_ids(answer.get_mut("contended"), table.contended.iter().map(|hot| &hot.key));
    add_ids(answer.get_mut("largest"), table.largest.iter().map(|large| &large.key));
    Ok(answer)
}

/// An escaped key cannot be turned back into its bytes, so a link needs the id.
fn add_ids<'a>(rows: Option<&mut Value>, keys: impl Iterator<Item = &'a Bytes>) {
    let rows = rows.and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut);
    for (row, key) in rows.zip(keys) {
        row.insert("id".to_owned(), BASE64_STANDARD.encode(key).into());
    }
}
