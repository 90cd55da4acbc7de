//! Keeps answers from the library that would exhaust the memory, make it panic, or pass for a whole listing.

use std::error::Error;
use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures_util::StreamExt;
use jiff::SignedDuration;
use object_store::aws::AwsCredential;
use object_store::azure::AzureCredential;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::gcp::GcpCredential;
use object_store::{ClientConfigKey, ClientOptions, CredentialProvider};

use super::ca_file::CaFile;
use super::client::as_metadata;

/// The largest answer other than an object. A page of a listing has less than 5 MiB.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// The longest text in such an answer. The id of an upload or of a page is sent back within a URL, three times as long
/// at worst, and the library panics at a URL of 64 KiB.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// The form that `async_trait` gives to a method.
type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Counts the transient failures. The library's errors do not distinguish them from refusals.
#[derive(Clone, Debug, Default)]
pub(super) struct Outages {
    count: Arc<AtomicU64>,
    has_answered: Arc<AtomicBool>,
}

impl Outages {
    pub(super) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// An address that has never answered is more likely wrong than unavailable.
    pub(super) fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    fn record_status(&self, status: http::StatusCode) {
        self.has_answered.store(true, Ordering::Relaxed);
        let is_transient = matches!(status.as_u16(), 408 | 429 | 500 | 502..=504);
        self.count.fetch_add(is_transient.into(), Ordering::Relaxed);
    }

    fn record_broken_connection(&self) {
        self.count.fetch_add(self.has_answered().into(), Ordering::Relaxed);
    }
}

/// Makes HTTP clients that check each answer.
#[derive(Clone, Debug, Default)]
pub(super) struct GuardedConnector {
    pub(super) ca_file: Option<CaFile>,
    pub(super) outages: Outages,
}

#[derive(Debug)]
struct GuardedClient {
    client: HttpClient,
    outages: Outages,
}

impl HttpConnector for GuardedConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = match &self.ca_file {
            Some(ca_file) if !is_set(options, ClientConfigKey::AllowInvalidCertificates) => {
                client_for(ca_file, options)
                    .map_err(|source| object_store::Error::Generic { store: "HTTP client", source })?
            }
            _ => ReqwestConnector::default().connect(options)?,
        };
        Ok(HttpClient::new(GuardedClient { client, outages: self.outages.clone() }))
    }
}

fn is_set(options: &ClientOptions, key: ClientConfigKey) -> bool {
    let value = options.get_config_value(&key).unwrap_or_default();
    ["1", "true", "on", "yes", "y"].iter().any(|spelling| value.eq_ignore_ascii_case(spelling))
}

/// The library's client takes no verifier, so this one repeats its options for TLS, proxy and time limits.
fn client_for(ca_file: &CaFile, options: &ClientOptions) -> Result<HttpClient, Box<dyn Error + Send + Sync>> {
    use ClientConfigKey as Key;
    let text = |key| options.get_config_value(&key);
    let tls =
        ca_file.tls(&text(Key::ProxyCaCertificate).unwrap_or_default(), !is_set(options, Key::NoSystemCertificates))?;
    let mut builder = reqwest::Client::builder().tls_backend_preconfigured(tls).http1_only();
    builder = builder.https_only(!is_set(options, Key::AllowHttp));
    builder = builder.user_agent(text(Key::UserAgent).unwrap_or_else(|| "sternpost".to_owned()));

    if let Some(url) = text(Key::ProxyUrl) {
        let excluded = text(Key::ProxyExcludes).and_then(|hosts| reqwest::NoProxy::from_string(&hosts));
        builder = builder.proxy(reqwest::Proxy::all(url)?.no_proxy(excluded));
    }

    let limit = |key| text(key).map(|limit| limit.parse().map(SignedDuration::unsigned_abs)).transpose();
    if let Some(limit) = limit(Key::ConnectTimeout)? {
        builder = builder.connect_timeout(limit);
    }
    if let Some(limit) = limit(Key::ReadTimeout)? {
        builder = builder.read_timeout(limit);
    }
    if let Some(limit) = limit(Key::Timeout)? {
        builder = builder.timeout(limit);
    }
    Ok(HttpClient::new(builder.build()?))
}

impl HttpService for GuardedClient {
    fn call<'own, 'call>(&'own self, request: HttpRequest) -> Boxed<'call, Result<HttpResponse, HttpError>>
    where
        'own: 'call,
        Self: 'call,
    {
        Box::pin(self.checked(request))
    }
}

impl GuardedClient {
    async fn checked(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // The client for Google encodes dots too.
        let path = request.uri().path().replace("%2E", ".");
        let asks_for_object =
            request.method() == http::Method::GET && (path.ends_with(".gz") || path.ends_with(".age"));
        let mut parameters = request.uri().query().unwrap_or_default().split('&');
        let asks_for_listing = parameters.any(|parameter| matches!(parameter, "list-type=2" | "comp=list"));

        let response = self.client.execute(request).await.inspect_err(|_| self.outages.record_broken_connection())?;
        self.outages.record_status(response.status());
        if asks_for_object && response.status().is_success() {
            return Ok(response);
        }
        let malformed = |why: &str| HttpError::new(HttpErrorKind::Decode, io::Error::other(why));
        let (mut head, body) = response.into_parts();
        as_metadata::add(&mut head.headers);
        let mut chunks = body.bytes_stream();
        let mut answer = Vec::new();
        while let Some(chunk) = chunks.next().await {
            answer.extend_from_slice(&chunk.inspect_err(|_| self.outages.record_broken_connection())?);
            if answer.len() > ANSWER_BYTES_MAX {
                return Err(malformed("the answer is too long"));
            }
        }
        if head.status.is_success() && longest_text(&answer) > TEXT_BYTES_MAX {
            return Err(malformed("the answer has a field that is too long"));
        }
        if head.status.is_success() && asks_for_listing {
            check_listing(&String::from_utf8_lossy(&answer)).map_err(malformed)?;
        }
        Ok(HttpResponse::from_parts(head, answer.into()))
    }
}

/// The library takes any XML for a listing, and any page without a token for the last one.
fn check_listing(xml: &str) -> Result<(), &'static str> {
    // Each tag, with the text that follows it. Names of objects have `<` escaped.
    let tags = || xml.split('<').skip(1).filter_map(|part| part.split_once('>'));
    let is_named = |tag: &str, name: &str| tag.split_whitespace().next() == Some(name);
    let text_of = |name: &str| tags().find(|(tag, _)| is_named(tag, name)).map(|(_, text)| text.trim());

    let root = tags().map(|(tag, _)| tag).find(|tag| !tag.starts_with(['?', '!'])).unwrap_or_default();
    let name = ["ListBucketResult", "ListObjectsV2Result", "ListBucketV2Result", "EnumerationResults"]
        .into_iter()
        .find(|name| is_named(root.trim_end_matches('/'), name))
        .ok_or("the answer is no listing of a bucket; check the endpoint and the proxy")?;
    if !root.ends_with('/') && !xml.trim_end().ends_with(&format!("</{name}>")) {
        return Err("the listing is cut short");
    }
    if text_of("IsTruncated") == Some("true") && text_of("NextContinuationToken").is_none_or(str::is_empty) {
        return Err(
            "the listing is cut short, and has no token for its next page; the server must support ListObjectsV2",
        );
    }
    Ok(())
}

/// An upper bound for the length of a text in XML: the longest stretch without a closing tag.
fn longest_text(xml: &[u8]) -> usize {
    let xml = String::from_utf8_lossy(xml);
    // A comment or CDATA may have anything in it.
    if xml.contains("<!") { xml.len() } else { xml.split("</").map(str::len).max().unwrap_or(0) }
}

/// Credentials with parts that are sent in headers.
pub(super) trait HeaderParts {
    fn header_parts(&self) -> Vec<&str>;
}

impl HeaderParts for AwsCredential {
    fn header_parts(&self) -> Vec<&str> {
        [self.key_id.as_str()].into_iter().chain(self.token.as_deref()).collect()
    }
}

impl HeaderParts for GcpCredential {
    fn header_parts(&self) -> Vec<&str> {
        vec![&self.bearer]
    }
}

impl HeaderParts for AzureCredential {
    fn header_parts(&self) -> Vec<&str> {
        if let AzureCredential::BearerToken(token) = self { vec![token] } else { Vec::new() }
    }
}

/// Refuses credentials that fit no header. They may come from a file or a server long after the start.
#[derive(Debug)]
pub(super) struct CheckedCredentials<T>(pub(super) Arc<dyn CredentialProvider<Credential = T>>);

impl<T: HeaderParts + Debug + Send + Sync> CredentialProvider for CheckedCredentials<T> {
    type Credential = T;

    fn get_credential<'own, 'call>(&'own self) -> Boxed<'call, object_store::Result<Arc<T>>>
    where
        'own: 'call,
        Self: 'call,
    {
        Box::pin(async {
            let credential = self.0.get_credential().await?;
            if credential.header_parts().iter().all(|part| part.bytes().all(|byte| byte.is_ascii_graphic())) {
                return Ok(credential);
            }
            Err(object_store::Error::Generic { store: "credentials", source: "they are not printable ASCII".into() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::check_listing;

    #[test]
    fn only_a_whole_listing_passes() {
        let page = |inner: &str| {
            format!("<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"x\">{inner}</ListBucketResult>\n")
        };
        let cut = "<IsTruncated>true</IsTruncated>";
        let valid = page(&format!("{cut}<NextContinuationToken>a</NextContinuationToken>"));
        for xml in
            [&valid, &page(""), "<ListBucketResult/>", "\u{feff}<EnumerationResults a=\"b\"></EnumerationResults>"]
        {
            assert_eq!(check_listing(xml), Ok(()), "{xml}");
        }

        let empty_token = page(&format!("{cut}<NextContinuationToken/>"));
        for xml in [&page(cut), &empty_token, "<!DOCTYPE html><html></html>", "<ListAllMyBucketsResult/>", "{}"] {
            assert!(check_listing(xml).is_err(), "{xml}");
        }
        assert!((0..valid.trim_end().len()).all(|len| check_listing(valid.split_at(len).0).is_err()));
    }
}
