//! The fields of `PeerGreeting` that travel in HTTP headers, because its encoding in the request body cannot change.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cluster::{PacketReader, packet};
use http::HeaderMap;
use http::request::Builder;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{PeerGreeting, SMALL_BYTES};

/// Each of these four headers has one value, serialized by `cluster::packet` and then encoded in base64.
const INCARNATION: &str = "sternpost-incarnation";
const CLAIM: &str = "sternpost-claim";
const LEASE_GRACE: &str = "sternpost-lease-grace";
const LOGIN: &str = "sternpost-login";

/// A user and its password, with which `resize` proves its right to change the members.
#[derive(Clone, Serialize, Deserialize)]
pub struct Login {
    pub user: String,
    pub password: String,
}

pub(crate) fn write(mut request: Builder, greeting: &PeerGreeting, login: Option<&Login>) -> Builder {
    if let Some(claim) = &greeting.claim {
        request = request.header(CLAIM, STANDARD.encode(packet(claim)));
    }
    if let Some(incarnation) = &greeting.incarnation {
        request = request.header(INCARNATION, STANDARD.encode(packet(incarnation)));
    }
    if let Some(grace) = &greeting.lease_grace {
        request = request.header(LEASE_GRACE, STANDARD.encode(packet(grace)));
    }
    if let Some(login) = login {
        request = request.header(LOGIN, STANDARD.encode(packet(login)));
    }
    request
}

/// Completes `greeting` with the fields from `headers`, and returns it with the login, if there is one. Returns `None`
/// if a header is malformed.
pub(super) fn read(headers: &HeaderMap, greeting: PeerGreeting) -> Option<(PeerGreeting, Option<Login>)> {
    let greeting = PeerGreeting {
        claim: optional_packet(headers, CLAIM)?,
        incarnation: optional_packet(headers, INCARNATION)?,
        lease_grace: optional_packet(headers, LEASE_GRACE)?,
        ..greeting
    };
    Some((greeting, optional_packet(headers, LOGIN)?))
}

fn optional_packet<T: DeserializeOwned>(headers: &HeaderMap, name: &str) -> Option<Option<T>> {
    let Some(value) = headers.get(name) else { return Some(None) };

    let mut reader = PacketReader::default();
    reader.push(&STANDARD.decode(value).ok()?);
    reader.take(SMALL_BYTES).ok()?.map(Some)
}
