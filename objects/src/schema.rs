//! The fields of Kubernetes' messages, from `schema/kubernetes.txt`.
//!
//! ```text
//! line   apiVersion.Name · per field: space · number:name:shape
//! name   empty: embedded · ends with ?: omitempty · ends with ??: omitzero
//! shape  [] list · {} map · * pointer · then a word, a message, or .Name for a message of the same apiVersion
//! ```

use std::collections::HashMap;
use std::sync::LazyLock;

#[derive(Debug)]
pub(crate) struct SchemaField {
    pub(crate) number: u32,
    /// The name in JSON; empty for an embedded message, whose fields appear in its parent.
    pub(crate) name: &'static str,
    pub(crate) omits_empty: bool,
    pub(crate) omits_zero: bool,
    /// `[]`, `{}`, `*` or nothing.
    pub(crate) form: &'static str,
    /// A word, or the full name of a message.
    pub(crate) item: String,
}

pub(crate) static MESSAGES: LazyLock<HashMap<&str, Vec<SchemaField>>> = LazyLock::new(|| {
    let lines = include_str!("../schema/kubernetes.txt").lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| message(line).expect("the generator writes whole lines")).collect()
});

fn message(line: &'static str) -> Option<(&'static str, Vec<SchemaField>)> {
    let mut words = line.split(' ');
    let name = words.next()?;
    let (api_version, _) = name.rsplit_once('.')?;
    Some((name, words.map(|word| field(word, api_version)).collect::<Option<_>>()?))
}

fn field(word: &'static str, api_version: &str) -> Option<SchemaField> {
    let (number, rest) = word.split_once(':')?;
    let (name, shape) = rest.split_once(':')?;
    let item = shape.trim_start_matches(['[', ']', '{', '}', '*']);
    Some(SchemaField {
        number: number.parse().ok()?,
        name: name.trim_end_matches('?'),
        omits_empty: name.ends_with('?'),
        omits_zero: name.ends_with("??"),
        form: ["[]", "{}", "*"].into_iter().find(|form| shape.starts_with(form)).unwrap_or_default(),
        item: if item.starts_with('.') { format!("{api_version}{item}") } else { item.to_owned() },
    })
}
