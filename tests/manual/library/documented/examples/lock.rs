//! A lock that a lease frees when its holder dies: `cargo run --example lock`.

use sternpost::{Compare, Error, Keyspace, LeaseId, Put, Revision, Txn, WatchSpec};

const LOCK: &str = "locks/printer";

/// A held lock. It ends with its lease, which a holder with longer work would get from `Keyspace::renewing_lease`.
struct Lock {
    lease: LeaseId,
    /// The revision that created the lock's key. No other holder has the same.
    token: Revision,
}

impl Lock {
    /// Blocks until the lock is free, and takes it.
    fn acquire(keyspace: &Keyspace, ttl_seconds: i64) -> Result<Lock, Error> {
        loop {
            // The watch comes first, so that it cannot miss a release right after the attempt.
            let mut watch = keyspace.watch(WatchSpec::key(LOCK)?)?;
            let lease = keyspace.lease_grant(None, ttl_seconds).wait()?.id;
            let attempt = Txn::new().when(Compare::missing(LOCK)?).then(Put::new(LOCK, "")?.with_lease(lease));
            let reply = keyspace.txn(attempt).wait()?;
            if reply.succeeded {
                return Ok(Lock { lease, token: reply.revision });
            }
            keyspace.lease_revoke(lease).wait()?;
            watch.next_batch().wait()?;
        }
    }

    /// Writes only if the lock is still held. A holder may have been paused for longer than its lease.
    fn write(&self, keyspace: &Keyspace, put: Put) -> Result<bool, Error> {
        let guarded = Txn::new().when(Compare::create_revision(LOCK, self.token)?).then(put);
        Ok(keyspace.txn(guarded).wait()?.succeeded)
    }

    fn release(self, keyspace: &Keyspace) -> Result<(), Error> {
        keyspace.lease_revoke(self.lease).wait().map(drop)
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let keyspace = Keyspace::builder(&dir).open()?;

    let first = Lock::acquire(&keyspace, 1)?;
    println!("the first holder has the lock, and never renews its lease of one second");

    let second = Lock::acquire(&keyspace, 600)?;
    println!("the lease has run out, and the second holder has the lock");
    assert!(second.write(&keyspace, Put::new("printer/job", "second")?)?);
    assert!(!first.write(&keyspace, Put::new("printer/job", "first")?)?);
    assert_eq!(keyspace.get("printer/job")?.ok_or("no job")?.value, "second");

    second.release(&keyspace)?;
    assert_eq!(keyspace.get(LOCK)?, None);
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
