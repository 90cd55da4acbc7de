//! `--config-file`: YAML or JSON with flag names as keys. It replaces the other flags and the variables.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::DuplicateKeyPolicy;

use super::grammar::{Given, lookup};
use super::ignored;
use super::overridden::Overridden;
use super::table::Kind;
use super::unknown_key::{KeyVerdict, UnknownKey, refusal, typing_errors};

/// A value, as it is written.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Value {
    Nothing,
    Truth(bool),
    Integer(i64),
    LargeInteger(u64),
    Number(f64),
    Text(String),
    List(Vec<Value>),
    Block(Entries),
}

/// Stands for the flag of a key that means nothing here.
const NO_FLAG: &str = "";

/// The blocks that etcd has, with the flags that their keys stand for.
const BLOCKS: &[(&str, &[(&str, &str)])] = &[
    (
        "client-transport-security",
        &[
            ("cert-file", "cert-file"),
            ("key-file", "key-file"),
            ("client-cert-file", "client-cert-file"),
            ("client-key-file", "client-key-file"),
            ("client-cert-auth", "client-cert-auth"),
            ("trusted-ca-file", "trusted-ca-file"),
            ("auto-tls", "auto-tls"),
            ("allowed-cn", "client-cert-allowed-cn"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
            ("skip-client-san-verification", NO_FLAG),
        ],
    ),
    (
        "peer-transport-security",
        &[
            ("cert-file", "peer-cert-file"),
            ("key-file", "peer-key-file"),
            ("client-cert-file", "peer-client-cert-file"),
            ("client-key-file", "peer-client-key-file"),
            ("client-cert-auth", "peer-client-cert-auth"),
            ("trusted-ca-file", "peer-trusted-ca-file"),
            ("auto-tls", "peer-auto-tls"),
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
            ("skip-client-san-verification", "peer-skip-client-san-verification"),
        ],
    ),
    ("socket-options", &[("reuse-port", "socket-reuse-port"), ("reuse-address", "socket-reuse-address")]),
    ("discovery-config", &[("token", "discovery-token")]),
];

/// The durations that etcd has too. Its files give them in nanoseconds.
const ETCD_DURATIONS: [&str; 5] = [
    "corrupt-check-time",
    "grpc-keepalive-interval",
    "grpc-keepalive-timeout",
    "warning-apply-duration",
    "watch-progress-notify-interval",
];
const NANOSECONDS_PER_SECOND: i64 = 1_000_000_000;

/// What a file says. No line has the file's name.
#[derive(Default)]
pub(super) struct FileContents {
    pub(super) given: Given,
    pub(super) warnings: Vec<String>,
    /// Each of them stops the start.
    pub(super) faults: Vec<String>,
    /// The values that a later key of the same name has replaced.
    pub(super) repeated: Vec<Overridden>,
    unknown: Vec<UnknownKey>,
}

/// The keys of one block.
#[derive(Debug, Default)]
struct Entries {
    /// Sorted.
    last: BTreeMap<String, Value>,
    /// The earlier entries of repeated keys.
    replaced: Vec<(String, Value)>,
}

impl<'de> Deserialize<'de> for Entries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Entries, D::Error> {
        deserializer.deserialize_map(Entries::default())
    }
}

impl<'de> Visitor<'de> for Entries {
    type Value = Entries;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("keys and values")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Entries, A::Error> {
        while let Some((key, value)) = map.next_entry::<String, Value>()? {
            if let Some(earlier) = self.last.insert(key.clone(), value) {
                self.replaced.push((key, earlier));
            }
        }
        Ok(self)
    }
}

/// Parses a file. The error is one line, and means that the file is no YAML with keys.
pub(super) fn parse(text: &str) -> Result<FileContents, String> {
    let mut contents = FileContents::default();
    let top = read(text, DuplicateKeyPolicy::LastWins)?;
    if let Err(duplicate) = read(text, DuplicateKeyPolicy::Error) {
        // The parser's text ends with advice for programmers.
        let duplicate = duplicate.replace(", set DuplicateKeyPolicy in Options if acceptable", "");
        contents.warnings.push(format!("{duplicate}; the last one counts, as in etcd"));
    }

    contents.add_entries(top, FileContents::add_top);
    for key in std::mem::take(&mut contents.unknown) {
        match key.verdict(&contents.given) {
            KeyVerdict::Warning(line) => contents.warnings.push(line),
            KeyVerdict::Refusal(line) => contents.faults.push(line),
        }
    }
    Ok(contents)
}

/// The entries of the one document that is not empty.
fn read(text: &str, duplicate_keys: DuplicateKeyPolicy) -> Result<Entries, String> {
    let options = serde_saphyr::options! {
        with_snippet: false, duplicate_keys: duplicate_keys, lowercase_radix_prefixes_only: true
    };
    let mut documents = serde_saphyr::from_multiple_with_options::<Entries>(text, options).map_err(|error| {
        let why = error.to_string().replace('\n', " ");
        let is_about_a_value =
            ["expected any value", "non-finite", "untagged enum"].iter().any(|part| why.contains(part));
        if is_about_a_value && let Some(place) = error.location() {
            return format!("the value at line {} cannot be read; if it is text, put it in quotes", place.line());
        }
        why
    })?;
    if documents.len() > 1 {
        return Err("it has several YAML documents; remove the --- between them".to_owned());
    }
    Ok(documents.pop().unwrap_or_default())
}

impl FileContents {
    /// `add` gets the keys in lower case, because etcd matches them in any case.
    fn add_entries(&mut self, entries: Entries, add: impl Fn(&mut FileContents, &str, Value)) {
        for (key, value) in entries.last {
            add(self, &key.to_ascii_lowercase(), value);
        }

        for (key, value) in entries.replaced {
            let mut earlier = FileContents::default();
            add(&mut earlier, &key.to_ascii_lowercase(), value);
            self.repeated.append(&mut earlier.repeated);
            self.repeated.extend(earlier.given.into_iter().map(|(flag, value)| Overridden {
                source: format!("--{flag} from the repeated key {}", key.escape_debug()),
                flag,
                value,
            }));
        }
    }

    fn add_top(&mut self, key: &str, value: Value) {
        let block = BLOCKS.iter().find(|(block, _)| *block == key);
        let is_flag = lookup(key).is_some_and(|(name, _)| !["version", "config-file"].contains(&name));
        match (block, value) {
            (_, Value::Nothing) => {}
            (Some((_, flags)), Value::Block(entries)) => self.add_block(&format!("{key}: "), flags, entries),
            (Some(_), _) => self.faults.push(format!("{key}: keys and values are expected below it")),
            (None, value) if is_flag => self.set(key, key, value),
            (None, value) => self.add_unknown("", key, &[], value),
        }
    }

    fn add_block(&mut self, block_path: &str, flags: &'static [(&str, &str)], entries: Entries) {
        self.add_entries(entries, |contents, key, value| match flags.iter().find(|(known, _)| *known == key) {
            Some((_, NO_FLAG)) => {}
            Some((_, flag)) => contents.set(&format!("{block_path}{key}"), flag, value),
            None => contents.add_unknown(block_path, key, flags, value),
        });
    }

    /// The keys of an unknown block count one by one, so a misspelled block cannot hide a vital setting.
    fn add_unknown(&mut self, block_path: &str, key: &str, siblings: &'static [(&str, &str)], value: Value) {
        if let Value::Block(entries) = value {
            if let Some((block, _)) =
                BLOCKS.iter().find(|(block, _)| block.ends_with("security") && typing_errors(key, block).is_some())
            {
                return self.faults.push(refusal(block_path, key, block));
            }
            return self.add_block(&format!("{block_path}{key}: "), &[], entries);
        }
        let value = written(value, Kind::Text).unwrap_or_default();
        self.unknown.push(UnknownKey { block_path: block_path.to_owned(), name: key.to_owned(), value, siblings });
    }

    /// Records the value of a flag; nothing and the empty text count as not set.
    fn set(&mut self, shown: &str, flag: &str, value: Value) {
        let (name, kind) = lookup(flag).expect("the caller has a known flag");
        // Only members parse this flag, so its kind is text.
        let kind = if name == "corrupt-check-time" { Kind::Duration } else { kind };
        // etcd takes 2e10 as a whole number.
        let value = match value {
            Value::Number(number) => number.to_string().parse().map_or(value, Value::Integer),
            other => other,
        };
        if let Value::Integer(number @ 1..NANOSECONDS_PER_SECOND) = value
            && kind == Kind::Duration
            && !ETCD_DURATIONS.contains(&name)
        {
            return self.faults.push(format!(
                "{shown}: {number} would mean {number} nanoseconds; add a unit, as in {number}s, {number}h or {number}d"
            ));
        }

        let Some(text) = written(value, kind) else {
            return self.faults.push(format!("{shown}: one value, or a list of values, is expected"));
        };
        // In etcd's files, a validity of 0 means the default.
        if text.is_empty() || (name == "self-signed-cert-validity" && text == "0") {
            return;
        }

        let before = self.given.insert(name.to_owned(), text.clone());
        if before.is_some_and(|before| before != text) && !ignored::is_inert(name) {
            self.faults.push(format!("{shown}: set twice, under two names of --{name}"));
        }
    }
}

/// The value in command-line notation; `None` for a block.
fn written(value: Value, kind: Kind) -> Option<String> {
    match value {
        Value::Nothing => Some(String::new()),
        Value::Truth(truth) => Some(truth.to_string()),
        // A duration without a unit is in nanoseconds.
        Value::Integer(number) if kind == Kind::Duration => Some(format!("{number}ns")),
        Value::Integer(number) => Some(number.to_string()),
        Value::LargeInteger(number) => Some(number.to_string()),
        Value::Number(number) => Some(number.to_string()),
        Value::Text(text) => Some(text),
        Value::List(values) => {
            let parts: Option<Vec<String>> = values.into_iter().map(|value| written(value, kind)).collect();
            parts.map(|parts| parts.join(","))
        }
        Value::Block(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: &[(&str, &str)]) {
        let expected: Given = expected.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let FileContents { given, warnings, faults, .. } = parse(text).expect(text);
        assert_eq!((given, warnings, faults), (expected, Vec::new(), Vec::new()), "{text}");
    }

    #[track_caller]
    fn check_warning(text: &str, part: &str) {
        let FileContents { warnings, faults, .. } = parse(text).expect(text);
        assert!(faults.is_empty(), "{text}: {faults:?}");
        assert!(matches!(warnings.as_slice(), [only] if only.contains(part)), "{text}: {warnings:?}");
    }

    #[track_caller]
    fn check_refused(text: &str, part: &str) {
        let refusal = parse(text).map_or_else(|why| why, |contents| contents.faults.join("; "));
        assert!(!refusal.is_empty(), "{text}");
        assert!(refusal.contains(part) && !refusal.contains('\n'), "{text}: {refusal}");
    }

    #[test]
    fn keys_are_flags_and_values_are_written_as_on_a_command_line() {
        check("", &[]);
        check("# nothing\n", &[]);
        check(
            "name: a\nmax-txn-ops: 7\nquota-backend-bytes: -1\n",
            &[("name", "a"), ("max-txn-ops", "7"), ("quota-backend-bytes", "-1")],
        );
        check(r#"{"name": "a", "pre-vote": true}"#, &[("name", "a"), ("pre-vote", "true")]);
        check("name: 5\nauto-compaction-retention: 1\n", &[("name", "5"), ("auto-compaction-retention", "1")]);
        check("log-outputs: [stderr, stdout]\n", &[("log-outputs", "stderr,stdout")]);
        check("name: 'a: b # c'\ndata-dir: \"/d\\u0020e\"\n", &[("name", "a: b # c"), ("data-dir", "/d e")]);
        check("---\nname: 0X1F\n---\n", &[("name", "0X1F")]);
        check("discovery-srv:\nname: ''\nwal-dir: ~\n", &[]);
    }

    #[test]
    fn whole_numbers_are_exact_and_a_leading_zero_changes_nothing() {
        for (written, read) in [
            ("0", "0"),
            ("0100", "100"),
            ("0128", "128"),
            ("0o100", "64"),
            ("0x40", "64"),
            ("'0100'", "0100"),
            ("0.5", "0.5"),
            ("18446744073709551615", "18446744073709551615"),
        ] {
            check(&format!("name: {written}\n"), &[("name", read)]);
        }
    }

    #[test]
    fn a_duration_is_a_number_of_nanoseconds_or_written_out() {
        check("grpc-keepalive-timeout: 20000000000\n", &[("grpc-keepalive-timeout", "20000000000ns")]);
        check("grpc-keepalive-timeout: 2e10\n", &[("grpc-keepalive-timeout", "20000000000ns")]);
        check("corrupt-check-time: 5000\n", &[("corrupt-check-time", "5000ns")]);
        check("grpc-keepalive-timeout: 20s\n", &[("grpc-keepalive-timeout", "20s")]);
        check(
            "experimental-watch-progress-notify-interval: 5000000000\n",
            &[("watch-progress-notify-interval", "5000000000ns")],
        );
    }

    #[test]
    fn a_duration_of_our_own_needs_a_unit_below_one_second() {
        for flag in ["history-retention", "backup-keep", "backup-full", "backup-interval", "scrub-interval"] {
            check_refused(&format!("{flag}: 7\n"), &format!("{flag}: 7 would mean 7 nanoseconds; add a unit"));
            check_refused(&format!("{flag}: 999999999\n"), "add a unit");
            check(&format!("{flag}: 0\n"), &[(flag, "0ns")]);
            check(&format!("{flag}: 1000000000\n"), &[(flag, "1000000000ns")]);
        }
        check("warning-apply-duration: 100000000\n", &[("warning-apply-duration", "100000000ns")]);
    }

    #[test]
    fn blocks_stand_for_the_flags_of_the_same_meaning() {
        let text = "client-transport-security:\n  cert-file: /c\n  client-cert-auth: true\n  allowed-hostname: [a, b]\n\
                    peer-transport-security:\n  cert-file: /p\n  allowed-cn: [c]\n  client-cert-auth: false\n\
                    socket-options: {reuse-port: true}\n";
        check(
            text,
            &[
                ("cert-file", "/c"),
                ("client-cert-auth", "true"),
                ("client-cert-allowed-hostname", "a,b"),
                ("peer-cert-file", "/p"),
                ("peer-cert-allowed-cn", "c"),
                ("peer-client-cert-auth", "false"),
                ("socket-reuse-port", "true"),
            ],
        );
        check("client-transport-security:\n", &[]);
        check_refused("client-transport-security: true\n", "keys and values");
    }

    #[test]
    fn spellings_that_etcd_takes_count_as_there() {
        check(
            "Data-Dir: /d\nPeer-Transport-Security: {Cert-File: /c}\n",
            &[("data-dir", "/d"), ("peer-cert-file", "/c")],
        );
        check("self-signed-cert-validity: 0\n", &[]);
        check("cert-file: /c\nclient-transport-security: {cert-file: /c}\n", &[("cert-file", "/c")]);
        check("client-transport-security: {skip-client-san-verification: true}\n", &[]);
        check("discovery-config: {token: t}\n", &[("discovery-token", "t")]);
        check(
            "client-transport-security: {skip-client-san-verification: false}\n\
             peer-transport-security: {skip-client-san-verification: true}\n",
            &[("peer-skip-client-san-verification", "true")],
        );

        let twice = parse("name: a\nname: b\n").expect("etcd takes it");
        assert_eq!(twice.given.get("name").map(String::as_str), Some("b"));
        let is_clear =
            |line: &str| line.contains("name") && line.contains("last one counts") && !line.contains("Policy");
        assert!(matches!(twice.warnings.as_slice(), [only] if is_clear(only)), "{:?}", twice.warnings);
    }

    #[test]
    fn an_unknown_key_that_is_safe_to_ignore_is_a_warning() {
        for (text, part) in [
            ("nothing-like-it: 1", "unknown key nothing-like-it has no effect"),
            ("config-file: /x", "unknown key config-file"),
            ("version: true", "unknown key version"),
            ("hearbeat-interval: 200", "heartbeat-interval is a similar one"),
            ("listen-curve-preferences: [X25519]", "has no effect"),
            ("experimental-snapshot-catch-up-entries: 5000", "has no effect"),
            ("data-dirr: /a\ndata-dir: /b", "data-dir is a similar one"),
            ("client-cert-auht: false", "client-cert-auth is a similar one"),
            ("peer-transport-security: {peer-client-cert-auth: true}", "; client-cert-auth is a similar one"),
            (
                "peer-transport-security: {ca-file: /a, trusted-ca-file: /a}",
                "peer-transport-security: unknown key ca-file",
            ),
            ("client-transport-security: {ca-file: }", "unknown key ca-file"),
            ("discovery-config: {client: {dial-timeout: 2}}", "discovery-config: client: unknown key dial-timeout"),
        ] {
            check_warning(text, part);
        }
    }

    #[test]
    fn an_unknown_key_that_may_hide_a_vital_setting_is_refused() {
        for (text, part) in [
            ("listen-client-url: http://a:1", "listen-client-url is not safe to ignore: write listen-client-urls"),
            ("data_dir: /d", "write data-dir"),
            ("dataDir: /d", "write data-dir"),
            ("root-password: hush", "write the variable ETCD_ROOT_PASSWORD_FILE"),
            ("backup-too: s3://b", "write backup-to"),
            ("enable-grpc-gatway: false", "write enable-grpc-gateway"),
            ("client-transport-security: {certfile: /c}", "write cert-file"),
            ("client-transport-security: {client-cert-auht: true}", "write client-cert-auth"),
            ("client-transport-security: {ca-file: /a}", "write trusted-ca-file"),
            ("client-transport-security: {client-crl-file: /l}", "write client-crl-file at the top level"),
            ("peer-transport-security: {peer-cert-allowed-cn: a}", "write allowed-cn"),
            ("client-transport-securty: {cert-file: /c}", "write client-transport-security"),
            ("peer-transport-securty: {allowed-cn: a}", "write peer-transport-security"),
            ("etcd: {data-dir: /d}", "write data-dir at the top level"),
            ("nam: a\ndata_dir: /d", "write data-dir, or remove it; unknown key nam"),
        ] {
            check_refused(text, part);
        }
    }

    #[test]
    fn what_cannot_be_meant_is_refused_with_its_key() {
        check_refused("name: {a: b}\n", "name: one value");
        let twice = "watch-progress-notify-interval: 1\nexperimental-watch-progress-notify-interval: 2\n";
        check_refused(twice, "set twice");
        for value in ["202701080000001234567", "12e45678", "{{ name }}"] {
            check_refused(
                &format!("data-dir: /d\nname: {value}\n"),
                "line 2 cannot be read; if it is text, put it in quotes",
            );
        }
        check_refused("name: a\n---\ndata-dir: /d\n", "several YAML documents");
        check_refused("- name\n", "");
        check_refused("name: [a\n", "");
        check_refused("just text\n", "");
    }

    #[test]
    fn no_text_ends_the_process() {
        // Every shorter beginning of a file, and each of its bytes replaced.
        let text = "name: &a x\nlog-outputs: [*a, 'b']\nclient-transport-security: {cert-file: \"\\x41\"}\n# c\n";
        for end in 0..text.len() {
            drop(parse(text.get(..end).unwrap_or_default()));
            for byte in [b'\t', b'*', b'{', b'\n', b'!', 0] {
                let mut bytes = text.as_bytes().to_vec();
                bytes.splice(end..=end, [byte]);
                drop(parse(&String::from_utf8_lossy(&bytes)));
            }
        }
        let bomb = "a: &a [x,x]\nb: &b [*a,*a]\nc: &c [*b,*b]\nlog-outputs: [*c,*c]\n";
        assert_eq!(parse(bomb).expect("it is small").warnings.len(), 3);
    }
}
