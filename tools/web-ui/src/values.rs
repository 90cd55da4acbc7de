//! The value of a key and its versions, as readable text.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use objects::{FieldChange, ReadableValue, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;
use serde_json::{Value, json};
use storage::shell;
use tools_undo::{
    ApiClient, ChangeStory, ClientError, KeySelection, KubeRegistry, is_secret, legible, one_key, pb, resource_name,
};

use super::json_forms::moment;
use super::restore_outcome::{LINE_LETTERS_MAX, shortened};
use super::secret_text;
use super::work::WorkPermit;

/// An answer ends after this many versions, or this many bytes of values or changes.
const VERSIONS_MAX: usize = 30;
const VERSIONS_BYTES: usize = 2 << 20;
/// It also ends after this many hidden versions, or this many bytes of their values.
const HIDDEN_MAX: usize = 300;
const HIDDEN_BYTES: usize = 16 << 20;
/// The lines of the changes of one version. Further fields have a note instead.
const LINES_MAX: usize = 20_000;
/// The fields of a change in a list of many, the lines of each, and the bytes of all.
const BRIEF_FIELDS_MAX: usize = 8;
const BRIEF_LINES_MAX: usize = 12;
pub(super) const BRIEF_BYTES_MAX: usize = 8 << 10;
/// The letters that a long line keeps before its difference.
const CONTEXT_LETTERS: usize = 60;

/// Whether an answer has the values of Secrets.
#[derive(Clone, Copy, PartialEq, serde::Deserialize)]
#[serde(from = "bool")]
pub(super) enum SecretView {
    Veiled,
    Revealed,
}

impl From<bool> for SecretView {
    fn from(reveal: bool) -> SecretView {
        if reveal { SecretView::Revealed } else { SecretView::Veiled }
    }
}

impl SecretView {
    fn hides(self, key: &[u8], value: Option<&ReadableValue>) -> bool {
        self == SecretView::Veiled && is_secret(key, value)
    }
}

pub(super) fn fields(fields: &[FieldChange], redacted: bool) -> Value {
    let mut lines_left = LINES_MAX;
    let field = |field: &FieldChange| {
        let lines = (!redacted).then(|| {
            let lines = if lines_left > 0 { lines(field) } else { Vec::new() };
            let fits = lines_left > 0 && lines.len() <= lines_left;
            lines_left = lines_left.saturating_sub(lines.len());
            if fits {
                lines
            } else {
                vec![" (too many lines for the web UI: `sternpost history` prints them)".to_owned()]
            }
        });
        json!({"path": escaped_line(&field.path), "lines": lines})
    };
    fields.iter().map(field).collect()
}

fn lines(field: &FieldChange) -> Vec<String> {
    field.text_diff().unwrap_or_else(|| {
        let [old, new] = field.sides();
        let sides = [field.old.as_ref().map(|_| format!("-{old}")), field.new.as_ref().map(|_| format!("+{new}"))];
        sides.into_iter().flatten().collect()
    })
}

/// The first fields and lines of a change, for a list of many changes.
pub(super) fn brief_fields(fields: &[FieldChange], redacted: bool) -> Value {
    let mut bytes = 0;
    let mut shown = Vec::new();
    for field in fields.iter().take(BRIEF_FIELDS_MAX) {
        let all = if redacted { Vec::new() } else { lines(field) };
        let first_lines = all.iter().take(BRIEF_LINES_MAX);
        let mut lines: Vec<String> = first_lines.map(|line| shortened(&from_difference(line, &all))).collect();
        if all.len() > lines.len() {
            lines.push(" …".to_owned());
        }

        let path = shortened(&escaped_line(&field.path));
        bytes += path.len() + lines.iter().map(String::len).sum::<usize>();
        if bytes > BRIEF_BYTES_MAX {
            break;
        }
        shown.push(json!({"path": path, "lines": if redacted { None } else { Some(lines) }}));
    }
    json!({"more": fields.len() - shown.len(), "fields": shown})
}

/// A long line of a diff, from shortly before the place where it leaves the most similar line of the other side.
fn from_difference(line: &str, diff: &[String]) -> String {
    let Some((sign @ ("+" | "-"), text)) = line.split_at_checked(1) else { return line.to_owned() };
    let others =
        diff.iter().take(BRIEF_LINES_MAX).filter_map(|other| other.strip_prefix(if sign == "+" { '-' } else { '+' }));
    let shared =
        others.map(|other| text.chars().zip(other.chars()).take_while(|(own, other)| own == other).count()).max();
    match shared.filter(|shared| *shared > LINE_LETTERS_MAX / 2 && text.chars().count() >= LINE_LETTERS_MAX) {
        Some(shared) => format!("{sign}…{}", String::from_iter(text.chars().skip(shared - CONTEXT_LETTERS))),
        None => line.to_owned(),
    }
}

pub(super) async fn value(
    client: &ApiClient,
    permit: WorkPermit,
    secrets: SecretView,
    selection: KeySelection,
    revision: i64,
    may_write: bool,
) -> Result<Value, ClientError> {
    let key = selection.keys.key.clone();
    let gaps =
        client.resolve(pb::ResolveRequest { keys: Some(one_key(key.clone())), ..Default::default() }).await?.gaps;
    let found = version_at(client, &key, revision).await?;
    let revision = found.as_ref().map(|kv| kv.mod_revision);
    let facts =
        found.as_ref().map(|kv| json!({"bytes": kv.value.len(), "version": kv.version, "leased": kv.lease != 0}));
    let mut shown = ShownValue { is_veiled: secrets.hides(&key, None), ..ShownValue::default() };
    if !shown.is_veiled
        && let Some(mut found) = found
    {
        let bytes = permit.memory_for_or_abridge(&mut found.value);
        shown = permit.run(bytes, move || ShownValue::of(&found.value, secrets)).await?;
    }
    Ok(json!({
        "path": escaped_line(&key), "object": object_name(selection.kube_registry(), &key), "veiled": shown.is_veiled,
        "notes": selection.gap_notes(&gaps, 0), "revision": revision, "mayWrite": may_write,
        "facts": facts, "text": shown.text, "syntax": shown.syntax, "managers": shown.managers,
    }))
}

/// Inside a replica's hole, a version is known only at its own revision.
async fn version_at(client: &ApiClient, key: &Bytes, revision: i64) -> Result<Option<KeyValue>, ClientError> {
    let found = client.get(key.clone(), revision).await?;
    if found.as_ref().is_none_or(|found| found.mod_revision != revision) {
        client.check_outside_holes(revision).await?;
    }
    Ok(found)
}

/// The words with which kubectl names the object of a key.
fn object_name(registry: &KubeRegistry, key: &[u8]) -> Option<String> {
    let object = registry.parse(key)?;
    let namespace = object.namespace.map(|name| shell::flag("-n", name) + " ").unwrap_or_default();
    let name = shell::quoted(format!("{}/{}", resource_name(object.folder), object.name));
    Some(escaped_line(namespace + &name))
}

/// A value for the clipboard or a file: an object as YAML, and any other value as it is stored.
pub(super) async fn export(
    client: &ApiClient,
    permit: WorkPermit,
    secrets: SecretView,
    key: Bytes,
    revision: i64,
) -> Result<Value, ClientError> {
    let found =
        version_at(client, &key, revision).await?.ok_or_else(|| "the key has no value at this moment".to_owned())?;
    let too_large = || "this value is too large for the web UI: `sternpost show -o raw` prints it".to_owned();
    let needed = permit.memory_for(&found.value).ok_or_else(too_large)?;

    let encode = move || {
        let value = ReadableValue::of(&found.value);
        if secrets.hides(&key, Some(&value)) {
            return Err("show the secret first".to_owned().into());
        }
        let version = value.object().and_then(|object| object.get("apiVersion")).and_then(Value::as_str);
        Ok(match version {
            Some(version) if !version.ends_with("(abridged)") => {
                json!({"base64": BASE64_STANDARD.encode(value.yaml() + "\n"), "isYaml": true})
            }
            _ => json!({"base64": BASE64_STANDARD.encode(&found.value), "isYaml": false}),
        })
    };
    permit.run(needed, encode).await?
}

#[derive(Default)]
struct ShownValue {
    is_veiled: bool,
    text: Option<String>,
    /// `yaml` or `json`, if the text can be coloured.
    syntax: Option<&'static str>,
    /// The `managedFields` of an object as YAML, which its text leaves out.
    managers: Option<String>,
}

impl ShownValue {
    fn of(stored: &Bytes, secrets: SecretView) -> ShownValue {
        let mut value = ReadableValue::of(&legible(stored));
        if secrets.hides(b"", Some(&value)) {
            return ShownValue { is_veiled: true, ..ShownValue::default() };
        }
        if secret_text::has_base64(&value) {
            secret_text::decode_object(&mut value);
        }

        let plain = ShownValue { text: Some(value.text()), ..ShownValue::default() };
        match value {
            ReadableValue::Object(mut object) => {
                let managers = object.pointer_mut("/metadata/managedFields").map(Value::take);
                let managers = managers.map(|managers| ReadableValue::Json(managers, String::new()).yaml());
                ShownValue { syntax: Some("yaml"), managers, ..plain }
            }
            ReadableValue::Json(..) => ShownValue { syntax: Some("json"), ..plain },
            ReadableValue::Text(_) | ReadableValue::Opaque(_) => plain,
        }
    }
}

/// How the versions of a key are shown.
#[derive(Clone, Copy)]
pub(super) struct VersionStyle {
    pub(super) secrets: SecretView,
    /// Without the changes of an object's status.
    pub(super) skips_status: bool,
}

/// The versions that an answer has passed.
#[derive(Default)]
struct VersionPage {
    versions: Vec<Value>,
    bytes: usize,
    hidden: usize,
    hidden_bytes: usize,
}

impl VersionPage {
    fn is_full(&self) -> bool {
        self.versions.len() == VERSIONS_MAX
            || self.bytes > VERSIONS_BYTES
            || self.hidden == HIDDEN_MAX
            || self.hidden_bytes > HIDDEN_BYTES
    }
}

pub(super) async fn versions(
    client: &ApiClient,
    permit: WorkPermit,
    style: VersionStyle,
    key: Bytes,
    upto: i64,
) -> Result<Value, ClientError> {
    let limit = (VERSIONS_MAX + 1 + if style.skips_status { HIDDEN_MAX } else { 0 }) as u64;
    let request =
        pb::VersionsRequest { keys: Some(one_key(key)), upto, limit, newest_first: true, ..Default::default() };
    let mut reader = client.versions(request).await?;
    let mut page = VersionPage::default();
    let mut last = None::<pb::Moment>;
    let mut next = None;
    while let Some(mut change) = reader.next().await? {
        if page.is_full() {
            // The next version itself may lie below the oldest retained revision.
            next = last.map(|last| last.revision - 1);
            break;
        }
        last = change.moment;
        let stored_bytes = prost::Message::encoded_len(&change);
        let sides = change.before.iter_mut().chain(&mut change.after);
        let needed = sides.map(|side| permit.memory_for_or_abridge(&mut side.value)).sum();
        match permit.run(needed, move || version(change, style)).await? {
            Some((entry_bytes, entry)) => {
                page.bytes += stored_bytes.max(entry_bytes);
                page.versions.push(entry);
            }
            None => {
                page.hidden += 1;
                page.hidden_bytes += stored_bytes;
            }
        }
    }
    let mut answer = json!({"next": next, "hidden": page.hidden});
    // `json!` would copy the versions.
    answer.as_object_mut().expect("an object").insert("versions".to_owned(), page.versions.into());
    Ok(answer)
}

/// A change as the page shows it.
pub(super) fn legible_story(mut change: pb::Change) -> ChangeStory {
    for side in change.before.iter_mut().chain(&mut change.after) {
        side.value = legible(&side.value);
    }
    ChangeStory::new(change)
}

/// True if either side of the change is a Secret.
pub(super) fn shows_secret(story: &ChangeStory) -> bool {
    let pb::Change { key, before, .. } = &story.change;
    is_secret(key, story.value.as_ref())
        || before.iter().any(|old| is_secret(key, Some(&ReadableValue::of(&old.value))))
}

/// One entry of the list of versions, after its length as JSON; `None` if the style hides it.
fn version(change: pb::Change, style: VersionStyle) -> Option<(usize, Value)> {
    let story = legible_story(change);
    let redacted = style.secrets == SecretView::Veiled && shows_secret(&story);
    let is_undoable = story.change.before.is_some() && (story.change.after.is_none() || story.is_edit());
    let mut story = if style.skips_status { story.without_status()? } else { story };
    if !redacted && story.value.as_ref().is_some_and(secret_text::has_base64) {
        secret_text::decode_fields(&mut story.changes.fields);
    }
    let fields = fields(&story.changes.fields, redacted);
    let version = json!({
        "at": moment(story.change.moment), "verb": story.verb, "headline": story.headline(), "fields": fields,
        "undoable": is_undoable,
    });
    Some((version.to_string().len(), version))
}
