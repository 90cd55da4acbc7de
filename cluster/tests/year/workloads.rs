//! Three kinds of clients. Each keeps the number and the size of its live keys constant.

use kit::Rng;
use storage::{Compare, DeleteRange, Keyspace, LeaseId, Put, Txn};

/// The TTL of a lease that outlives a month's busy stretches, and expires in the time that is skipped after them.
const LONG_TTL_SECONDS: i64 = 3 * 24 * 3600;
const SHORT_TTL_SECONDS: i64 = 60;

pub(crate) trait Workload {
    /// The prefixes that its clients read.
    const PREFIXES: &[&str];

    /// Creates the keys that are missing: all in the first month, and later those whose leases have expired.
    fn begin_month(&mut self, keyspace: &Keyspace);

    /// Makes the writes of one second. At least one changes a key.
    fn second(&mut self, keyspace: &Keyspace);
}

/// Nodes renew their leases and report their status. Pods are replaced, and leave events that expire.
#[derive(Default)]
pub(crate) struct Kubernetes {
    seconds: u64,
    pods: u64,
    /// The lease that the current events share.
    event_lease: Option<LeaseId>,
}

impl Kubernetes {
    const NODES: u64 = 10;
    const PODS: u64 = 100;

    fn pod(number: u64) -> String {
        format!("/registry/pods/default/web-5d78c9869d-{}", unique_name(number))
    }

    fn create_pod(&mut self, keyspace: &Keyspace) {
        create(keyspace, Put::new(Kubernetes::pod(self.pods), object(self.pods, 600)).unwrap());
        self.pods += 1;
    }

    fn record_event(&mut self, keyspace: &Keyspace) {
        if self.seconds % 30 == 2 {
            self.event_lease = None;
        }
        let lease = *self.event_lease.get_or_insert_with(|| grant(keyspace, SHORT_TTL_SECONDS));
        let key = format!("/registry/events/default/web.{}", unique_name(self.seconds));
        create(keyspace, Put::new(key, object(self.seconds, 300)).unwrap().with_lease(lease));
    }
}

impl Workload for Kubernetes {
    const PREFIXES: &[&str] = &["/registry/pods/", "/registry/minions/", "/registry/leases/", "/registry/events/"];

    fn begin_month(&mut self, keyspace: &Keyspace) {
        while self.pods < Kubernetes::PODS {
            self.create_pod(keyspace);
        }
    }

    fn second(&mut self, keyspace: &Keyspace) {
        let node = self.seconds / 5 % Kubernetes::NODES;
        match self.seconds % 5 {
            0 => update(keyspace, &format!("/registry/minions/node-{node}"), object(self.seconds, 1000)),
            1 => update(keyspace, &format!("/registry/leases/kube-node-lease/node-{node}"), object(self.seconds, 200)),
            2 => self.record_event(keyspace),
            3 => delete(keyspace, &Kubernetes::pod(self.pods - Kubernetes::PODS)),
            _ => self.create_pod(keyspace),
        }
        self.seconds += 1;
    }
}

/// A producer adds jobs. A worker takes a lock with a new session, and deletes the oldest jobs by hand.
#[derive(Default)]
pub(crate) struct Queue {
    seconds: u64,
    jobs: u64,
    session: Option<LeaseId>,
}

impl Queue {
    const BACKLOG: u64 = 10;

    fn job(number: u64) -> String {
        format!("/queue/jobs/{number:020}")
    }

    fn add_job(&mut self, keyspace: &Keyspace) {
        create(keyspace, Put::new(Queue::job(self.jobs), object(self.jobs, 48)).unwrap());
        self.jobs += 1;
    }
}

impl Workload for Queue {
    const PREFIXES: &[&str] = &["/queue/jobs/", "/queue/lock/", "/queue/progress/"];

    fn begin_month(&mut self, keyspace: &Keyspace) {
        while self.jobs < Queue::BACKLOG {
            self.add_job(keyspace);
        }
    }

    fn second(&mut self, keyspace: &Keyspace) {
        match self.seconds % 4 {
            0 => self.add_job(keyspace),
            1 => self.session = Some(contend(keyspace, "/queue/lock/", SHORT_TTL_SECONDS)),
            2 => {
                let job = Queue::job(self.jobs - 1 - Queue::BACKLOG);
                let progress = Put::new(format!("/queue/progress/worker-{}", self.jobs % 5), &job).unwrap();
                let done = Txn::new().when(Compare::exists(&job).unwrap()).then(DeleteRange::key(&job).unwrap());
                commit(keyspace, done.then(progress));
            }
            _ => drop(keyspace.lease_revoke(self.session.take().unwrap()).wait().unwrap()),
        }
        self.seconds += 1;
    }
}

/// Lasting services renew their leases, report their load, and elect a leader. Short tasks register and expire.
#[derive(Default)]
pub(crate) struct Registry {
    seconds: u64,
    services: Vec<(String, LeaseId)>,
    /// The contenders of the election, the leader first.
    candidates: Vec<LeaseId>,
}

impl Registry {
    const SERVICES: u64 = 10;
    const CANDIDATES: u64 = 3;

    fn report_load(&self, keyspace: &Keyspace) {
        let (key, lease) = &self.services[usize::try_from(self.seconds / 6 % Registry::SERVICES).unwrap()];
        assert!(keyspace.lease_keep_alive(*lease).wait().unwrap().is_some(), "the lease of {key} lives");
        keyspace.put(Put::new(key, object(self.seconds, 48)).unwrap().with_lease(*lease)).wait().unwrap();
    }

    fn register_task(&self, keyspace: &Keyspace) {
        let put = Put::new(format!("/services/tasks/{}", unique_name(self.seconds)), object(self.seconds, 48)).unwrap();
        create(keyspace, put.with_lease(grant(keyspace, SHORT_TTL_SECONDS)));
    }

    fn replace_leader(&mut self, keyspace: &Keyspace) {
        keyspace.lease_revoke(self.candidates.remove(0)).wait().unwrap();
        self.candidates.push(contend(keyspace, "/services/election/", LONG_TTL_SECONDS));
    }
}

impl Workload for Registry {
    const PREFIXES: &[&str] = &["/services/lasting/", "/services/tasks/", "/services/election/"];

    fn begin_month(&mut self, keyspace: &Keyspace) {
        self.services.clear();
        for number in 0..Registry::SERVICES {
            let key = format!("/services/lasting/service-{number}");
            let lease = grant(keyspace, LONG_TTL_SECONDS);
            create(keyspace, Put::new(&key, object(number, 48)).unwrap().with_lease(lease));
            self.services.push((key, lease));
        }

        let candidates = (0..Registry::CANDIDATES).map(|_| contend(keyspace, "/services/election/", LONG_TTL_SECONDS));
        self.candidates = candidates.collect();
    }

    fn second(&mut self, keyspace: &Keyspace) {
        match self.seconds % 12 {
            0 | 6 => self.register_task(keyspace),
            3 => self.replace_leader(keyspace),
            _ => self.report_load(keyspace),
        }
        self.seconds += 1;
    }
}

/// Sixteen characters that scatter over the keyspace.
fn unique_name(number: u64) -> String {
    format!("{:016x}", Rng::new(number).number())
}

/// A value of this length that compresses, except for its start.
fn object(number: u64, bytes: usize) -> Vec<u8> {
    let mut value = unique_name(number).into_bytes();
    value.resize(bytes, b'.');
    value
}

fn grant(keyspace: &Keyspace, ttl_seconds: i64) -> LeaseId {
    keyspace.lease_grant(None, ttl_seconds).wait().unwrap().id
}

/// Joins the contenders for a lock or an election with a new session, and returns its lease.
fn contend(keyspace: &Keyspace, prefix: &str, ttl_seconds: i64) -> LeaseId {
    let lease = grant(keyspace, ttl_seconds);
    create(keyspace, Put::new(format!("{prefix}{:016x}", lease.0), "").unwrap().with_lease(lease));
    lease
}

fn create(keyspace: &Keyspace, put: Put) {
    commit(keyspace, Txn::new().when(Compare::missing(&put.key).unwrap()).then(put));
}

fn update(keyspace: &Keyspace, key: &str, value: Vec<u8>) {
    let revision = keyspace.get(key).unwrap().map(|old| old.mod_revision).unwrap_or_default();
    commit(
        keyspace,
        Txn::new().when(Compare::mod_revision(key, revision).unwrap()).then(Put::new(key, value).unwrap()),
    );
}

fn delete(keyspace: &Keyspace, key: &str) {
    commit(keyspace, Txn::new().when(Compare::exists(key).unwrap()).then(DeleteRange::key(key).unwrap()));
}

fn commit(keyspace: &Keyspace, txn: Txn) {
    assert!(keyspace.txn(txn).wait().unwrap().succeeded, "the workload knows its keys");
}
