//! Finds a missing fsync in a program on plain redb: `cargo run --example crash_redb`.
//!
//! The program counts orders. With the fault, it confirms an order after a commit that redb does not fsync.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use redb::{BackendError, Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};
use sternpost::fs::sim::CrashTest;
use sternpost::fs::{File, FileSystem, OpenMode, SimFs};

const ORDERS: TableDefinition<u64, &str> = TableDefinition::new("orders");

/// Puts redb on a simulated file.
#[derive(Debug)]
struct Backend(Arc<dyn File>);

impl redb::StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read_at(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write_at(offset, data)?)
    }
}

fn open(disk: &SimFs, mode: OpenMode) -> Result<Database, Box<dyn Error>> {
    Ok(Database::builder().create_with_backend(Backend(disk.open(Path::new("orders.redb"), mode)?))?)
}

fn take_orders(disk: &SimFs, durability: Durability) -> Result<(), Box<dyn Error>> {
    let database = open(disk, OpenMode::ReadWrite)?;
    for order in 1..=3 {
        let mut write = database.begin_write()?;
        write.set_durability(durability)?;
        write.open_table(ORDERS)?.insert(order, "paid")?;
        write.commit()?;
        disk.mark(order);
    }
    Ok(())
}

fn has_confirmed_orders(disk: &SimFs, confirmed: &[u64]) -> Result<(), Box<dyn Error>> {
    let database = open(disk, OpenMode::ReadWrite)?;
    let orders = database.begin_read()?.open_table(ORDERS)?;
    for order in confirmed {
        orders.get(order)?.ok_or(format!("order {order} is lost"))?;
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let disk = SimFs::new();
    let database = open(&disk, OpenMode::CreateNew)?;
    let write = database.begin_write()?;
    write.open_table(ORDERS)?;
    write.commit()?;
    drop(database);

    let failures = tempfile::tempdir()?;
    let test = CrashTest::new().starting_from(&disk).save_in(failures.path());
    let failure = test.run(|disk| take_orders(disk, Durability::None), has_confirmed_orders).unwrap_err();
    assert_eq!(failure.reason, "order 1 is lost");
    println!("{failure}\n");

    let file = failure.cut.clone().ok_or("no cut")?.file?;
    assert_eq!(CrashTest::replay(file, has_confirmed_orders), Err(failure));

    let report = test.run(|disk| take_orders(disk, Durability::Immediate), has_confirmed_orders)?;
    println!("with the sync, the program passes {} power cuts", report.cuts);
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
