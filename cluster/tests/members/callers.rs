//! The clients: they write, read and renew a lease, and drop a call at its deadline.

use std::time::Duration;

use storage::{Error, Key, LeaseId, Pending, Put, PutLease, PutReply, PutValue, Revision};

use crate::clock::{TICKS_PER_SECOND, seconds};
use crate::ledger::{Told, WriteId};
use crate::machine::Condition;
use crate::threads::at_once;
use crate::world::{ALL, World};

/// The longest that the server lets a call wait.
pub(crate) const REQUEST_TIMEOUT: Duration = seconds(7);
/// The lease that is renewed each second, at whichever member claims to lead. It must never expire.
pub(crate) const KEPT_LEASE: LeaseId = LeaseId(1);
pub(crate) const KEPT_LEASE_TTL: i64 = 8;
const KEYS: usize = 12;

/// The calls that go to random members all the time. There are as many reads as writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) writes_per_second: usize,
    pub(crate) value_bytes: usize,
}

impl Load {
    pub(crate) const NONE: Load = Load { writes_per_second: 0, value_bytes: 0 };
    pub(crate) const LIGHT: Load = Load { writes_per_second: 6, value_bytes: 100 };
    /// As few writes, with values that stay in the log.
    pub(crate) const BULKY: Load = Load { value_bytes: 5000, ..Load::LIGHT };
    /// Uses up the buffers of a member within two seconds.
    pub(crate) const HEAVY: Load = Load { writes_per_second: 20, value_bytes: 16 << 10 };
}

enum Request {
    Write(WriteId, Pending<PutReply>),
    /// With the revision that it must see.
    Read(Revision, Pending<()>),
    Renewal(Pending<Option<i64>>),
}

pub(crate) struct ClientCall {
    nth: usize,
    deadline: Duration,
    request: Request,
}

impl World {
    /// Begins a write; `None` if the member does not run.
    pub(crate) fn write(&mut self, nth: usize, value_bytes: usize, time_limit: Duration) -> Option<WriteId> {
        let key = format!("key{}", self.calls_rng.below(KEYS));
        self.write_key(nth, &key, value_bytes, PutLease::Detach, time_limit)
    }

    pub(crate) fn write_key(
        &mut self,
        nth: usize,
        key: &str,
        value_bytes: usize,
        lease: PutLease,
        time_limit: Duration,
    ) -> Option<WriteId> {
        let machine = &self.machines[nth];
        let keyspace = &machine.member()?.keyspace;
        let id = self.ledger.begin(machine.id, self.time.now());
        let value = PutValue::Set(id.value(value_bytes));
        let pending = keyspace.put(Put { key: Key::new(key.to_owned()).unwrap(), value, lease, prev_kv: false });
        self.call(nth, time_limit, Request::Write(id, pending));
        Some(id)
    }

    fn call(&mut self, nth: usize, time_limit: Duration, request: Request) {
        self.calls.push(ClientCall { nth, deadline: self.time.now() + time_limit, request });
    }

    /// Begins the calls of one tick.
    pub(crate) fn begin_calls(&mut self) {
        if self.calls_rng.below(TICKS_PER_SECOND) < self.load.writes_per_second {
            let time_limit = *self.calls_rng.pick(&[seconds(1), seconds(3), REQUEST_TIMEOUT]);
            let writer = *self.calls_rng.pick(&ALL);
            self.write(writer, self.load.value_bytes, time_limit);
            let reader = *self.calls_rng.pick(&ALL);
            if let Some(process) = self.machines[reader].member() {
                self.call(
                    reader,
                    time_limit,
                    Request::Read(self.ledger.min_revision, process.keyspace.replica().caught_up()),
                );
            }
        }
        if self.keeps_lease && self.time.now().subsec_millis() == 0 {
            for nth in ALL {
                let machine = &self.machines[nth];
                if let Some(process) = machine.member().filter(|process| process.leads()) {
                    self.call(nth, REQUEST_TIMEOUT, Request::Renewal(process.keyspace.lease_keep_alive(KEPT_LEASE)));
                }
            }
        }
    }

    /// Ends the calls that have an answer or have reached their deadline.
    pub(crate) fn end_calls(&mut self) {
        for mut call in std::mem::take(&mut self.calls) {
            if self.take_answer(&mut call).is_some() {
                continue;
            }
            if self.time.now() < call.deadline { self.calls.push(call) } else { self.give_up(call) }
        }
    }

    /// Ends the calls to a member whose process ends.
    pub(crate) fn hang_up(&mut self, nth: usize) {
        let calls: Vec<_> = self.calls.extract_if(.., |call| call.nth == nth).collect();
        calls.into_iter().for_each(|call| self.give_up(call));
    }

    pub(crate) fn has_open_writes(&self) -> bool {
        self.calls.iter().any(|call| matches!(call.request, Request::Write(..)))
    }

    fn give_up(&mut self, call: ClientCall) {
        if let Request::Write(id, _) = call.request {
            self.ledger.tell(id, Told::Unknown(self.time.now()));
        }
    }

    fn take_answer(&mut self, call: &mut ClientCall) -> Option<()> {
        let machine = &self.machines[call.nth];
        let is_checked = machine.condition != Condition::Odd;
        match &mut call.request {
            Request::Write(id, pending) => {
                let told = match at_once(pending)? {
                    _ if !is_checked => Told::Void,
                    Ok(reply) => Told::Acknowledged(reply.revision),
                    Err(Error::OutcomeUnknown | Error::Stopped) => Told::Unknown(self.time.now()),
                    Err(_) => Told::Refused,
                };
                self.ledger.tell(*id, told);
            }
            Request::Read(min_revision, pending) => {
                if at_once(pending)?.is_ok() && is_checked {
                    let revision = machine.process()?.keyspace.revision();
                    assert!(
                        revision >= *min_revision,
                        "member {} reads revision {revision} after {min_revision}",
                        machine.id.0
                    );
                    self.ledger.min_revision = self.ledger.min_revision.max(revision);
                }
            }
            Request::Renewal(pending) => {
                let is_gone = at_once(pending)? == Ok(None);
                assert!(!(is_gone && is_checked), "member {} has expired a lease that was renewed", machine.id.0);
            }
        }
        Some(())
    }
}
