//! The profiles, and the numbers and rates that follow from a profile and its scales.

use std::fmt;
use std::time::Duration;

use crate::samples::POD_BYTES;

/// A pod is created, bound, updated three times, marked and deleted.
pub(super) const WRITES_PER_POD: u32 = 7;
const EVENTS_PER_POD: f64 = 5.0;
/// Each node renews its lease and reports its status this often, in seconds.
const LEASE_PERIOD_S: f64 = 10.0;
const NODE_PERIOD_S: f64 = 300.0;
const WRITES_PER_GET: f64 = 10.0;
/// Of each apiserver, a second.
const REVISION_READS: f64 = 50.0;
const PROGRESS_REQUESTS: f64 = 10.0;
/// With `with_spare_leases`, the leases for each stored node.
const SPARE_LEASES: u64 = 20;
/// The default quota of both servers.
const QUOTA_BYTES_MIN: u64 = 2 << 30;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Profile {
    /// 5,000 nodes and 150,000 pods of 10 kB.
    #[value(name = "5k")]
    FiveThousand,
    /// The same with pods of 100 kB.
    Fat,
    /// 100,000 nodes and 1,000,000 pods of 10 kB.
    #[value(name = "100k")]
    HundredThousand,
}

/// Factors for a profile; 1 is the profile itself.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct Scales {
    /// Multiplies the numbers of nodes, pods and events, and with them all rates and the quota.
    #[arg(long, default_value = "1", value_parser = factor)]
    pub(super) scale_size: f64,
    /// Multiplies all rates, and keeps the numbers of objects.
    #[arg(long, default_value = "1", value_parser = factor)]
    pub(super) scale_rate: f64,
    /// Multiplies the 30 minutes of a run and all times of upkeep: compaction, restart, snapshot and the faults of members.
    #[arg(long, default_value = "1", value_parser = factor)]
    pub(super) scale_time: f64,
}

fn factor(text: &str) -> Result<f64, String> {
    let factor = text.parse().ok().filter(|factor| (0.0001..=100.0).contains(factor));
    factor.ok_or_else(|| "a factor from 0.0001 to 100 is expected".to_owned())
}

/// How the apiservers store and list their objects.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct ApiserverOptions {
    /// Values are random bytes of the same lengths, as with encryption at rest. They do not compress.
    #[arg(long)]
    pub(super) random_values: bool,
    /// The restarting apiserver lists in pages, as before Kubernetes 1.37, instead of streaming.
    #[arg(long)]
    pub(super) paged_lists: bool,
    /// The release whose watches and gets the apiservers imitate.
    #[arg(long, default_value = "1.34")]
    pub(super) kubernetes: KubernetesRelease,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum KubernetesRelease {
    /// Watches ask for `prev_kv`, and a get reads its object from the store.
    #[value(name = "1.34")]
    V1_34,
    /// Watches ask for no `prev_kv`, and a get waits for the progress of a watch.
    #[value(name = "1.38")]
    V1_38,
}

/// What a run does. Rates are per second, of all apiservers together.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) apiservers: usize,
    pub(super) nodes: u64,
    pub(super) leases: u64,
    pub(super) pods: u64,
    pub(super) pod_bytes: usize,
    /// The events that exist at any time.
    pub(super) events: u64,
    pub(super) event_ttl_s: u64,
    pub(super) replacement_rate: f64,
    pub(super) lease_rate: f64,
    pub(super) node_rate: f64,
    pub(super) event_rate: f64,
    pub(super) revision_read_rate: f64,
    /// Of one apiserver.
    pub(super) progress_rate: f64,
    /// What the timetable of upkeep calls a minute.
    pub(super) minute: Duration,
    pub(super) quota_bytes: u64,
}

/// A profile at scale 1.
struct FullSize {
    apiservers: usize,
    nodes: f64,
    pods: f64,
    pod_bytes: usize,
    replacement_rate: f64,
    event_ttl_s: f64,
    quota_bytes: f64,
}

impl Profile {
    fn full_size(self) -> FullSize {
        let usual = FullSize {
            apiservers: 3,
            nodes: 5000.0,
            pods: 150_000.0,
            pod_bytes: POD_BYTES,
            replacement_rate: 50.0,
            event_ttl_s: 3600.0,
            quota_bytes: 16e9,
        };
        match self {
            Profile::FiveThousand => usual,
            Profile::Fat => FullSize { pod_bytes: 100_000, replacement_rate: 40.0, quota_bytes: 64e9, ..usual },
            Profile::HundredThousand => FullSize {
                apiservers: 5,
                nodes: 100_000.0,
                pods: 1_000_000.0,
                replacement_rate: 500.0,
                event_ttl_s: 400.0,
                quota_bytes: 64e9,
                ..usual
            },
        }
    }
}

impl Plan {
    pub(super) fn new(profile: Profile, scales: Scales) -> Plan {
        let Scales { scale_size, scale_rate, scale_time } = scales;
        let full = profile.full_size();
        let nodes = whole(full.nodes * scale_size);
        let replacement_rate = full.replacement_rate * scale_size * scale_rate;
        let event_rate = replacement_rate * EVENTS_PER_POD;
        let event_ttl_s = full.event_ttl_s / scale_rate;
        Plan {
            apiservers: full.apiservers,
            nodes,
            leases: nodes,
            pods: whole(full.pods * scale_size),
            pod_bytes: full.pod_bytes,
            events: whole(event_rate * event_ttl_s),
            event_ttl_s: whole(event_ttl_s),
            replacement_rate,
            lease_rate: nodes as f64 / LEASE_PERIOD_S * scale_rate,
            node_rate: nodes as f64 / NODE_PERIOD_S * scale_rate,
            event_rate,
            revision_read_rate: REVISION_READS * full.apiservers as f64 * scale_size * scale_rate,
            progress_rate: PROGRESS_REQUESTS * scale_size * scale_rate,
            minute: Duration::from_secs(60).mul_f64(scale_time),
            quota_bytes: whole(full.quota_bytes * scale_size).max(QUOTA_BYTES_MIN),
        }
    }

    /// The nodes of a cluster that has these rates.
    pub(super) fn simulated_nodes(&self) -> u64 {
        whole(self.lease_rate * LEASE_PERIOD_S)
    }

    /// The same objects at the rates of so many nodes.
    pub(super) fn at_rates_of(self, nodes: u64) -> Plan {
        let factor = nodes as f64 / (self.lease_rate * LEASE_PERIOD_S);
        let event_rate = self.event_rate * factor;
        Plan {
            event_ttl_s: whole(self.events as f64 / event_rate),
            replacement_rate: self.replacement_rate * factor,
            lease_rate: self.lease_rate * factor,
            node_rate: self.node_rate * factor,
            event_rate,
            revision_read_rate: self.revision_read_rate * factor,
            progress_rate: self.progress_rate * factor,
            ..self
        }
    }

    /// For rates far above those of the stored nodes. Otherwise the renewals of one lease would wait for each other.
    pub(super) fn with_spare_leases(self) -> Plan {
        Plan { leases: self.nodes * SPARE_LEASES, ..self }
    }

    pub(super) fn write_rate(&self) -> f64 {
        self.lease_rate + self.node_rate + self.replacement_rate * f64::from(WRITES_PER_POD) + self.event_rate
    }

    pub(super) fn get_rate(&self) -> f64 {
        self.write_rate() / WRITES_PER_GET
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Plan { apiservers, nodes, pods, pod_bytes, events, minute, .. } = self;
        write!(f, "objects of {nodes} nodes: {pods} pods of {pod_bytes} bytes, {events} events; ")?;
        write!(f, "{apiservers} apiservers; ")?;
        write!(f, "{:.0} writes a second; a minute of upkeep takes {minute:.1?}", self.write_rate())
    }
}

/// The nearest whole number, and 1 at least.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the factors are positive and bounded")]
fn whole(number: f64) -> u64 {
    (number.round() as u64).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: Scales = Scales { scale_size: 1.0, scale_rate: 1.0, scale_time: 1.0 };

    #[test]
    fn the_profiles_have_their_documented_rates() {
        let rate = |profile| whole(Plan::new(profile, FULL).write_rate());
        assert_eq!([Profile::FiveThousand, Profile::Fat, Profile::HundredThousand].map(rate), [1117, 997, 16_333]);
    }

    #[test]
    fn few_objects_can_have_the_rates_of_many_nodes() {
        let plan = Plan::new(Profile::FiveThousand, Scales { scale_size: 0.1, ..FULL }).at_rates_of(10_000);
        assert_eq!([plan.simulated_nodes(), whole(plan.write_rate())], [10_000, 2233]);
        assert_eq!([plan.pods, plan.events, plan.event_ttl_s], [15_000, 90_000, 180]);
    }

    #[test]
    fn the_size_scales_objects_and_writes_and_the_rate_only_writes() {
        let of = |scales| {
            let plan = Plan::new(Profile::HundredThousand, scales);
            [plan.pods, plan.events, whole(plan.write_rate())]
        };
        assert_eq!(of(Scales { scale_size: 0.1, ..FULL }), [100_000, 100_000, 1633]);
        assert_eq!(of(Scales { scale_rate: 0.1, ..FULL }), [1_000_000, 1_000_000, 1633]);
        assert!(["0", "-1", "NaN", "inf", "half"].iter().all(|text| factor(text).is_err()));
    }
}
