//! Resolves kubectl-style arguments to keys: `cm/conf`, `cm conf`, or a type alone.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use objects::keys::{DEFINITIONS, KubeRegistry, ObjectKey, resource_name};
use objects::{ReadableValue, StoredValue, escaped_line};
use storage::shell;

use super::selection::containing;
use crate::{ApiClient, ClientError, KeySelection, pb};

/// The most namespaces that a hint names.
const HINTED_MAX: usize = 5;

/// The command-line arguments that name a key, an object or a type.
#[derive(Clone, Copy, Debug)]
pub struct TypedName<'a> {
    /// A key, TYPE/NAME or TYPE.
    pub word: &'a str,
    /// The second argument of the form `TYPE NAME`.
    pub name: Option<&'a str>,
    pub namespace: Option<&'a str>,
    pub all_namespaces: bool,
    /// If true, a name without a history resolves to its likeliest key instead of failing. `forget` needs that, because
    /// the store's files on disk may still contain values of such a key.
    pub may_have_vanished: bool,
}

impl TypedName<'_> {
    /// Resolves the arguments to keys. `word` is taken as a literal key if that key has a history, and otherwise as
    /// kubectl's TYPE or TYPE/NAME.
    pub async fn find(&self, client: &ApiClient, registry: KubeRegistry) -> Result<KeySelection, ClientError> {
        let literal = KeySelection::key(registry.clone(), self.word.to_owned().into());
        let (kind, name) = match (self.word.split_once('/'), self.name) {
            (Some(_), Some(name)) => {
                return Err(
                    format!("{} {name}: name one key, or one object as TYPE NAME or TYPE/NAME", self.word).into()
                );
            }
            (Some(("", _)), None) => return Ok(literal),
            (Some((kind, name)), None) => (kind, Some(name)),
            (None, name) => (self.word, name),
        };
        let may_be_key = self.may_be_key();
        if may_be_key && literal.is_known(client).await.unwrap_or(false) {
            return Ok(literal);
        }
        let found = match name {
            Some(name) => self.object(client, registry.clone(), kind, name).await.map(Some),
            None => self.objects_of_type(client, registry.clone()).await,
        };
        match found {
            Ok(Some(selection)) => Ok(selection),
            // Fall back to the literal key also after a refusal: the user may lack the permission to read the registry.
            Ok(None) | Err(ClientError::Refused(_)) if may_be_key && name.is_none() => Ok(literal),
            Ok(None) if literal.is_known(client).await? => Ok(literal),
            Ok(None) if kind == "all" || kind.contains(',') => {
                Err(format!("{kind} means several types: name one, or none for the whole namespace").into())
            }
            Ok(None) => {
                let gaps = gap_hint(client, &registry, kind).await;
                let advice = "name one type as kubectl does, and check --etcd-prefix";
                Err(format!("the history has no object of a type {kind}: {advice}{gaps}").into())
            }
            Err(error) => Err(error),
        }
    }

    fn may_be_key(&self) -> bool {
        self.name.is_none() && self.namespace.is_none() && !self.all_namespaces
    }

    fn namespace(&self) -> Option<&str> {
        (!self.all_namespaces).then(|| self.namespace.unwrap_or("default"))
    }

    fn reaches(&self, object: &ObjectKey<'_>) -> bool {
        object.namespace.zip(self.namespace()).is_none_or(|(own, asked)| own == asked)
    }

    async fn object(
        &self,
        client: &ApiClient,
        registry: KubeRegistry,
        kind: &str,
        name: &str,
    ) -> Result<KeySelection, ClientError> {
        if kind.contains(',') && !self.may_be_key() {
            return Err(format!("{kind} means several types: name one").into());
        }
        // The key of a built-in type can be computed, which saves a scan of all keys. As in kubectl, a built-in type
        // takes precedence over a custom one.
        if let Some((folder, namespace)) = KubeRegistry::folder_of(kind).zip(self.namespace) {
            let built_in = KeySelection::key(registry.clone(), registry.key(folder, &format!("{namespace}/{name}")));
            if built_in.is_known(client).await? {
                return Ok(built_in);
            }
        }

        let mut known = client.known(containing(&registry, &format!("/{name}"))).await?;
        let mut named = Vec::new();
        while let Some(found) = known.next().await? {
            if found.key.strip_suffix(name.as_bytes()).is_some_and(|rest| rest.ends_with(b"/")) {
                named.push(found.key);
            }
        }
        let mut found = Vec::new();
        let mut elsewhere = BTreeSet::new();
        for key in &named {
            let Some(object) = registry.parse(key).filter(|object| object.name == name) else { continue };
            match (has_type(client, &registry, object, kind).await?, self.reaches(&object)) {
                (true, true) => found.push(key.clone()),
                (true, false) => elsewhere.extend(object.namespace.map(str::to_owned)),
                (false, _) => {}
            }
        }
        if found.is_empty() {
            found = self.by_value(client, &named, kind, name).await?;
        }
        // If several types match, prefer the one whose full resource name the user typed. So `deployments` means the
        // built-in type, as in kubectl, and not a custom `deployments.example.com`.
        let is_exact = |key: &Bytes| resource_name(registry.folder(key)) == kind;
        if found.iter().any(is_exact) {
            found.retain(is_exact);
        }

        let searched = self.namespace().map_or("any namespace".to_owned(), |name| format!("the namespace {name}"));
        let hint = namespace_hint(&elsewhere);
        match found.as_slice() {
            [key] => Ok(KeySelection::key(registry.clone(), key.clone())),
            // No key has a history, so compute the key that the object would have had. Do not if `-n` is missing and
            // another namespace has an object of that name, because the user more likely means that object.
            [] if self.may_have_vanished && (self.namespace.is_some() || elsewhere.is_empty()) => {
                let key = match (KubeRegistry::folder_of(kind), self.may_be_key()) {
                    (None, true) => self.word.to_owned().into(),
                    (folder, _) => {
                        let namespace = self.namespace().unwrap_or_default();
                        registry.key(folder.unwrap_or(kind), &format!("{namespace}/{name}"))
                    }
                };
                Ok(KeySelection::key(registry.clone(), key))
            }
            [] => {
                let hint = hint + &gap_hint(client, &registry, kind).await;
                Err(format!("{kind}/{name} has no history: not as a key, nor as an object in {searched}{hint}").into())
            }
            keys => Err(format!("{kind}/{name} has several meanings: {}", escaped_line(keys.join(&b", "[..]))).into()),
        }
    }

    /// Returns those of `keys` whose last value is an object with this `kind` and `name`. This finds objects in stores
    /// with another key layout, such as kcp's.
    async fn by_value(
        &self,
        client: &ApiClient,
        keys: &[Bytes],
        kind: &str,
        name: &str,
    ) -> Result<Vec<Bytes>, ClientError> {
        let mut found = Vec::new();
        for key in keys {
            let has_type = |folder| ObjectKey { folder, namespace: None, name }.has_type(&kind.to_lowercase());
            if str::from_utf8(key).is_ok_and(|key| key.split('/').rev().skip(2).any(has_type))
                && let StoredValue::Object(object) = StoredValue::of(&client.last_value(key).await?)
                && (object.namespace.is_empty() || self.namespace().is_none_or(|asked| asked == object.namespace))
                && object.name == name
                && KubeRegistry::folder_of(kind) == KubeRegistry::folder_of(&object.kind)
            {
                found.push(key.clone());
            }
        }
        Ok(found)
    }

    /// Selects the objects of the type `self.word` in the requested namespaces. `None` if no namespace has that type.
    async fn objects_of_type(
        &self,
        client: &ApiClient,
        registry: KubeRegistry,
    ) -> Result<Option<KeySelection>, ClientError> {
        // Keep one sample key per folder, preferably one in the requested namespace.
        let mut samples = BTreeMap::<String, Bytes>::new();
        let mut namespaces = BTreeMap::<String, BTreeSet<String>>::new();
        let mut known = client.known(containing(&registry, "")).await?;
        while let Some(found) = known.next().await? {
            let Some(object) = registry.parse(&found.key) else { continue };
            if self.reaches(&object) || !samples.contains_key(object.folder) {
                samples.insert(object.folder.to_owned(), found.key.clone());
            }

            let of_folder = namespaces.entry(object.folder.to_owned()).or_default();
            if of_folder.len() <= HINTED_MAX {
                of_folder.extend(object.namespace.map(str::to_owned));
            }
        }
        let mut of_type = Vec::new();
        for object in samples.values().filter_map(|key| registry.parse(key)) {
            of_type.extend(has_type(client, &registry, object, self.word).await?.then_some(object));
        }
        let reached: Vec<_> = of_type.iter().filter(|object| self.reaches(object)).collect();
        let prefix = |object: &ObjectKey<'_>| {
            let namespace = object.namespace.and(self.namespace()).map(|name| format!("{name}/"));
            escaped_line(registry.key(object.folder, &namespace.unwrap_or_default()))
        };
        match reached.as_slice() {
            [object] => Ok(Some(KeySelection::prefix(registry.clone(), &prefix(object)))),
            [] if of_type.is_empty() => Ok(None),
            [] => {
                let namespace = self.namespace().unwrap_or_default();
                let elsewhere = of_type.iter().filter_map(|object| namespaces.get(object.folder)).flatten();
                let hint = namespace_hint(&elsewhere.cloned().collect());
                let kind = self.word;
                let gaps = gap_hint(client, &registry, kind).await;
                Err(format!("the history has {kind} only outside the namespace {namespace}{hint}, or -A{gaps}").into())
            }
            several => {
                let prefixes: Vec<String> = several.iter().map(|object| shell::quoted(prefix(object))).collect();
                Err(format!("{} has several meanings; give one as --prefix: {}", self.word, prefixes.join(", ")).into())
            }
        }
    }
}

/// Builds a hint such as `; try -n production or -n staging`. Empty if `namespaces` is empty.
fn namespace_hint(namespaces: &BTreeSet<String>) -> String {
    if namespaces.is_empty() {
        return String::new();
    }

    let flags: Vec<String> =
        namespaces.iter().take(HINTED_MAX).map(|name| escaped_line(shell::flag("-n", name))).collect();
    let more = if namespaces.len() > HINTED_MAX { " (there are more)" } else { "" };
    format!("; try {}{more}", flags.join(" or "))
}

/// Builds a hint that names the gaps in the kept history of the built-in type `kind`. Objects that were deleted in a
/// gap look as if they had never existed. Empty without a gap, or if the user may not read the type.
async fn gap_hint(client: &ApiClient, registry: &KubeRegistry, kind: &str) -> String {
    let Some(folder) = KubeRegistry::folder_of(kind) else { return String::new() };
    let of_type = KeySelection::prefix(registry.clone(), &format!("{}{folder}/", registry.prefix()));
    let request = pb::ResolveRequest { keys: Some(of_type.keys.clone()), ..Default::default() };
    let notes = of_type.gap_notes(&client.resolve(request).await.unwrap_or_default().gaps, 0);
    if notes.is_empty() {
        return String::new();
    }
    format!("; {}; --backup URL may have an earlier version", notes.join("; "))
}

/// True if `kind`, a TYPE as kubectl takes it, names the type of `object`. For a custom resource, the singular and the
/// short names in its CRD count too, even if the CRD is deleted.
async fn has_type(
    client: &ApiClient,
    registry: &KubeRegistry,
    object: ObjectKey<'_>,
    kind: &str,
) -> Result<bool, ClientError> {
    let kind = kind.to_lowercase();
    if object.has_type(&kind) {
        return Ok(true);
    }
    let Some(name) = object.definition() else { return Ok(false) };
    let last = client.back_from(registry.key(DEFINITIONS, &name), 0).next().await?;
    let definition =
        ReadableValue::of(&last.and_then(|last| last.after.or(last.before)).unwrap_or_default().value).json();
    let short = definition.pointer("/spec/names/shortNames").and_then(|names| names.as_array());
    Ok(short.into_iter().flatten().chain(definition.pointer("/spec/names/singular")).any(|name| name == kind.as_str()))
}
