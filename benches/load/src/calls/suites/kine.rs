//! The suite `kine`: the import of a SQLite file with kine's table.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::process::Command;

use crate::calls::command::Expected;
use crate::calls::timer::{Outcome, Row, Timer, ensure};
use crate::calls::values::Values;

const TABLE: &str = "CREATE TABLE kine (id INTEGER PRIMARY KEY, name TEXT, created INTEGER, deleted INTEGER, \
    create_revision INTEGER, prev_revision INTEGER, lease INTEGER, value BLOB, old_value BLOB);
    CREATE INDEX kine_name_id_index ON kine (name, id);
    INSERT INTO kine VALUES (1, 'compact_rev_key', 1, 0, 0, 0, 0, '', NULL);";

/// The cost includes that of sqlite3, which the command runs.
pub(super) async fn import(timer: &mut Timer<'_>) -> Outcome {
    const NAME: &str = "import kine, 3 kB";
    if !timer.wants(&[NAME]) {
        return Ok(());
    }
    let keys = timer.keys() / 4;
    let script = timer.store.path("state.sql")?;
    let database = timer.store.path("state.db")?;

    write_script(&script, keys)?;
    let made = Command::new("sqlite3").args(["-bail", &database]).stdin(File::open(&script)?).status();
    ensure(made.map_err(|error| format!("sqlite3: {error}"))?.success(), "sqlite3 has failed")?;

    let words = ["import", "kine", "--quiet-time=0s", "--data-dir", &timer.store.path("imported")?, &database];
    timer.file_command(Row::read(NAME), &words, Expected::Text(&format!(" keys={keys} "))).await
}

fn write_script(path: &str, keys: u64) -> Outcome {
    let mut script = BufWriter::new(File::create(path)?);
    writeln!(script, "PRAGMA synchronous = OFF; BEGIN; {TABLE}")?;
    for number in 0..keys {
        let key = Values::ConfigMaps.key(number);
        let value = Values::ConfigMaps.value(number, 0);
        writeln!(script, "INSERT INTO kine VALUES (NULL, '{key}', 1, 0, 0, 0, 0, CAST('{value}' AS BLOB), NULL);")?;
    }
    writeln!(script, "COMMIT;")?;
    Ok(script.flush()?)
}
