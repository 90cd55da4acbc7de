//! The expiry of each loaded certificate.

use std::collections::BTreeMap;

use prometheus::proto::MetricFamily;
use rpc_net::edge::LoadedCertificates;

use super::family::{Labels, gauges};

pub(super) fn family(certificates: &LoadedCertificates) -> MetricFamily {
    let all = certificates.all();
    let files: Vec<_> = all.iter().map(|one| one.file.to_string_lossy()).collect();

    // A renewed CA may keep its subject and serial number. One set of labels has one sample: the earliest, which sorts first.
    let mut samples = BTreeMap::new();
    for (one, file) in all.iter().zip(&files) {
        let labels = [
            ("file", file.as_ref()),
            ("role", one.role.label()),
            ("serial", one.certificate.serial.as_str()),
            ("subject", one.certificate.subject.as_str()),
        ];
        samples.entry(labels).or_insert(one.not_after_seconds());
    }

    gauges(
        "sternpost_certificate_expiry_timestamp_seconds",
        "When a loaded certificate or CA expires, in seconds since 1970.",
        samples.iter().map(|(labels, seconds)| (labels as Labels<'_>, *seconds)),
    )
}
