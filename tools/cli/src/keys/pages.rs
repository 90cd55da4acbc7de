//! Reads a range page by page, at one revision and in bounded memory.

use prost::Message;
use rpc_wire::pb::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::status;

use super::range::successor;
use crate::client::Client;
use crate::error::CommandError;

const FIRST_PAGE_KEYS: i64 = 64;
/// The server counts the rest of the range for each page, so small keys need long pages.
const PAGE_KEYS_MAX: i64 = 10_000;
/// The next page is sized for this many bytes, by the keys of the last one.
const PAGE_BYTES: usize = 4 << 20;
/// A longer page is not received, but asked for again with fewer keys. One key may have any size.
pub(super) const PAGE_BYTES_MAX: usize = 16 << 20;
/// The factor by which a page grows at most, and by which it shrinks after a refusal.
const PAGE_FACTOR: i64 = 8;

pub(super) struct RangePages {
    /// The rest of the range. After the first page it has a revision.
    rest: RangeRequest,
    keys_left: i64,
    page_keys: i64,
    has_begun: bool,
    /// The header of the first page.
    pub(super) header: Option<ResponseHeader>,
    /// The keys of the whole range, whatever the limit.
    pub(super) count: i64,
}

impl RangePages {
    /// The limit of the request counts for all pages together.
    pub(super) fn new(request: RangeRequest) -> RangePages {
        let keys_left = if request.limit > 0 { request.limit } else { i64::MAX };
        RangePages { rest: request, keys_left, page_keys: FIRST_PAGE_KEYS, has_begun: false, header: None, count: 0 }
    }

    /// The revision of all pages, once the first is read.
    pub(super) fn revision(&self) -> i64 {
        self.rest.revision
    }

    /// The same, and the next page is read at the newest revision.
    pub(super) fn release_revision(&mut self) -> i64 {
        std::mem::take(&mut self.rest.revision)
    }

    pub(super) async fn next(&mut self, client: &mut Client) -> Result<Option<Vec<KeyValue>>, CommandError> {
        if self.keys_left <= 0 {
            return Ok(None);
        }
        let page = self.fetch(client).await?;
        client.record_answer(page.header.as_ref())?;

        if !self.has_begun {
            self.header = page.header;
            self.count = page.count;
        }
        self.has_begun = true;
        if self.rest.revision == 0 {
            self.rest.revision = page.header.as_ref().map_or(0, |header| header.revision);
        }

        if page.more
            && let Some(last) = page.kvs.last()
        {
            self.rest.key = successor(&last.key);
            self.keys_left -= i64::try_from(page.kvs.len()).unwrap_or(i64::MAX);
            self.page_keys = keys_that_fit(&page).clamp(1, PAGE_KEYS_MAX.min(self.page_keys * PAGE_FACTOR));
        } else {
            self.keys_left = 0;
        }
        Ok(Some(page.kvs))
    }

    async fn fetch(&mut self, client: &mut Client) -> Result<RangeResponse, CommandError> {
        loop {
            let limit = self.page_keys.min(self.keys_left);
            client.calls.limit_replies(if limit > 1 { PAGE_BYTES_MAX } else { usize::MAX });
            let refusal = match client.read(RangeRequest { limit, ..self.rest.clone() }).await {
                Ok(page) => return Ok(page),
                Err(refusal) => refusal,
            };

            if status::is_reply_too_large(&refusal) && limit > 1 {
                self.page_keys = (limit / PAGE_FACTOR).max(1);
            } else if status::is_passing(&refusal) && self.has_begun {
                client.recover(refusal).await?;
            } else if !status::is_compacted(&refusal) {
                return Err(client.explain(refusal));
            } else if self.has_begun {
                return Err(CommandError::ListCompacted(self.rest.revision));
            } else {
                return Err(CommandError::Compacted(self.rest.revision));
            }
        }
    }
}

/// How many keys like those of this page make `PAGE_BYTES`.
fn keys_that_fit(page: &RangeResponse) -> i64 {
    let key_bytes = page.encoded_len() / page.kvs.len().max(1);
    i64::try_from(PAGE_BYTES / key_bytes.max(1)).unwrap_or(i64::MAX)
}
