//! Knows the clusters of a file, and tells their events and master leases from other keys with a lease.
//!
//! A cluster loses nothing without those.

use std::collections::BTreeSet;

use rpc_wire::pb::mvccpb::KeyValue;

use super::bump::SYSTEM_NAMESPACE;

/// The folders in which an apiserver writes keys with a lease, each with the number of segments below it.
const LEASED_FOLDERS: [(&[u8], usize); 3] = [(b"events", 2), (b"masterleases", 1), (b"peerserverleases", 1)];
const STANDARD_PREFIX: &[u8] = b"/registry";
/// An apiserver's values begin with one of these, unless it is told to store JSON.
const APISERVER_VALUES: [&[u8]; 2] = [b"k8s\0", b"k8s:enc:"];

/// The prefixes of the clusters in a file, without their last slash.
#[derive(Default)]
pub(super) struct ClusterPrefixes(BTreeSet<Vec<u8>>);

impl ClusterPrefixes {
    pub(super) fn learn(&mut self, key: &[u8]) {
        self.0.extend(key.strip_suffix(SYSTEM_NAMESPACE).map(<[u8]>::to_vec));
    }

    /// True for a key below one of the prefixes, or below the standard one.
    pub(super) fn contain(&self, key: &[u8]) -> bool {
        let mut prefixes = self.0.iter().map(Vec::as_slice).chain([STANDARD_PREFIX]);
        prefixes.any(|prefix| key.strip_prefix(prefix).is_some_and(|rest| rest.starts_with(b"/")))
    }

    /// The name of the folder is not enough: `/app/events/2027/1` may be another program's.
    pub(super) fn is_routine(&self, stored: &KeyValue) -> bool {
        let is_of_apiserver = APISERVER_VALUES.iter().any(|start| stored.value.starts_with(start));
        LEASED_FOLDERS.iter().any(|(name, depth)| {
            let mut parts = stored.key.rsplitn(depth + 2, |byte| *byte == b'/').skip(*depth);
            let (Some(folder), Some(prefix)) = (parts.next(), parts.next()) else { return false };
            folder == *name && (is_of_apiserver || prefix == STANDARD_PREFIX || self.0.contains(prefix))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_events_and_master_leases_of_a_cluster_are_routine() {
        let mut clusters = ClusterPrefixes::default();
        clusters.learn(b"/tenants/a/namespaces/kube-system");

        for (key, value, expected) in [
            ("/tenants/a/events/shop/pulled", "{}", true),
            ("/registry/masterleases/10.0.0.1", "{}", true),
            ("/other/events/shop/pulled", "k8s\0", true),
            ("/app/events/2027/1", "{}", false),
            ("/tenants/a/locks/events/1/2", "{}", false),
            ("/registry/lock", "k8s\0", false),
            ("events", "", false),
        ] {
            let stored = KeyValue { key: key.into(), value: value.into(), ..KeyValue::default() };
            assert_eq!(clusters.is_routine(&stored), expected, "{key}");
        }
    }
}
