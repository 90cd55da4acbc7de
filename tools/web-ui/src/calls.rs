//! The calls of the web UI, as JSON. A key travels as base64, beside its escaped text.

use rpc_auth::Credentials;
use rpc_net::memory::MemoryAccount;
use rpc_wire::pb::etcdserverpb as etcd;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;
use tools_history_client::when::When;
use tools_history_client::{ApiClient, ClientError, KeySelection, pb};

use super::bulk_restore::{ChangesUndo, NamespaceRestore};
use super::json_forms::KeyId;
use super::user::{KeyScope, UiUser};
use super::values::VersionStyle;
use super::work::WorkPermit;
use super::{UiServer, activity, changes, feed, key_restore, listings, overview, values};

/// Revision 0 is the newest. The values of Secrets are sent only with `reveal`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum UiCall {
    Login {
        name: String,
        password: String,
    },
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
        reveal: bool,
    },
    /// The value for the clipboard or a file.
    Export {
        key: KeyId,
        revision: i64,
        reveal: bool,
    },
    Versions {
        key: KeyId,
        upto: i64,
        reveal: bool,
        #[serde(default)]
        skip_status: bool,
    },
    /// Without `shown` it only plans. With the revision that the plan named, it writes that plan.
    Restore {
        key: KeyId,
        revision: i64,
        reveal: bool,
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

    /// The parts of a scope that the user may read, and a permit to scan them.
    async fn begin_scan(&self, scope: KeyScope) -> Result<(Vec<KeySelection>, WorkPermit), Status> {
        let (_, ui_user) = self.admit().await?;
        Ok((ui_user.readable_parts(scope.selection(self.server.registry.get())), self.scan_permit().await?))
    }
}

fn is_redacted(key: &KeyId, reveal: bool) -> bool {
    !reveal && tools_history_client::is_secret(&key.0, None)
}

impl UiCall {
    pub(super) fn writes(&self) -> bool {
        matches!(self, UiCall::Restore { .. } | UiCall::RestoreNamespace(_) | UiCall::UndoChanges(_))
    }

    pub(super) async fn answer(self, mut context: CallContext<'_>) -> Result<Value, ClientError> {
        let client = &context.client;
        let reads_keys =
            !matches!(self, UiCall::Login { .. } | UiCall::Health {} | UiCall::Trends { .. } | UiCall::Top(_));
        if reads_keys && UiUser::find(&context.server.node, &context.credentials).is_ok_and(|user| user.reads_all()) {
            context.server.registry.search(client).await;
        }
        let registry = context.server.registry.get();

        match self {
            UiCall::Login { name, password } => {
                context.client.log_in(etcd::AuthenticateRequest { name, password }).await?;
                Ok(json!({"token": context.client.token.as_ref().and_then(|token| token.to_str().ok())}))
            }
            UiCall::Health {} => {
                let (store, ui_user) = context.admit().await?;
                Ok(overview::health(context.server, &store, &ui_user).await)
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
                let request = pb::LevelRequest { prefix: prefix.0, from: from.0, revision, with_deleted };
                listings::level(client, context.permit().await?, &registry, request).await
            }
            UiCall::Search { scope, text, from, revision, with_deleted } => {
                let (parts, permit) = context.begin_scan(scope).await?;
                let search = listings::NameSearch { registry, text: text.0, from: from.0, revision, with_deleted };
                search.run(client, permit, parts).await
            }
            UiCall::Namespace { name, revision, with_deleted } => {
                let (parts, permit) = context.begin_scan(KeyScope::Namespace(name)).await?;
                listings::namespace(client, permit, &registry, &parts, revision, with_deleted).await
            }
            UiCall::Activity { scope, window } => {
                let (parts, _permit) = context.begin_scan(scope).await?;
                activity::marks(client, &parts, window).await
            }
            UiCall::Changes { scope, limit, per_key } => {
                let selection = scope.clone().selection(registry);
                let (parts, permit) = context.begin_scan(scope).await?;
                changes::latest(context.client, permit, selection, parts, limit, per_key).await
            }
            UiCall::Value { key, revision, reveal } => {
                values::value(
                    client,
                    context.permit().await?,
                    is_redacted(&key, reveal),
                    KeySelection::key(registry, key.0),
                    revision,
                )
                .await
            }
            UiCall::Export { key, revision, reveal } => {
                values::export(client, context.permit().await?, is_redacted(&key, reveal), key.0, revision).await
            }
            UiCall::Versions { key, upto, reveal, skip_status } => {
                let style = VersionStyle { redacted: is_redacted(&key, reveal), skips_status: skip_status };
                values::versions(client, context.permit().await?, style, key.0, upto).await
            }
            UiCall::Restore { key, revision, reveal, shown } => {
                let permit = context.permit().await?;
                key_restore::restore(
                    context.client,
                    permit,
                    is_redacted(&key, reveal),
                    KeySelection::key(registry, key.0),
                    revision,
                    shown,
                )
                .await
            }
            UiCall::RestoreNamespace(restore) => {
                let permit = context.permit().await?;
                restore.answer(context.client, permit, registry).await
            }
            UiCall::UndoChanges(undo) => {
                let (parts, permit) = context.begin_scan(undo.scope.clone()).await?;
                undo.answer(context.client, permit, registry, parts).await
            }
            UiCall::Registry {} => {
                context.admit().await?;
                Ok(json!({"prefix": registry.prefix()}))
            }
        }
    }
}
