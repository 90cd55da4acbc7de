//! The arguments that the commands on kept history share: the keys, the source of old versions, and how values print.

use clap::Args;
use tools_undo::{ApiClient, KeySelection, KubeRegistry, RevisionSet, RevisionSetError, TypedName, one_key, when};

use crate::arguments::chosen_prefix;
use crate::client::{Connection, HEADING};
use crate::error::CommandError;

/// The ids of `ManyKeys` that choose keys.
pub(super) const KEY_CHOICES: [&str; 4] = ["key", "prefix", "namespace", "all_namespaces"];

pub(super) fn after_help(text: &str) -> String {
    format!("WHEN: {}.\n\n{text}", when::FORMS)
}

#[derive(Args)]
pub(super) struct OneKey {
    /// A key, a Kubernetes object as TYPE/NAME, or the TYPE before a NAME
    key: Option<String>,
    /// The name of an object of that TYPE
    name: Option<String>,
    /// Namespace of the object
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
}

#[derive(Args, Clone)]
pub(super) struct ManyKeys {
    /// A key, a Kubernetes object as TYPE/NAME, or a TYPE
    key: Option<String>,
    /// The name of an object of that TYPE
    name: Option<String>,
    /// Namespace of the object; without one, the whole namespace
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// All keys that begin with PREFIX, or with KEY
    #[arg(long, conflicts_with_all = ["name", "namespace"])]
    prefix: Option<Option<String>>,
    /// Objects of every namespace
    #[arg(short = 'A', long, conflicts_with_all = ["prefix", "namespace"])]
    all_namespaces: bool,
}

#[derive(Args)]
pub(super) struct ServerFlags {
    #[command(flatten)]
    pub(super) connection: Connection,
    /// Only the cluster whose apiserver has this flag [default: found from the keys]
    #[arg(long, value_name = "PREFIX", help_heading = HEADING)]
    pub(super) etcd_prefix: Option<String>,
}

/// The keys as the user has named them.
#[derive(Clone, Copy, Default)]
pub(super) struct KeyChoice<'a> {
    pub(super) key: Option<&'a str>,
    pub(super) name: Option<&'a str>,
    pub(super) namespace: Option<&'a str>,
    pub(super) prefix: Option<&'a str>,
    pub(super) all_namespaces: bool,
    /// The command can work on all objects of a type.
    pub(super) takes_type: bool,
    /// The keys or objects behind the first.
    pub(super) more: &'a [String],
    /// See `TypedName`.
    pub(super) may_have_vanished: bool,
}

impl OneKey {
    pub(super) fn choice(&self) -> KeyChoice<'_> {
        KeyChoice {
            key: self.key.as_deref(),
            name: self.name.as_deref(),
            namespace: self.namespace.as_deref(),
            ..KeyChoice::default()
        }
    }
}

impl ManyKeys {
    /// Splits off a first word such as `422..457`.
    pub(super) fn take_revisions(&mut self) -> Result<Option<RevisionSet>, CommandError> {
        let word = self.key.as_deref().unwrap_or_default();
        match word.parse() {
            Ok(revisions) => {
                self.key = self.name.take();
                Ok(Some(revisions))
            }
            Err(RevisionSetError::OtherWord) => Ok(None),
            Err(error) => Err(CommandError::Usage(format!("{word}: {error}"))),
        }
    }

    pub(super) fn first_word(&self) -> &str {
        self.key.as_deref().unwrap_or_default()
    }

    pub(super) fn choice(&self) -> Result<KeyChoice<'_>, CommandError> {
        let keys = KeyChoice {
            key: self.key.as_deref(),
            name: self.name.as_deref(),
            namespace: self.namespace.as_deref(),
            prefix: None,
            all_namespaces: self.all_namespaces,
            takes_type: true,
            more: &[],
            may_have_vanished: false,
        };
        keys.with_prefix(self.prefix.as_ref())
    }
}

impl<'a> KeyChoice<'a> {
    pub(super) fn with_prefix(self, flag: Option<&'a Option<String>>) -> Result<KeyChoice<'a>, CommandError> {
        Ok(match chosen_prefix(self.key, flag)? {
            Some(prefix) => KeyChoice { key: None, prefix: Some(prefix), ..self },
            None => self,
        })
    }

    /// True if nothing narrows the keys.
    pub(super) fn is_absent(self) -> bool {
        !self.needs_cluster() && self.prefix.is_none()
    }

    /// True if the words mean objects, which needs one cluster.
    pub(super) fn needs_cluster(self) -> bool {
        self.key.or(self.namespace).is_some() || self.all_namespaces
    }

    /// Finds the clusters that these keys may belong to.
    pub(super) async fn clusters(self, client: &ApiClient) -> Result<Vec<KubeRegistry>, CommandError> {
        let standard = KubeRegistry::new(KubeRegistry::STANDARD);
        let word = self.key.or(self.prefix).unwrap_or_default();
        let is_literal = self.prefix.is_some() || word.starts_with('/');
        let may_be_all = self.prefix.is_some() && standard.prefix().starts_with(word);
        if (word.starts_with(standard.prefix()) && !may_be_all) || (is_literal && self.may_have_vanished) {
            return Ok(Vec::new());
        }

        let keys =
            if self.key.is_some() { one_key(word.to_owned()) } else { KeySelection::prefix(standard, word).keys };
        if is_literal && !may_be_all {
            return Ok(match client.registry_above(keys.clone()).await? {
                Some(above) if word.starts_with(above.prefix()) => vec![above],
                _ => client.registries_in(keys).await?,
            });
        }
        let names_objects = self.namespace.or(self.name).is_some() || self.all_namespaces;
        if self.key.is_some() && !word.is_empty() && !names_objects && client.first_known(keys).await?.is_some() {
            return Ok(Vec::new());
        }
        Ok(client.registries().await?)
    }

    pub(super) async fn select(self, client: &ApiClient, registry: KubeRegistry) -> Result<KeySelection, CommandError> {
        let KeyChoice { name, all_namespaces, may_have_vanished, .. } = self;
        match (self.key, self.namespace) {
            (Some(word), namespace) => {
                let typed = TypedName { word, name, namespace, all_namespaces, may_have_vanished };
                let selection = typed.find(client, registry).await?;
                if !self.takes_type && !selection.is_one_key() {
                    return Err(format!("{word} is a type: name one object, as in {word}/NAME").into());
                }
                Ok(selection)
            }
            (None, Some(namespace)) => Ok(KeySelection::namespace(registry, namespace)),
            (None, None) if all_namespaces => Ok(KeySelection::registry(registry)),
            (None, None) => Ok(KeySelection::prefix(registry, self.prefix.unwrap_or_default())),
        }
    }
}
