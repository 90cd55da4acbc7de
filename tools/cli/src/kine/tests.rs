//! Tests of rows, URLs and failures, with a shell in place of a database's client.

use std::time::Duration;

use bytes::Bytes;
use storage::fs::RealFs;
use storage::{ChangeKind, Options};

use super::changes::Translation;
use super::query::Dialect;
use super::rows::{KineRow, TableSummary};
use super::source::{FileStamp, Source};
use super::url::{self, TlsFiles};

fn line(row: &KineRow) -> String {
    let KineRow { id, create_revision, lease, .. } = row;
    let created = u8::from(row.created);
    let deleted = u8::from(row.deleted);
    let length = row.value.len();
    format!("{id}\t{created}\t{deleted}\t{create_revision}\t{lease}\t{length}\t{:x}\t{:X}", row.name, row.value)
}

fn creation(id: i64, name: &'static str, value: &'static str) -> KineRow {
    KineRow { id, created: true, deleted: false, create_revision: 0, lease: 0, name: name.into(), value: value.into() }
}

fn update(id: i64, name: &'static str, value: &'static str, create_revision: i64) -> KineRow {
    KineRow { created: false, create_revision, ..creation(id, name, value) }
}

fn deletion(id: i64, name: &'static str, create_revision: i64) -> KineRow {
    KineRow { deleted: true, ..update(id, name, "", create_revision) }
}

fn random_bytes(rng: &mut kit::Rng) -> Bytes {
    (0..rng.below(12)).map(|_| rng.number().to_le_bytes()[0]).collect()
}

#[test]
fn a_printed_row_parses_to_itself_and_a_cut_or_garbled_row_does_not() {
    let mut rng = kit::Rng::new(kit::seed());
    for _ in 0..1000 {
        let row = KineRow {
            id: rng.number().cast_signed(),
            created: rng.chance(50),
            deleted: rng.chance(50),
            create_revision: rng.between(0, 1 << 40),
            lease: rng.between(-5, 5000),
            name: random_bytes(&mut rng),
            value: random_bytes(&mut rng),
        };
        let line = line(&row).into_bytes();
        assert_eq!(KineRow::parse(&line), Ok(row));
        let (start, end) = line.split_at(rng.below(line.len()));
        assert!(KineRow::parse(start).is_err(), "{start:?}");
        let garbled = [start, &[*rng.pick(b"\t\r\0 xN\\\xff")], end].concat();
        assert!(KineRow::parse(&garbled).is_err(), "{garbled:?}");
        assert!(TableSummary::parse(&line).is_err());
    }
}

#[test]
fn rows_become_the_changes_that_clients_of_kine_saw() {
    let mut translation = Translation::default();
    for (row, expected) in [
        (creation(1, "/registry/health", "ok"), "none"),
        (creation(2, "compact_rev_key", ""), "none"),
        (update(5, "old", "v", 3), "old=v create 3 version 2 lease 0"),
        (KineRow { lease: 60, ..creation(6, "a", "1") }, "a=1 create 6 version 1 lease 60"),
        (KineRow { lease: 70, ..update(7, "a", "2", 6) }, "a=2 create 6 version 2 lease 70"),
        (deletion(8, "gap-8", 0), "none"),
        (deletion(9, "a", 6), "a deleted"),
        (KineRow { lease: 80, ..creation(10, "a", "3") }, "a=3 create 10 version 1 lease 80"),
        (creation(11, "gap-11", "x"), "gap-11=x create 11 version 1 lease 0"),
        (creation(12, "compact_rev_key_apiserver", "7"), "compact_rev_key=0 create 12 version 7 lease 0"),
        (update(13, "compact_rev_key_apiserver", "8|9|", 12), "compact_rev_key=9| create 12 version 8 lease 0"),
    ] {
        let described = translation.change(row).expect("a sound row").map(|change| match change.kind {
            ChangeKind::Tombstone => format!("{} deleted", change.key.escape_ascii()),
            ChangeKind::Put { create, version, lease, value } => {
                let key = change.key.escape_ascii();
                format!("{key}={} create {create} version {version} lease {lease}", value.escape_ascii())
            }
        });
        assert_eq!(described.as_deref().unwrap_or("none"), expected);
    }
    let leases: Vec<_> = translation.leases().iter().map(|lease| (lease.id.0, lease.ttl, lease.remaining)).collect();
    assert_eq!(leases, [(80, 80, 80)]);
    assert_eq!(translation.keys_left_out(), 1);
    assert!(Translation::default().change(creation(1, "a", "")).is_err());
}

#[test]
fn urls_mean_what_they_mean_to_kine() {
    for (url, arguments, password) in [
        ("postgres://", "--dbname=postgres://postgres@localhost/kubernetes", Some("postgres")),
        ("postgresql://u:a%2F+&@b@h:1/K3s", "--dbname=postgres://u@h:1/k3s", Some("a/+&@b")),
        ("postgres://[::1]:5,b?password=a+b&pool_max_conns=3", "--dbname=postgres://[::1]:5,b/kubernetes", Some("a b")),
        ("postgres:///d?host=/run&sslmode=disable", "--dbname=postgres:///d?host=%2Frun&sslmode=disable", None),
        ("mysql://", "--socket=/var/run/mysqld/mysqld.sock --user=root --database=kubernetes", None),
        ("mysql://u:a/@:%41@tcp(h:1)/K?parseTime=true", "--host=h --port=1 --user=u --database=K", Some("a/@:%41")),
        ("mysql://tcp([::1])/", "--host=::1 --port=3306 --database=kubernetes", None),
        ("mysql://u@/d?tls=true", "--loose-ssl-mode=VERIFY_IDENTITY --loose-ssl-verify-server-cert", None),
    ] {
        let source = url::source(url, &TlsFiles::default()).expect(url);
        let all = source.arguments.join(" ".as_ref()).into_string().expect("text");
        assert!(all.ends_with(arguments), "{url}: {all}");
        let variable = source.variables.iter().find(|(name, _)| ["PGPASSWORD", "MYSQL_PWD"].contains(name));
        assert_eq!(variable.and_then(|(_, value)| value.to_str()), password, "{url}");
    }
}

#[test]
fn no_password_reaches_a_command_line_or_a_message() {
    let mut rng = kit::Rng::new(kit::seed());
    let forms =
        ["postgres://u:*@h/d", "postgres://u:*@h", "mysql://u:*@tcp(h)/d", "mysql://u:*@h", "u:*@h", "x://u:*@h"];
    for _ in 0..5000 {
        let fragments = ["secret", "1", "/", "?", "#", "@", ":", "%", "&", "=", "(", ")", "]", ","];
        let password: String = (0..=rng.below(5)).map(|_| *rng.pick(&fragments)).collect();
        let url = rng.pick(&forms).replace('*', &password);
        let visible = match url::source(&url, &TlsFiles::default()) {
            Ok(source) => format!("{} {:?}", source.name, source.arguments),
            Err(why) => why,
        };
        assert!(!visible.contains("secret"), "{url}: {visible}");
    }
}

const SHELL: Dialect =
    Dialect { programs: &["sh"], package: "dash", begin: "", hex_name: "", hex_value: "", streamed: str::to_owned };

/// Prints the summary of a table with two rows, and its first row.
const FIRST_HALF: &str = r"printf '2\t3\t0\t2\n2\t1\t0\t0\t0\t1\t61\t31\n'";
const SECOND_HALF: &str = r"printf '3\t1\t0\t0\t0\t1\t62\t32\n'";

/// Imports from a script, in which `$0` is a file of the source. Checks that only a success completes the directory.
fn import_from(dialect: &'static Dialect, script: &str) -> Result<String, String> {
    let scratch = tempfile::tempdir().expect("a directory");
    let dir = scratch.path().join("data");
    let file = scratch.path().join("file");
    let source = Source {
        arguments: vec!["-c".into(), script.into(), file.clone().into()],
        files: vec![FileStamp::take(file)],
        ..Source::server("the table".into(), dialect)
    };
    let options = Options::for_directory(&RealFs, &dir);
    let outcome = super::import(&source, Duration::ZERO, &dir, &options);
    let is_complete = dir.exists()
        && storage::Import::begin(&dir, storage::Revision(-1), &options, &storage::Environment::system()).is_err();
    assert_eq!(is_complete, outcome.is_ok(), "{outcome:?}");
    outcome
}

#[test]
fn only_a_whole_and_quiet_table_gives_a_directory() {
    let whole = format!("{FIRST_HALF}; {SECOND_HALF}");
    let imported = import_from(&SHELL, &whole).expect("an import");
    assert!(imported.starts_with("imported revision=3 compacted=-1 keys=2 versions=2 "), "{imported}");
    for (script, part) in [
        ("echo 'Error: no such table' >&2; echo more >&2; exit 1".to_owned(), "no such table; give"),
        (r"printf '0\t0\t0\t0\n'".to_owned(), "is empty"),
        (FIRST_HALF.to_owned(), "after 1 of 2 rows"),
        (format!("{FIRST_HALF}; printf 3"), "within a row"),
        (format!("{FIRST_HALF}; echo nonsense"), "8 columns"),
        (format!("{whole}; echo lost >&2; exit 3"), "lost; run the import again"),
        (format!("{whole}; : >\"$0\""), "still changes"),
        (format!(r#"[ -e "$0-other" ] && printf '3\t4\t0\t2\n'; : >"$0-other"; {whole}"#), "still changes"),
        (whole.replace("62", "61"), "2 are expected"),
    ] {
        let why = import_from(&SHELL, &script).expect_err(&script);
        assert!(why.contains(part) && !why.contains('\n'), "{script}: {why}");
    }
    let why = import_from(&Dialect { programs: &["no-such-client"], ..SHELL }, "").expect_err("no program");
    assert!(why.contains("no-such-client is not on the PATH: install"), "{why}");
}
