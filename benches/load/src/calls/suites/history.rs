//! Sternpost's own commands and web UI on the kept history of the suites `small` and `large`.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::calls::client::PUTS_PER_TXN;
use crate::calls::command::Expected::{MoreLinesThan, Text};
use crate::calls::http::Site;
use crate::calls::suites::files::{SNAPSHOT, UNDO_FROM_SNAPSHOT};
use crate::calls::suites::keyspace::{Data, Overwrite};
use crate::calls::suites::ranges::DUMP;
use crate::calls::timer::{Outcome, Row, Timer};
use crate::calls::values::{FOLDERS, Values};

pub(super) async fn of_changes(timer: &mut Timer<'_>, data: Data, overwrite: Overwrite) -> Outcome {
    let Data { values, prefix, keys } = data;
    let key = values.key(data.middle());
    let before = (overwrite.first - 1).to_string();

    timer.command(Row::read("history KEY"), &["history", &key], Text("changed")).await?;
    let words = ["history", "--prefix", prefix, "--limit=10"];
    timer.command(Row::read("history --prefix --limit 10"), &words, Text(&data.last_key())).await?;
    // The text leaves out most of a large batch, so its length says nothing. It ends with the newest change.
    timer.command(Row::read("history --prefix"), &["history", "--prefix", prefix], Text(&data.last_key())).await?;
    let words = ["history", "--prefix", prefix, "-o", "json"];
    timer.command(Row::read("history --prefix -o json"), &words, MoreLinesThan(2 * keys)).await?;
    if values == Values::ConfigMaps {
        let words = ["history", "-n", "ns-007", "--limit=10"];
        timer.command(Row::read("history -n --limit 10"), &words, Text(&values.folder(7))).await?;
    }
    let words = ["diff", "--prefix", prefix, "--from", &before];
    timer.command(Row::read("diff --prefix"), &words, MoreLinesThan(2 * keys)).await?;

    timer.command(Row::read("undo KEY, plan"), &["undo", &key, "--dry-run"], Text("would write 1 key")).await?;
    let words = ["undo", &format!("{0}..{0}", overwrite.last), "--prefix", prefix, "--dry-run"];
    timer
        .command(Row::read("undo of one revision, plan"), &words, Text(&format!("would write {PUTS_PER_TXN} keys")))
        .await?;
    let words = ["undo", "--prefix", prefix, "--to", &before, "--changed", "--dry-run"];
    timer.command(Row::read("undo --to --changed, plan"), &words, Text(&format!("would write {keys} keys"))).await?;

    let file = timer.store.path(SNAPSHOT)?;
    let words = ["undo", "--prefix", &values.folder(7), "--snapshot", &file, "--changed", "--dry-run"];
    let expected = format!("would write {} keys", keys / FOLDERS);
    timer.command(Row::read(UNDO_FROM_SNAPSHOT), &words, Text(&expected)).await?;
    timer.store.discard(&[SNAPSHOT])
}

pub(super) async fn web_ui(timer: &mut Timer<'_>, data: Data, overwrite: Overwrite) -> Outcome {
    let Data { values, prefix, .. } = data;
    let id = BASE64_STANDARD.encode(prefix);
    let scope = json!({"prefix": id});

    let call = json!({"level": {"prefix": id, "from": "", "revision": 0, "with_deleted": true}});
    time_view(timer, "web UI: folder", call, &values.folder(7)).await?;
    if values == Values::ConfigMaps {
        let call = json!({"namespace": {"name": "ns-007", "revision": 0, "with_deleted": true}});
        time_view(timer, "web UI: namespace", call, &values.folder(7)).await?;
    }
    // A key of the first folder. A search that has seen many keys pauses, and would not reach a later one.
    let text = BASE64_STANDARD.encode("0000300");
    let call = json!({"search": {"scope": scope, "text": text, "from": "", "revision": 0, "with_deleted": true}});
    time_view(timer, "web UI: search", call, &values.key(300)).await?;

    let window = json!({"from": 1, "upto": overwrite.last, "step": overwrite.last / 200 + 1});
    time_view(timer, "web UI: slider", json!({"activity": {"scope": scope, "window": window}}), "\"changes\":").await?;
    time_view(timer, "web UI: changes", changes_of(prefix), &data.last_key()).await?;
    let call = json!({"top": {"by": "prefix", "order": "bytes", "prefix": "", "limit": 20, "sizes": true}});
    time_view(timer, "web UI: top", call, prefix).await
}

fn changes_of(prefix: &str) -> Value {
    json!({"changes": {"scope": {"prefix": BASE64_STANDARD.encode(prefix)}, "limit": 200}})
}

async fn time_view(timer: &mut Timer<'_>, name: &str, call: Value, expected: &str) -> Outcome {
    let site = Site::new(&timer.store.ui_address, None);
    timer.time(Row::read(name), async |_| site.post("/api", &call, expected).await).await
}

pub(super) async fn of_deletion(timer: &mut Timer<'_>, data: Data) -> Outcome {
    let prefix = data.prefix;
    timer
        .command(Row::read("history --deleted"), &["history", "--deleted", "--prefix", prefix], MoreLinesThan(FOLDERS))
        .await?;
    let words = ["history", "--prefix", prefix, "--limit=10"];
    timer.command(Row::read("history --limit 10 after the deletion"), &words, Text("deleted")).await?;
    time_view(timer, "web UI: changes after the deletion", changes_of(prefix), "\"deleted\"").await?;
    let words = ["undo", &data.values.key(data.middle()), "--dry-run"];
    timer.command(Row::read("undo of one deleted key, plan"), &words, Text("would write 1 key")).await
}

/// The deleted keys are restored, deleted again, and loaded.
pub(super) async fn rewrites(timer: &mut Timer<'_>, data: Data, overwrite: Overwrite) -> Outcome {
    const UNDONE: &str = "undo --deleted, written";
    const BATCHED: &str = "del --batch-size 1000";
    let Data { values, prefix, keys } = data;

    let since = (overwrite.last + 1).to_string();
    let words = ["undo", "--deleted", "--since", &since, "--prefix", prefix, "--yes", "--no-wait", "--force"];
    let row = Row::write(UNDONE).needed_if(timer.wants(&[BATCHED]));
    timer.command(row, &words, Text(&format!("wrote {} keys", keys + 1))).await?;
    let words = ["del", "--prefix", prefix, "--batch-size=1000"];
    // `load` needs an empty prefix.
    let row = Row::write(BATCHED).needed_if(timer.wants(&[UNDONE]) && timer.wants(&["load"]));
    timer.command(row, &words, Text(&format!("{}\n", keys + 1))).await?;

    let words = ["load", &timer.store.path(DUMP)?];
    timer.command(Row::write("load"), &words, Text(&format!("wrote {keys} keys"))).await?;
    let words = ["forget", &values.key(data.middle())];
    timer.command(Row::write("forget KEY"), &words, Text("no file has an old value")).await
}
