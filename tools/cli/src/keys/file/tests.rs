//! Files as `dump`, etcdctl, editors and chance write them.

use kit::{Rng, seed, size};

use super::*;

fn pair(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> KeyValue {
    KeyValue { key: key.as_ref().to_vec().into(), value: value.as_ref().to_vec().into(), ..KeyValue::default() }
}

fn parsed(file: &[u8]) -> serde_json::Result<(Vec<KeyValue>, FileFacts)> {
    let mut keys = Vec::new();
    let facts = read(file, &mut |stored| {
        keys.push(stored);
        Ok(())
    })?;
    Ok((keys, facts))
}

fn dumped(keys: &[KeyValue]) -> String {
    format!("{}\n{}\n{CLOSING}\n", opening("", 7), keys.iter().map(line).collect::<Vec<_>>().join(",\n"))
}

/// The text as it is, and in each encoding with a mark and CRLF.
fn as_saved(text: &str) -> Vec<Vec<u8>> {
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    vec![text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), marked.clone().into_bytes()]
}

fn random_keys(rng: &mut Rng) -> Vec<KeyValue> {
    let pieces =
        ["a", "/", " ", "\"", "\\", "\r\n", "\t", "é", "🦀", "\u{feff}", "\u{202e}", "\u{e000}", "\0", "\u{9b}"];
    let bytes = |rng: &mut Rng, length| {
        if rng.chance(20) { rng.bytes(length) } else { (0..length).flat_map(|_| rng.pick(&pieces).bytes()).collect() }
    };
    (0..rng.below(5)).map(|length| pair(bytes(rng, length + 1), bytes(rng, length))).collect()
}

#[test]
fn any_keys_survive_a_dump_however_an_editor_saves_it() {
    let mut rng = Rng::new(seed());
    for _ in 0..size(300, 3000, 30_000) {
        let keys = random_keys(&mut rng);
        for file in as_saved(&dumped(&keys)) {
            assert_eq!(parsed(&file).expect("a valid file").0, keys);
        }
    }
}

#[test]
fn a_cut_file_is_refused_and_a_mutated_one_is_read_only_if_it_is_json() {
    let mut rng = Rng::new(seed());
    for _ in 0..size(1000, 10_000, 100_000) {
        let text = dumped(&random_keys(&mut rng));
        for file in as_saved(text.trim_end()) {
            assert!(parsed(file.split_at(rng.below(file.len())).0).is_err());

            let mutated = rng.mutated(&file);
            let Ok((keys, _)) = parsed(&mutated) else { continue };
            let json: serde_json::Value =
                serde_json::from_reader(BufReader::new(TypedFile::decoded(&mutated[..]))).expect("JSON");
            assert_eq!(json.get("keys").and_then(|list| list.as_array()).map(Vec::len), Some(keys.len()));
        }
    }
}

#[test]
fn the_output_of_etcdctl_is_read_with_its_leases_and_gaps() {
    let whole = br#"{"header":{"cluster_id":14841639068965178418,"revision":3},"kvs":[
        {"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"/wA=","lease":7587869165910281987},
        {"key":"Yg==","create_revision":3,"mod_revision":3,"version":1}],"more":true,"count":3}"#;
    let facts = FileFacts { revision: Some(3), is_partial: true, ..FileFacts::default() };
    let leased = KeyValue { lease: SOME_LEASE, ..pair("a", b"\xff\0") };
    assert_eq!(parsed(whole).expect("a valid file"), (vec![leased, pair("b", "")], facts));

    assert!(parsed(br#"{"kvs":[{"key":"YQ=="}]}"#).expect("a valid file").1.lacks_values);
    let of_gateway = FileFacts { revision: Some(1), ..FileFacts::default() };
    assert_eq!(parsed(br#"{"header":{"revision":"1"}}"#).expect("a valid file"), (Vec::new(), of_gateway));
}

#[test]
fn a_slip_of_the_editor_is_named_with_its_line() {
    for (entry, cause) in [
        (r#"{"key": "a"}"#, r#"either "value" or "value_base64""#),
        (r#"{"key": "a", "value": null}"#, r#"either "value" or "value_base64""#),
        (r#"{"key": "a", "key_base64": "YQ==", "value": ""}"#, r#"either "key" or "key_base64""#),
        (r#"{"key": "a", "vaule": "b"}"#, "unknown field `vaule`"),
        (r#"{"key": "a", "value": "b", "value": "c"}"#, "duplicate field `value`"),
        (r#"{"key": "a", "value": 5}"#, "expected a string"),
        (r#"{"key": "a", "value_base64": "blue!"}"#, "the value is not base64"),
        (r#"{"key": "", "value": "b"}"#, "a key is empty"),
        (r#"{"key": "a", "value": "b"},"#, "trailing comma"),
        (r#"], "keys": ["#, "stands twice"),
    ] {
        let error = parsed(format!("{{\"keys\": [\n{entry}]}}").as_bytes()).expect_err(entry);
        assert!(error.to_string().contains(cause) && error.line() == 2, "{error}");
    }
    for (file, cause) in [(&b"{}"[..], "`keys`"), (&b"[]"[..], "sternpost dump")] {
        assert!(parsed(file).is_err_and(|error| error.to_string().contains(cause)), "{cause}");
    }
}

#[test]
fn an_endless_entry_is_refused() {
    let endless = br#"{"keys": [{"key": "a", "value": ""#.chain(io::repeat(b'x'));
    assert!(read(endless, &mut |_| Ok(())).is_err_and(|error| error.to_string().contains("an entry is too large")));
}
