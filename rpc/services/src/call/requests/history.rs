//! The duties of the requests of the service `History`. All are linearizable, and `top` counts none of them.

use bytes::Bytes;
use rpc_net::audit::CallFacts;
use rpc_wire::pb::sternpost::v1 as pb;
use rpc_wire::status;
use storage::{Key, KeyRange, Revision};
use tonic::{Request, Status};

use crate::call::counting::CallCounter;
use crate::call::{ApiRequest, Duties};
use crate::config::ServiceConfig;
use crate::history::KeyFilter;

/// Implements `ApiRequest` for a message. Its handler gets the keys that `$keys` converts, and the message.
macro_rules! history_request {
    ($message:ty, $converted:ty, |$request:ident| $keys:expr) => {
        impl ApiRequest for $message {
            type Converted = ($converted, Self);

            fn count(&self, _: &CallCounter<'_, Self>) {}

            fn convert(request: Request<Self>, _: &ServiceConfig) -> Result<(Self::Converted, Duties), Status> {
                let $request = request.into_inner();
                Ok((($keys?, $request), Duties::read_for_recovery()))
            }

            fn audit(_: &Self::Converted, _: &mut CallFacts) {}
        }
    };
}

history_request!(pb::ResolveRequest, Option<KeyFilter>, |request| request
    .keys
    .as_ref()
    .map(Some)
    .map(filter)
    .transpose());
history_request!(pb::VersionsRequest, KeyFilter, |request| filter(request.keys.as_ref()));
history_request!(pb::RangeRequest, KeyFilter, |request| filter(request.keys.as_ref()));
history_request!(pb::DifferencesRequest, KeyFilter, |request| filter(request.keys.as_ref()));
// `Forget` reads before it writes. Its handler describes it to the audit log.
history_request!(pb::ForgetRequest, KeyRange, |request| range(request.key.clone(), request.range_end.clone()));
history_request!(pb::BumpRequest, Revision, |request| Ok::<_, Status>(Revision(request.seen)));

fn filter(keys: Option<&pb::Keys>) -> Result<KeyFilter, Status> {
    let pb::Keys { key, range_end, contains, namespace } = keys.cloned().unwrap_or_default();
    Ok(KeyFilter::new(range(key, range_end)?, contains, &namespace))
}

fn range(key: Bytes, range_end: Bytes) -> Result<KeyRange, Status> {
    Ok(KeyRange::from_wire(Key::new(key).map_err(|error| status::of(&error))?, range_end))
}
