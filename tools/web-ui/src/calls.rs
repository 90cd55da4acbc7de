//! The calls of the page, as JSON. A key travels as base64, beside its escaped text.

use rpc_auth::Credentials;
use rpc_net::memory::MemoryAccount;
use rpc_wire::pb::etcdserverpb as etcd;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;
use tools_history_client::when::When;
use tools_history_client::{ApiClient, KeySelection, PastError, pb};

use super::bulk_restore::{ChangesUndo, NamespaceRestore};
use super::json_forms::KeyId;
use super::user::{KeyScope, PageVisitor};
use super::values::VersionStyle;
use super::work::PageTurn;
use super::{PageServer, activity, changes, feed, key_restore, listings, overview, values};

/// Revision 0 is the newest. The values of Secrets are sent only with `reveal`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PageCall {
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
    /// Unless `whole`, a busy store is searched for a shorter time.
    Deletions {
        scope: KeyScope,
        ago_ms: u64,
        whole: bool,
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
pub(super) struct PageVisit<'a> {
    pub(super) server: &'a PageServer,
    pub(super) client: ApiClient,
    pub(super) credentials: Credentials,
    pub(super) memory: &'a MemoryAccount,
}

impl PageVisit<'_> {
    async fn turn(&self) -> Result<PageTurn, Status> {
        PageTurn::wait(&self.server.grpc.memory, self.memory).await
    }

    async fn survey_turn(&self) -> Result<PageTurn, Status> {
        PageTurn::wait_for_survey(&self.server.grpc.memory, self.memory).await
    }

    /// Passes the gate with etcd's `Status`. A call must begin so if it reads the server's state by itself.
    async fn admit(&self) -> Result<(etcd::StatusResponse, PageVisitor), Status> {
        let store = self.client.call("/etcdserverpb.Maintenance/Status", etcd::StatusRequest {}).await?;
        Ok((store, PageVisitor::find(&self.server.node, &self.credentials)?))
    }

    /// The parts of a scope that the user may read, and a turn to survey them.
    async fn survey(&self, scope: KeyScope) -> Result<(Vec<KeySelection>, PageTurn), Status> {
        let (_, visitor) = self.admit().await?;
        Ok((visitor.readable_parts(scope.selection(self.server.registry.get())), self.survey_turn().await?))
    }
}

fn is_veiled(key: &KeyId, reveal: bool) -> bool {
    !reveal && tools_history_client::is_secret(&key.0, None)
}

impl PageCall {
    pub(super) fn writes(&self) -> bool {
        matches!(self, PageCall::Restore { .. } | PageCall::RestoreNamespace(_) | PageCall::UndoChanges(_))
    }

    pub(super) async fn answer(self, mut visit: PageVisit<'_>) -> Result<Value, PastError> {
        let client = &visit.client;
        let reads_keys =
            !matches!(self, PageCall::Login { .. } | PageCall::Health {} | PageCall::Trends { .. } | PageCall::Top(_));
        if reads_keys && PageVisitor::find(&visit.server.node, &visit.credentials).is_ok_and(|user| user.reads_all()) {
            visit.server.registry.search(client).await;
        }
        let registry = visit.server.registry.get();

        match self {
            PageCall::Login { name, password } => {
                visit.client.log_in(etcd::AuthenticateRequest { name, password }).await?;
                Ok(json!({"token": visit.client.token.as_ref().and_then(|token| token.to_str().ok())}))
            }
            PageCall::Health {} => {
                let (store, visitor) = visit.admit().await?;
                Ok(overview::health(visit.server, &store, &visitor).await)
            }
            PageCall::Trends { after_ms } => {
                visit.admit().await?;
                Ok(visit.server.trends.after(after_ms))
            }
            PageCall::Top(query) => feed::top(client, &registry, query).await,
            PageCall::Status { revision, time_ms } => {
                let when = time_ms.map(When::TimeMs).or((revision > 0).then_some(When::Revision(revision)));
                overview::status(visit.server, client, when).await
            }
            PageCall::Level { prefix, from, revision, with_deleted } => {
                let request = pb::LevelRequest { prefix: prefix.0, from: from.0, revision, with_deleted };
                listings::level(client, visit.turn().await?, &registry, request).await
            }
            PageCall::Search { scope, text, from, revision, with_deleted } => {
                let (parts, turn) = visit.survey(scope).await?;
                let search = listings::NameSearch { registry, text: text.0, from: from.0, revision, with_deleted };
                search.run(client, turn, parts).await
            }
            PageCall::Namespace { name, revision, with_deleted } => {
                let (parts, turn) = visit.survey(KeyScope::Namespace(name)).await?;
                listings::namespace(client, turn, &registry, &parts, revision, with_deleted).await
            }
            PageCall::Activity { scope, window } => {
                let (parts, _turn) = visit.survey(scope).await?;
                activity::marks(client, &parts, window).await
            }
            PageCall::Changes { scope, limit, per_key } => {
                let (parts, turn) = visit.survey(scope).await?;
                changes::latest(visit.client, turn, parts, limit, per_key).await
            }
            PageCall::Deletions { scope, ago_ms, whole } => {
                let (parts, turn) = visit.survey(scope).await?;
                feed::deletions(client, turn, &parts, ago_ms, whole).await
            }
            PageCall::Value { key, revision, reveal } => {
                values::value(
                    client,
                    visit.turn().await?,
                    is_veiled(&key, reveal),
                    KeySelection::key(registry, key.0),
                    revision,
                )
                .await
            }
            PageCall::Export { key, revision, reveal } => {
                values::export(client, visit.turn().await?, is_veiled(&key, reveal), key.0, revision).await
            }
            PageCall::Versions { key, upto, reveal, skip_status } => {
                let style = VersionStyle { veiled: is_veiled(&key, reveal), skips_status: skip_status };
                values::versions(client, visit.turn().await?, style, key.0, upto).await
            }
            PageCall::Restore { key, revision, reveal, shown } => {
                let turn = visit.turn().await?;
                key_restore::restore(
                    visit.client,
                    turn,
                    is_veiled(&key, reveal),
                    KeySelection::key(registry, key.0),
                    revision,
                    shown,
                )
                .await
            }
            PageCall::RestoreNamespace(restore) => {
                let turn = visit.turn().await?;
                restore.answer(visit.client, turn, registry).await
            }
            PageCall::UndoChanges(undo) => {
                let turn = visit.turn().await?;
                undo.answer(visit.client, turn, registry).await
            }
            PageCall::Registry {} => {
                visit.admit().await?;
                Ok(json!({"prefix": registry.prefix()}))
            }
        }
    }
}
