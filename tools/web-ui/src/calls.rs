//! The calls of the web UI, as JSON. A key travels as base64, beside its escaped text.

use std::time::Duration;

use rpc_auth::Credentials;
use rpc_net::memory::MemoryAccount;
use rpc_wire::pb::etcdserverpb as etcd;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;
use tools_undo::when::When;
use tools_undo::{ApiClient, ClientError, KeySelection, KubeRegistry, RevisionSet, pb};

use super::json_forms::KeyId;
use super::registry::{ClusterView, SEARCH_INTERVAL};
use super::undo::{ChangesUndo, NamespaceRestore, UndoCall};
use super::user::{KeyScope, UiUser};
use super::values::{SecretView, VersionStyle};
use super::work::WorkPermit;
use super::write_rights::WriteRights;
use super::{UiServer, activity, changes, feed, listings, overview, values};

/// Revision 0 is the newest. The values of Secrets are sent only with `reveal`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum UiCall {
    Login {
        name: String,
        password: String,
    },
    /// Revokes the call's token.
    Logout {},
    /// Members, problems and the user. It is answered without a leader too, like `Trends` and `Top`.
    Health {},
    /// The samples for the charts that are later than a time.
    Trends {
        after_ms: u64,
    },
    Top(feed::TopQuery),
    Status {
        revision: i64,
        time_ms: Option<u64>,
    },
    Level {
        prefix: KeyId,
        from: KeyId,
        revision: i64,
        with_deleted: bool,
    },
    /// The keys whose names contain `text`, and the objects that it names as kubectl does.
    Search {
        scope: KeyScope,
        text: KeyId,
        from: KeyId,
        revision: i64,
        with_deleted: bool,
    },
    /// The folders in which a namespace has objects.
    Namespace {
        name: String,
        revision: i64,
        with_deleted: bool,
    },
    /// The marks on the slider.
    Activity {
        scope: KeyScope,
        window: activity::ActivityWindow,
    },
    Changes {
        scope: KeyScope,
        limit: usize,
        #[serde(default)]
        per_key: changes::RowsPerKey,
    },
    Value {
        key: KeyId,
        revision: i64,
        reveal: SecretView,
    },
    /// The value for the clipboard or a file.
    Export {
        key: KeyId,
        revision: i64,
        reveal: SecretView,
    },
    Versions {
        key: KeyId,
        upto: i64,
        reveal: SecretView,
        #[serde(default)]
        skip_status: bool,
    },
    /// Without `shown` it only plans. With the revision that the plan named, it writes that plan.
    Restore {
        key: KeyId,
        revision: i64,
        reveal: SecretView,
        shown: Option<i64>,
    },
    RestoreNamespace(NamespaceRestore),
    UndoChanges(ChangesUndo),
    /// The prefix of Kubernetes' keys.
    Registry {},
}

/// One call of one browser.
pub(super) struct CallContext<'a> {
    pub(super) server: &'a UiServer,
    pub(super) client: ApiClient,
    pub(super) credentials: Credentials,
    pub(super) cluster: Option<KubeRegistry>,
    pub(super) memory: &'a MemoryAccount,
}

impl CallContext<'_> {
    async fn permit(&self) -> Result<WorkPermit, Status> {
        WorkPermit::wait(&self.server.grpc.memory, self.memory).await
    }

    async fn scan_permit(&self) -> Result<WorkPermit, Status> {
        WorkPermit::wait_for_scan(&self.server.grpc.memory, self.memory).await
    }

    /// Passes the gate with etcd's `Status`. A call must begin so if it reads the server's state by itself.
    async fn admit(&self) -> Result<(etcd::StatusResponse, UiUser), Status> {
        let store = self.client.call("/etcdserverpb.Maintenance/Status", etcd::StatusRequest {}).await?;
        Ok((store, UiUser::find(&self.server.node, &self.credentials)?))
    }

    /// The parts of a selection that the user may read, and a permit to scan them.
    async fn begin_scan(&self, selection: KeySelection) -> Result<(Vec<KeySelection>, WorkPermit), Status> {
        let (_, ui_user) = self.admit().await?;
        Ok((ui_user.readable_parts(selection), self.scan_permit().await?))
    }

    fn write_rights(&self) -> Result<WriteRights, Status> {
        WriteRights::of(&self.server.node, &self.credentials)
    }

    async fn into_undo(self, shown: Option<i64>, cluster: Option<String>) -> Result<UndoCall, Status> {
        let rights = self.write_rights()?;
        let permit = self.permit().await?;
        Ok(UndoCall { client: self.client, permit, rights, secrets: SecretView::Veiled, shown, cluster })
    }

    /// Without a valid login there are none, and the gate refuses the call.
    async fn clusters(&self, call: &UiCall) -> ClusterView {
        let Ok(ui_user) = UiUser::find(&self.server.node, &self.credentials) else { return ClusterView::default() };
        let cache = &self.server.registry;
        match call {
            // These need no leader.
            UiCall::Login { .. } | UiCall::Logout {} | UiCall::Health {} | UiCall::Trends { .. } | UiCall::Top(_) => {}
            // A plan must not take the objects of a new cluster for plain keys.
            _ if call.writes() => cache.search(&self.client, &ui_user, Duration::ZERO).await,
            _ => cache.search(&self.client, &ui_user, SEARCH_INTERVAL).await,
        }
        cache.view(&ui_user, self.cluster.clone())
    }
}

impl UiCall {
    pub(super) fn writes(&self) -> bool {
        matches!(self, UiCall::Restore { .. } | UiCall::RestoreNamespace(_) | UiCall::UndoChanges(_))
    }

    pub(super) async fn answer(self, mut context: CallContext<'_>) -> Result<Value, ClientError> {
        let client = &context.client;
        let clusters = context.clusters(&self).await;
        let registry = clusters.registry();

        if let UiCall::Level { revision, .. } | UiCall::Search { revision, .. } | UiCall::Namespace { revision, .. } =
            &self
        {
            client.check_outside_holes(*revision).await?;
        }

        match self {
            UiCall::Login { name, password } => {
                context.client.log_in(etcd::AuthenticateRequest { name, password }).await?;
                match context.client.token.as_ref().and_then(|token| token.to_str().ok()) {
                    Some(token) => Ok(json!({"token": context.server.node.session_token(token).await?})),
                    None => Ok(json!({"token": null})),
                }
            }
            UiCall::Logout {} => {
                if let Some(token) = context.credentials.token() {
                    context.server.node.revoke_token(token).await;
                }
                Ok(json!({}))
            }
            UiCall::Health {} => {
                let (store, ui_user) = context.admit().await?;
                Ok(overview::health(context.server, &store, &ui_user, &clusters).await)
            }
            UiCall::Trends { after_ms } => {
                context.admit().await?;
                Ok(context.server.trends.after(after_ms))
            }
            UiCall::Top(query) => feed::top(client, &registry, query).await,
            UiCall::Status { revision, time_ms } => {
                let when = time_ms.map(When::TimeMs).or((revision > 0).then_some(When::Revision(revision)));
                overview::status(context.server, client, when).await
            }
            UiCall::Level { prefix, from, revision, with_deleted } => {
                let registry = clusters.select(KeyScope::Key(prefix.clone())).kube_registry().clone();
                let request = pb::LevelRequest { prefix: prefix.0, from: from.0, revision, with_deleted };
                listings::level(client, context.permit().await?, &registry, request).await
            }
            UiCall::Search { scope, text, from, revision, with_deleted } => {
                let (parts, permit) = context.begin_scan(clusters.select(scope)).await?;
                let search = listings::NameSearch { registry, text: text.0, from: from.0, revision, with_deleted };
                search.run(client, permit, parts).await
            }
            UiCall::Namespace { name, revision, with_deleted } => {
                let (parts, permit) = context.begin_scan(clusters.select(KeyScope::Namespace(name))).await?;
                listings::namespace(client, permit, &registry, &parts, revision, with_deleted).await
            }
            UiCall::Activity { scope, window } => {
                let (parts, _permit) = context.begin_scan(clusters.select(scope)).await?;
                activity::marks(client, &parts, window).await
            }
            UiCall::Changes { scope, limit, per_key } => {
                let selection = clusters.select_chosen(scope);
                let (parts, permit) = context.begin_scan(selection.clone()).await?;
                let rights = context.write_rights()?;
                changes::latest(context.client, permit, rights, selection, parts, limit, per_key).await
            }
            UiCall::Value { key, revision, reveal } => {
                let may_write = context.write_rights()?.allow(&key.0);
                let selection = clusters.select(KeyScope::Key(key));
                values::value(client, context.permit().await?, reveal, selection, revision, may_write).await
            }
            UiCall::Export { key, revision, reveal } => {
                values::export(client, context.permit().await?, reveal, key.0, revision).await
            }
            UiCall::Versions { key, upto, reveal, skip_status } => {
                let style = VersionStyle { secrets: reveal, skips_status: skip_status };
                values::versions(client, context.permit().await?, style, key.0, upto).await
            }
            UiCall::Restore { key, revision, reveal, shown } => {
                let changed = revision.clamp(0, i64::MAX - 1) + 1;
                let call = UndoCall { secrets: reveal, ..context.into_undo(shown, None).await? };
                call.of_revisions(vec![clusters.select(KeyScope::Key(key))], RevisionSet::span(changed, changed)).await
            }
            UiCall::RestoreNamespace(NamespaceRestore { name, revision, changed, shown }) => {
                let call = context.into_undo(shown, clusters.label(&registry)).await?;
                call.of_namespace(clusters.select(KeyScope::Namespace(name)), revision, changed).await
            }
            UiCall::UndoChanges(undo) => {
                let clusters = undo.within(clusters);
                let revisions = undo.revisions.parse::<RevisionSet>().map_err(|error| error.to_string())?;
                let parts = context.admit().await?.1.readable_parts(clusters.select_chosen(undo.scope));
                let cluster = clusters.chosen.as_ref().and_then(|cluster| clusters.label(cluster));
                context.into_undo(undo.shown, cluster).await?.of_revisions(parts, revisions).await
            }
            UiCall::Registry {} => {
                context.admit().await?;
                Ok(json!({"prefix": registry.prefix()}))
            }
        }
    }
}
