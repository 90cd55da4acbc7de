//! Transfers between accounts keep their total through any power cut: `cargo run --example bank`.

use std::error::Error;

use sternpost::fs::SimFs;
use sternpost::fs::sim::CrashTest;
use sternpost::{BoxError, Keyspace, OpenError, UpdateError};

const ACCOUNTS: [&str; 3] = ["a", "b", "c"];

fn open(disk: &SimFs) -> Result<Keyspace, OpenError> {
    Keyspace::builder("bank").simulated_disk(disk).open()
}

/// Returns the revision of the transfer.
fn transfer(keyspace: &Keyspace, from: &str, to: &str, amount: u64) -> Result<i64, UpdateError<BoxError>> {
    let accounts = keyspace.objects::<u64>("accounts/");
    let transfer = keyspace.transaction(|keys| {
        let source = accounts.get_in(keys, from)?.ok_or("no such account")?;
        accounts.put_in(keys, from, &source.checked_sub(amount).ok_or("not enough money")?)?;
        let target = accounts.get_in(keys, to)?.ok_or("no such account")?;
        Ok(accounts.put_in(keys, to, &(target + amount))?)
    });
    Ok(transfer.wait()?.revision.0)
}

fn workload(disk: &SimFs) -> Result<(), Box<dyn Error>> {
    let keyspace = open(disk)?;
    std::thread::scope(|scope| {
        for (from, to) in [("a", "b"), ("b", "c"), ("c", "a"), ("a", "c")] {
            let keyspace = &keyspace;
            let pay = move |amount| transfer(keyspace, from, to, amount).expect("the money is there");
            scope.spawn(move || (1..=5).for_each(|amount| disk.mark(pay(amount).cast_unsigned())));
        }
    });
    Ok(keyspace.close()?)
}

fn check(disk: &SimFs, acknowledged: &[u64]) -> Result<(), Box<dyn Error>> {
    let keyspace = open(disk)?;
    let balances = keyspace.objects::<u64>("accounts/").list().map(|account| account.map(|account| account.value));
    assert_eq!(balances.sum::<Result<u64, _>>()?, 300);
    assert!(acknowledged.iter().all(|revision| revision.cast_signed() <= keyspace.revision().0));
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let disk = SimFs::new();
    let accounts = open(&disk)?.objects::<u64>("accounts/");
    ACCOUNTS.iter().try_for_each(|name| accounts.create(name, &100).wait().map(drop))?;
    drop(accounts);

    let report = CrashTest::new().starting_from(&disk).run(workload, check)?;
    println!("the total survives {} power cuts at {} steps", report.cuts, report.steps);
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
