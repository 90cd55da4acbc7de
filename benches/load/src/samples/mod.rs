//! Objects as an apiserver stores them: one real sample of each kind, with new ids and times for each object.
//!
//! Random bytes would make a measurement of compression worthless, and equal bytes would flatter it.

mod padding;
mod template;

use std::sync::LazyLock;

pub(crate) use template::{Identity, Template};

/// The bytes of a usual pod.
pub(crate) const POD_BYTES: usize = 10_000;
/// The pods of a namespace, and those of one Deployment.
pub(crate) const PODS_PER_NAMESPACE: u64 = 3000;
pub(crate) const REPLICAS: u64 = 30;
/// The time at which every run begins, in seconds since 1970.
pub(crate) const START_S: u64 = 1_790_000_000;

/// The key and the value of one kind of object.
pub(crate) struct Sample {
    /// What all keys begin with.
    pub(crate) prefix: &'static str,
    pub(crate) key: Template,
    pub(crate) value: Template,
}

impl Sample {
    /// A running pod with three containers, and with as many further variables as make it about `bytes` long.
    pub(crate) fn pod(bytes: usize) -> Sample {
        let value = padding::padded_pod(include_bytes!("../../samples/pod.pb"), bytes);
        Sample::new("/registry/pods/", "ns-nnnn1/web-wwwww1-wwwwwwww2-yyyyyyyyyyyyyyy1", value)
    }

    pub(crate) fn node() -> Sample {
        Sample::new("/registry/minions/", "node-yyyyyyyyyyyyyyy1", include_bytes!("../../samples/node.pb").into())
    }

    pub(crate) fn lease() -> Sample {
        let value = include_bytes!("../../samples/lease.pb");
        Sample::new("/registry/leases/", "kube-node-lease/node-yyyyyyyyyyyyyyy1", value.into())
    }

    pub(crate) fn event() -> Sample {
        let value = include_bytes!("../../samples/event.pb");
        Sample::new("/registry/events/", "ns-nnnn1/web-wwwww1-wwwwwwww2-xxxx1.yyyyyyyyyyyyyyy1", value.into())
    }

    /// The same keys with random values of the same length, as with encryption at rest.
    pub(crate) fn with_random_values(self) -> Sample {
        Sample { value: Template::noise(self.value.len()), ..self }
    }

    fn new(prefix: &'static str, name: &str, value: Vec<u8>) -> Sample {
        Sample { prefix, key: Template::new(format!("{prefix}{name}").into()), value: Template::new(value) }
    }

    /// The first key behind all keys of this kind.
    pub(crate) fn end(&self) -> Vec<u8> {
        format!("{}0", self.prefix.trim_end_matches('/')).into()
    }
}

/// One version of a usual pod.
pub(crate) fn pod(number: u64, version: u64) -> Vec<u8> {
    static POD: LazyLock<Sample> = LazyLock::new(|| Sample::pod(POD_BYTES));
    POD.value.fill(&Identity {
        number,
        namespace: number / PODS_PER_NAMESPACE,
        workload: number / REPLICAS,
        version,
        created_s: earlier_s(number),
        written_s: earlier_s(version),
    })
}

/// A time within the 30 days before a run.
pub(crate) fn earlier_s(number: u64) -> u64 {
    START_S - crate::keys::mix(number) % (30 * 24 * 3600)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Identity =
        Identity { number: 1, namespace: 7, workload: 1, version: 1, created_s: START_S, written_s: START_S };

    fn differing_bytes(sample: &Sample, other: &Identity) -> usize {
        sample.value.fill(&FIRST).iter().zip(sample.value.fill(other)).filter(|(a, b)| *a != b).count()
    }

    #[test]
    fn the_samples_have_the_sizes_of_the_profiles() {
        for (sample, bytes) in [
            (Sample::pod(POD_BYTES), 10_000),
            (Sample::pod(100_000), 100_000),
            (Sample::node(), 10_000),
            (Sample::lease(), 500),
            (Sample::event(), 600),
        ] {
            let found = sample.value.fill(&FIRST).len();
            assert!(found.abs_diff(bytes) <= bytes / 10, "{}: {found} bytes", sample.prefix);
        }
    }

    #[test]
    fn an_update_of_a_pod_changes_about_200_bytes_and_other_pods_differ_more() {
        let pod = Sample::pod(POD_BYTES);
        let update = differing_bytes(&pod, &Identity { version: 2, written_s: START_S + 1, ..FIRST });
        let replica = differing_bytes(&pod, &Identity { number: 2, ..FIRST });
        let stranger = differing_bytes(&pod, &Identity { number: 2, workload: 2, ..FIRST });
        assert!((170..230).contains(&update) && update < replica && replica + 300 < stranger);
    }

    #[test]
    fn a_random_value_is_repeatable_and_shares_nothing_with_others() {
        let pod = Sample::pod(POD_BYTES).with_random_values();
        assert_eq!(differing_bytes(&pod, &FIRST), 0);
        for other in [Identity { version: 2, ..FIRST }, Identity { number: 2, ..FIRST }] {
            assert!(differing_bytes(&pod, &other) > POD_BYTES * 9 / 10);
        }
    }

    #[test]
    fn a_value_has_the_name_and_the_namespace_of_its_key() {
        for sample in [Sample::pod(POD_BYTES), Sample::node(), Sample::lease(), Sample::event()] {
            let key = String::from_utf8(sample.key.fill(&FIRST)).expect("text");
            let value = String::from_utf8_lossy(&sample.value.fill(&FIRST)).into_owned();
            assert!(key.split('/').skip(3).all(|part| value.contains(part)), "{key}");
            assert!(!["www", "xxx", "yyy", "zzz", "nnn"].iter().any(|blank| value.contains(blank)), "{value}");
        }
    }
}
