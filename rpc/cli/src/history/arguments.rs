//! The arguments that the commands of the history share: the keys, the place of the past, and how values print.

use clap::Args;
use rpc_history_client::{ApiClient, KeySelection, KubeRegistry, TypedName, when};

use crate::arguments::{WithSources, chosen_prefix, spelt};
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

#[derive(Args)]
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
    #[command(flatten)]
    pub(super) registry: WithSources<RegistryFlag>,
}

#[derive(Args)]
pub(super) struct RegistryFlag {
    /// The apiserver's flag of this name
    #[arg(long, value_name = "PREFIX", default_value = KubeRegistry::STANDARD, help_heading = HEADING)]
    pub(super) etcd_prefix: String,
}

impl ServerFlags {
    /// The typed flags that lead a suggested command to the same keys of the same server.
    pub(super) fn repeated(&self) -> String {
        self.connection.repeated() + &spelt(self.registry.typed())
    }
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
    pub(super) fn choice(&self) -> Result<KeyChoice<'_>, CommandError> {
        let keys = KeyChoice {
            key: self.key.as_deref(),
            name: self.name.as_deref(),
            namespace: self.namespace.as_deref(),
            prefix: None,
            all_namespaces: self.all_namespaces,
            takes_type: true,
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

    pub(super) async fn select(self, client: &ApiClient, etcd_prefix: &str) -> Result<KeySelection, CommandError> {
        let KeyChoice { name, all_namespaces, may_have_vanished, .. } = self;
        let registry = KubeRegistry::new(etcd_prefix);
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
