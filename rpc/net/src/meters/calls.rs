//! Calls of gRPC methods, counted: begun, ended by code, messages and bytes both ways.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Opts, Registry};
use rpc_wire::status::CODE_NAMES;
use rpc_wire::{CALLS, CallName};
use tracing::warn;

use super::RareLine;
use super::versions::ClientVersions;
use crate::audit::Audit;
use crate::registration::register;

/// Unary methods that take long on purpose, and are never logged as slow.
const LONG_METHODS: [&str; 9] = [
    "Defragment",
    "Forget",
    "UploadNow",
    "Overview",
    "Lock",
    "Campaign",
    "Authenticate",
    "UserAdd",
    "UserChangePassword",
];

/// How the durations of calls are reported.
#[derive(Clone, Copy, Debug)]
pub struct CallTiming {
    /// A unary call that takes longer is logged.
    pub slow_after: Duration,
    /// True for a histogram per method.
    pub histograms: bool,
}

impl CallTiming {
    /// etcd's defaults.
    pub const STANDARD: CallTiming = CallTiming { slow_after: Duration::from_millis(100), histograms: false };
}

/// The counters of every method, found by its path.
#[derive(Debug)]
pub struct Calls {
    methods: HashMap<&'static str, Arc<Method>>,
    versions: ClientVersions,
    pub audit: Arc<Audit>,
}

/// The counters of a method.
#[derive(Debug)]
pub struct Method {
    pub(crate) path: &'static str,
    slow_after: Option<Duration>,
    slow_line: RareLine,
    seconds: Option<Histogram>,
    unary: bool,
    started: IntCounter,
    received: IntCounter,
    sent: IntCounter,
    /// By code.
    handled: Vec<IntCounter>,
    bytes_received: IntCounter,
    bytes_sent: IntCounter,
}

/// The code counted for an abandoned call.
const CANCELLED: usize = 1;
/// The code counted in place of an unknown one.
const UNKNOWN: usize = 2;

impl Calls {
    /// Registers the counters, each at 0.
    pub fn new(registry: &Registry, timing: CallTiming) -> Calls {
        let labels = &["grpc_method", "grpc_service", "grpc_type"];
        let vec = |name: &str, help: &str, labels: &[&str]| {
            register(registry, IntCounterVec::new(Opts::new(name, help), labels))
        };
        let single = |name: &str, help: &str| register(registry, IntCounter::new(name, help));
        let started = vec("grpc_server_started_total", "Calls begun.", labels);
        let received = vec("grpc_server_msg_received_total", "Messages received from clients.", labels);
        let sent = vec("grpc_server_msg_sent_total", "Messages sent to clients.", labels);
        let handled = vec(
            "grpc_server_handled_total",
            "Calls ended, by code.",
            &["grpc_code", "grpc_method", "grpc_service", "grpc_type"],
        );
        let bytes_received =
            single("etcd_network_client_grpc_received_bytes_total", "Bytes of messages received from clients.");
        let bytes_sent = single("etcd_network_client_grpc_sent_bytes_total", "Bytes of messages sent to clients.");
        let seconds = HistogramOpts::new("grpc_server_handling_seconds", "From the start of a call to its end.");
        let seconds = register(registry, HistogramVec::new(seconds, labels));
        let method = |name: &CallName| {
            let labels = [name.method, name.service, name.kind];
            let with_code = |code: &&str| handled.with_label_values(&[*code, name.method, name.service, name.kind]);
            Arc::new(Method {
                path: name.path,
                slow_after: (name.kind == "unary" && !LONG_METHODS.contains(&name.method)).then_some(timing.slow_after),
                slow_line: RareLine::new(),
                seconds: timing.histograms.then(|| seconds.with_label_values(&labels)),
                unary: name.kind == "unary",
                started: started.with_label_values(&labels),
                received: received.with_label_values(&labels),
                sent: sent.with_label_values(&labels),
                handled: CODE_NAMES.iter().map(with_code).collect(),
                bytes_received: bytes_received.clone(),
                bytes_sent: bytes_sent.clone(),
            })
        };
        let methods = CALLS.iter().map(|name| (name.path, method(name))).collect();
        Calls { methods, versions: ClientVersions::new(registry), audit: Arc::new(Audit::new(registry)) }
    }

    /// Counts the start of a call; `None` for an unknown method. `version` is the client's declared API version.
    pub fn begin(&self, path: &str, version: Option<&str>) -> Option<MeteredCall> {
        let method = self.methods.get(path)?;
        method.started.inc();
        self.versions.count(version, method.unary);
        Some(MeteredCall {
            method: Arc::clone(method),
            ended: false,
            begun: Instant::now(),
            client: None,
            prefix: None,
            reply_bytes: 0,
        })
    }
}

impl Method {
    /// Counts messages received from the client.
    pub fn received(&self, messages: u64, bytes: u64) {
        self.received.inc_by(messages);
        self.bytes_received.inc_by(bytes);
    }
}

/// The prefix of a request's first key, for the line of a slow call. The service finds it in the request's extensions.
#[derive(Clone, Debug, Default)]
pub struct KeyPrefix(pub Arc<OnceLock<Bytes>>);

/// Logs that a request is refused for its size, which the client's error does not tell its operator.
pub fn log_too_large(bytes: usize) {
    static LINE: RareLine = RareLine::new();
    if let Some(unsaid) = LINE.is_due() {
        warn!(bytes, unsaid, "refused a request that is larger than --max-request-bytes");
    }
}

/// A call under way; if it is dropped before it has ended, the client has cancelled it.
#[derive(Debug)]
pub struct MeteredCall {
    method: Arc<Method>,
    ended: bool,
    begun: Instant,
    client: Option<SocketAddr>,
    prefix: Option<KeyPrefix>,
    reply_bytes: u64,
}

impl MeteredCall {
    /// The counters of its method.
    pub fn method(&self) -> &Arc<Method> {
        &self.method
    }

    /// Lets the service name the keys of a call that can count as slow.
    pub(crate) fn ask_for_prefix(&mut self, extensions: &mut http::Extensions) {
        if self.method.slow_after.is_some() {
            extensions.insert(self.prefix.insert(KeyPrefix::default()).clone());
        }
    }

    /// Names the client for the log.
    pub(crate) fn of_client(mut self, client: Option<SocketAddr>) -> MeteredCall {
        self.client = client;
        self
    }

    /// Counts messages sent to the client.
    pub fn sent(&mut self, messages: u64, bytes: u64) {
        self.method.sent.inc_by(messages);
        self.method.bytes_sent.inc_by(bytes);
        self.reply_bytes += bytes;
    }

    /// The call ended with this code; the first one counts.
    pub fn end(&mut self, code: Option<usize>) {
        if std::mem::replace(&mut self.ended, true) {
            return;
        }
        let method = &self.method;
        let took = self.begun.elapsed();
        let code = code.filter(|code| *code < CODE_NAMES.len()).unwrap_or(UNKNOWN);
        if let Some(handled) = method.handled.get(code) {
            handled.inc();
        }
        if let Some(seconds) = &method.seconds {
            seconds.observe(took.as_secs_f64());
        }
        // The line has no name of a key, and nothing else from messages or headers, which may hold secrets.
        if let Some(expected) = method.slow_after.filter(|expected| took > *expected)
            && let Some(unsaid) = method.slow_line.is_due()
        {
            let code = CODE_NAMES.get(code);
            let from = self.client.map(tracing::field::display);
            let reply_bytes = self.reply_bytes;
            let prefix = self.prefix.as_ref().and_then(|prefix| prefix.0.get()).filter(|prefix| !prefix.is_empty());
            let prefix = prefix.map(|prefix| tracing::field::display(prefix.escape_ascii()));
            warn!(
                method = method.path,
                prefix,
                ?took,
                ?expected,
                code,
                from,
                reply_bytes,
                unsaid,
                "request took too long"
            );
        }
    }
}

impl Drop for MeteredCall {
    fn drop(&mut self) {
        self.end(Some(CANCELLED));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus::{Encoder, TextEncoder};

    fn page(registry: &Registry) -> String {
        let mut page = Vec::new();
        TextEncoder::new().encode(&registry.gather(), &mut page).expect("an encoding");
        String::from_utf8(page).expect("text")
    }

    #[track_caller]
    fn check(page: &str, sample: &str) {
        assert!(page.lines().any(|line| line == sample), "{sample} is not in {page}");
    }

    #[test]
    fn a_call_is_counted_when_it_begins_and_when_it_ends() {
        let registry = Registry::new();
        let calls = Calls::new(&registry, CallTiming::STANDARD);
        let put = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
        check(&page(&registry), &format!("grpc_server_started_total{{{put}}} 0"));
        let mut call = calls.begin("/etcdserverpb.KV/Put", Some("3.7")).expect("a known method");
        call.method().received(1, 12);
        call.sent(1, 30);
        call.end(Some(0));
        call.end(Some(14));
        drop(call);
        drop(calls.begin("/etcdserverpb.KV/Put", None));
        calls.begin("/etcdserverpb.KV/Put", None).expect("a known method").end(Some(99));
        let page = page(&registry);
        check(&page, &format!("grpc_server_started_total{{{put}}} 3"));
        check(&page, &format!("grpc_server_msg_received_total{{{put}}} 1"));
        check(&page, &format!("grpc_server_msg_sent_total{{{put}}} 1"));
        for (code, count) in [("OK", 1), ("Canceled", 1), ("Unknown", 1), ("Unavailable", 0)] {
            check(&page, &format!("grpc_server_handled_total{{grpc_code=\"{code}\",{put}}} {count}"));
        }
        check(&page, "etcd_network_client_grpc_received_bytes_total 12");
        check(&page, "etcd_network_client_grpc_sent_bytes_total 30");
        check(&page, "etcd_server_client_requests_total{client_api_version=\"3.7\",type=\"unary\"} 1");
        check(&page, "etcd_server_client_requests_total{client_api_version=\"unknown\",type=\"unary\"} 2");
    }

    #[test]
    fn every_method_that_is_answered_is_counted() {
        let calls = Calls::new(&Registry::new(), CallTiming::STANDARD);
        for (service, methods) in rpc_wire::METHODS {
            for method in *methods {
                assert!(calls.methods.contains_key(format!("/{service}/{method}").as_str()), "{service}/{method}");
            }
        }
        assert!(calls.begin("/etcdserverpb.KV/Nothing", None).is_none());
        let kinds: std::collections::BTreeSet<_> = CALLS.iter().map(|call| call.kind).collect();
        assert_eq!(kinds.into_iter().collect::<Vec<_>>(), ["bidi_stream", "server_stream", "unary"]);
    }
}
