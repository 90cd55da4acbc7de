# docs/migrate/from-k3s.md, on a small table in kine's form. tests/ecosystem/etcd/kine/run has a real kine, and a writer.
# shellcheck shell=bash

sqlite3 state.db <<'SQL'
CREATE TABLE kine (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, created INTEGER, deleted INTEGER, create_revision INTEGER,
    prev_revision INTEGER, lease INTEGER, value BLOB, old_value BLOB);
INSERT INTO kine VALUES (1, 'compact_rev_key', 1, 0, 0, 0, 0, '', NULL), (2, '/colour', 1, 0, 0, 1, 0, CAST('red' AS BLOB), NULL),
    (3, '/colour', 0, 0, 2, 2, 0, CAST('blue' AS BLOB), CAST('red' AS BLOB));
SQL
block import /var/lib/rancher/k3s/server/db/=

make_certificates
start sternpost a --data-dir imported.sternpost
healthy a
same "$(at https://10.0.0.1:2379 get /colour --print-value-only)" blue
same "$(at https://10.0.0.1:2379 get /colour --print-value-only --rev 2)" red
