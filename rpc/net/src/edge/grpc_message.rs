//! Spells the text of an error as etcd does.
//!
//! tonic also escapes spaces and some punctuation in `grpc-message`. That is legal, but some clients, such as eetcd,
//! compare the header with etcd's texts without decoding it.

use axum::response::Response;
use http::{HeaderMap, HeaderValue};
use tonic::Status;

/// The reply of a call that has failed at once.
pub(super) fn refusal(status: Status) -> Response {
    let mut response = status.into_http();
    respell(response.headers_mut());
    response
}

/// Leaves only `%` and the bytes outside of printable ASCII escaped.
pub(super) fn respell(headers: &mut HeaderMap) {
    let Some(message) = headers.get_mut("grpc-message") else { return };

    let mut plain = Vec::with_capacity(message.len());
    let mut rest = message.as_bytes();
    while let Some((first, others)) = rest.split_first() {
        let (byte, after) = match needless_escape(rest) {
            // HTTP/2 forbids a space at either end of a value.
            Some((b' ', after)) if plain.is_empty() || after.is_empty() => (*first, others),
            Some(unescaped) => unescaped,
            None => (*first, others),
        };
        plain.push(byte);
        rest = after;
    }
    *message = HeaderValue::from_bytes(&plain).expect("a value stays valid with more printable ASCII");
}

/// The printable byte whose escape begins `text`, and the text after that escape.
fn needless_escape(text: &[u8]) -> Option<(u8, &[u8])> {
    let (digits, after) = text.strip_prefix(b"%")?.split_at_checked(2)?;
    let byte = u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()?;
    (matches!(byte, b' '..=b'~') && byte != b'%').then_some((byte, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_etcd_escapes_is_escaped() {
        for (text, spelt) in [
            ("etcdserver: user name is empty", "etcdserver: user name is empty"),
            ("key \"a?\" <#{}>", "key \"a?\" <#{}>"),
            ("é\n", "%C3%A9%0A"),
            ("9 % of %20", "9 %25 of %2520"),
            (" a ", "%20a%20"),
        ] {
            let response = refusal(Status::internal(text));
            assert_eq!(response.headers().get("grpc-message").expect("a message"), spelt);
            assert_eq!(Status::from_header_map(response.headers()).expect("a status").message(), text);
        }
    }
}
