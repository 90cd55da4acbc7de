//! The leader's side of `--rejoin` and `resize`: it replaces a lost member with a new learner, the *successor*, and
//! adds and removes members.

use std::time::Instant;

use cluster::guards::identity::ServerIdentity;
use cluster::{ChangeRefusal, MemberChange, MemberRow, MemberTable};
use rpc_net::audit::{CallFacts, CallOrigin};
use rpc_wire::status;
use storage::access::{Access, AccessError, Caller};
use storage::{Entropy, MemberId, SystemEntropy};
use tokio::sync::Mutex;
use tonic::Status;
use tracing::info;

use super::membership::Membership;
use crate::member_ids::{IdSeed, Role, marked};
use crate::protocol::{ChangedCluster, EntryChange, Login, RejoinAnswer, RejoinQuestion};
use crate::transport::outsider::{Occupant, Outsider};
use rpc_auth::Passwords;

/// After replacing a voter, the leader refuses to replace another one until the new learner is promoted, or until this
/// many election timeouts have passed. The time is limited because that learner may be lost too.
const SUCCESSOR_ELECTIONS: u32 = 120;

/// The learner that last replaced a voter on this leader, and when. The lock is held during each replacement.
static LAST_SUCCESSOR: Mutex<Option<(MemberId, Instant)>> = Mutex::const_new(None);

impl Membership {
    pub(crate) async fn answer_outsider(
        &self,
        question: RejoinQuestion,
        login: Option<Login>,
        mut origin: CallOrigin,
    ) -> RejoinAnswer {
        if question.cluster != self.peers.own.cluster {
            return RejoinAnswer::Refused("it belongs to another cluster".to_owned());
        }
        if !self.leads() {
            return RejoinAnswer::Refused(explain(ChangeRefusal::NotNow));
        }
        if !matches!(question.change, EntryChange::Swap { .. }) {
            if !matches!(self.in_time(self.keyspace.replica().caught_up()).await, Ok(Ok(()))) {
                return RejoinAnswer::Refused(explain(ChangeRefusal::Unhealthy));
            }
            if let Err(why) = self.check_resize(login, &mut origin, &question.change).await {
                return RejoinAnswer::Forbidden(why);
            }
        }

        let change = async {
            match question.change.clone() {
                EntryChange::Swap { old, new } => self.swap(old, new).await,
                EntryChange::Reserve(peer_urls) => self.reserve_member_entry(peer_urls).await,
                EntryChange::Remove(id) => self.remove_member_entry(id).await,
            }
        };
        let outcome = self.in_time(change).await;
        let failure = match &outcome {
            Ok(Ok(_)) => None,
            Ok(Err(why)) => Some(status::refused_member_change(why)),
            Err(error) => Some(status::of(error)),
        };
        self.audit(origin, &question.change, failure);

        match outcome.unwrap_or_else(|_| Err(explain(ChangeRefusal::Unhealthy))) {
            Ok(table) => {
                RejoinAnswer::Changed(ChangedCluster { table, state_bytes: self.keyspace.status().used_bytes })
            }
            Err(why) => RejoinAnswer::Refused(why),
        }
    }

    /// Authorizes `resize`. This member must run with `--rejoin`. With authentication on, the caller also needs a
    /// member's certificate, or the password of a root user.
    async fn check_resize(
        &self,
        login: Option<Login>,
        origin: &mut CallOrigin,
        change: &EntryChange,
    ) -> Result<(), String> {
        if !self.peers.settings.rejoins {
            return Err("it runs without --rejoin; change its members with `sternpost member add` and `member remove`"
                .to_owned());
        }
        let access = self.keyspace.server().access();
        if !access.is_enabled() || self.peers.settings.has_mutual_tls() {
            return Ok(());
        }

        let Some(Login { user, password }) = login else {
            self.audit(origin.clone(), change, Some(status::refused(AccessError::UserEmpty)));
            return Err("authentication is on; give --user and its password".to_owned());
        };
        origin.user = access.user(&user).is_ok().then(|| user.as_str().into());

        let host = origin.address.map(|address| address.ip());
        let is_root =
            |name: &str, access: &Access| access.check_root(&Caller::Named(name.into())).map_err(status::refused);
        // This cost is used only for a dummy hash, which delays the refusal if no user has a password.
        let checked = Passwords { cost: bcrypt::DEFAULT_COST }.check(access, user, password, host, is_root).await;
        checked.map_err(|refusal| {
            self.audit(origin.clone(), change, Some(refusal));
            "the password is wrong, or the user lacks the role root".to_owned()
        })
    }

    fn audit(&self, origin: CallOrigin, change: &EntryChange, failure: Option<Status>) {
        let change = match change {
            EntryChange::Swap { old, new } => format!("replace member {:x} by {:x}", old.0, new.0),
            EntryChange::Reserve(peer_urls) => format!("add a member at {}", peer_urls.join(",")),
            EntryChange::Remove(id) => format!("remove member {:x}", id.0),
        };

        let mut facts = CallFacts::default();
        facts.detail("change", change);
        self.server.metrics.calls.audit.add(origin, facts, failure);
    }

    async fn swap(&self, old: MemberId, new: MemberId) -> Result<MemberTable, String> {
        self.check_successor(old, new).await?;
        let mut last_successor = LAST_SUCCESSOR.lock().await;
        let table = self.view().table;
        let loses_a_voter = table.voters().any(|voter| voter == old);
        if let Some((last, since)) = *last_successor
            && loses_a_voter
            && table.members.get(&last).is_some_and(|row| row.is_learner)
            && since.elapsed() < SUCCESSOR_ELECTIONS * self.peers.settings.election
        {
            return Err(format!("it replaces one voter at a time, and {} is not promoted yet", self.peers.label(last)));
        }
        let label = self.peers.label(old);
        let table = self.handle.swap(old, new).await.map_err(|refusal| match refusal {
            ChangeRefusal::UrlsTaken => format!("it still hears member {label}"),
            other => explain(other),
        })?;
        if loses_a_voter {
            *last_successor = Some((new, Instant::now()));
        }
        info!(old = label, new = format_args!("{:x}", new.0), "a member is replaced by a learner at its peer URLs");
        Ok(table)
    }

    /// Checks that the server that is to become the member `new` answers at the peer URLs of the member `old`. A server
    /// elsewhere that only has the same flags must not replace a member that is merely down.
    async fn check_successor(&self, old: MemberId, new: MemberId) -> Result<(), String> {
        let table = self.view().table;
        let urls = &table.members.get(&old).ok_or_else(|| explain(ChangeRefusal::NotFound))?.peer_urls;
        match Outsider::new(&self.peers.settings).ask_who_is_at(urls).await {
            Ok(Occupant::Vacant(vacancy)) if IdSeed(vacancy.seed).id(Role::of(old, &table), &table) == new => {
                let successor = ServerIdentity { token: vacancy.token, name: vacancy.name };
                successor.check_succeeds(old, &table, &self.peers.settings.token).map_err(|why| why.to_string())
            }
            Ok(_) => Err(format!("another server answers it at {}", urls.join(","))),
            Err(why) => Err(format!("it cannot call this server at {}: {why}", urls.join(","))),
        }
    }

    async fn reserve_member_entry(&self, peer_urls: Vec<String>) -> Result<MemberTable, String> {
        let id = marked(SystemEntropy.next_u64());
        let row = MemberRow { peer_urls, is_learner: true, published: None };
        let table = self.handle.change(id, MemberChange::Add(row)).await.map_err(explain)?;
        info!(member = self.peers.label(id), "resize has added a member");
        Ok(table)
    }

    async fn remove_member_entry(&self, id: MemberId) -> Result<MemberTable, String> {
        let member = self.peers.label(id);
        let table = self.handle.change(id, MemberChange::Remove).await.map_err(explain)?;
        info!(member, "resize has removed a member");
        Ok(table)
    }
}

fn explain(refusal: ChangeRefusal) -> String {
    match refusal {
        ChangeRefusal::NotNow => "it does not lead, or another change is under way",
        ChangeRefusal::NotFound | ChangeRefusal::UrlsTaken => "the members have changed meanwhile",
        _ => "voters that the change needs do not answer",
    }
    .to_owned()
}
