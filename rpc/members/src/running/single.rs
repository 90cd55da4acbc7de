//! A single node without Raft. To the membership API, it looks like a cluster of one that leads itself.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster::{MemberChange, MemberRow, MemberTable};
use parking_lot::Mutex;
use rpc_wire::status;
use storage::wal::Standing;
use storage::{Error, Keyspace, MemberId};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use super::growth::{Addition, Growth, Inheritance};
use super::peer_port::PeerPort;
use crate::stored_row::StoredRow;
use rpc_auth::{TokenSettings, Tokens};
use rpc_state::errors::RequestErrors;

/// The Raft term that a single node reports to clients. It never changes.
const TERM: u64 = 2;
/// The most `MemberAdd` calls that are queued while the node becomes a member; further ones wait.
const ADDITIONS_MAX: usize = 8;

/// A running single node.
#[derive(Debug)]
pub struct SingleNode {
    pub(crate) keyspace: Keyspace,
    pub(crate) tokens: Arc<Tokens>,
    pub(crate) id: MemberId,
    /// The listener at the peer URLs, or a message that says why there is none. Without it, `MemberAdd` is refused.
    pub(crate) port: Result<PeerPort, String>,
    /// The data directory; `None` if an offline command, not a server, has opened the store.
    pub(crate) dir: Option<PathBuf>,
    /// This node's row in `MemberList`, built from the flags and the [`StoredRow`].
    row: Arc<Mutex<MemberRow>>,
    additions: mpsc::Sender<Addition>,
    /// Receives the `MemberAdd` calls that are sent to `additions`; `None` once the method `growth` has taken it.
    waiting: Mutex<Option<mpsc::Receiver<Addition>>>,
    /// True once this node is being reopened as a Raft member. Its keyspace may be stale from then on.
    is_retired: AtomicBool,
}

impl SingleNode {
    /// Builds a node that does not listen at peer URLs. `row` is what `MemberList` shows for it.
    pub fn new(keyspace: Keyspace, tokens: TokenSettings, row: MemberRow) -> SingleNode {
        let id = keyspace.status().member;
        let (additions, waiting) = mpsc::channel(ADDITIONS_MAX);
        SingleNode {
            keyspace,
            tokens: Arc::new(Tokens::new(tokens, id)),
            id,
            dir: None,
            port: Err("restart it with --listen-peer-urls and --initial-advertise-peer-urls".to_owned()),
            row: Arc::new(Mutex::new(row)),
            additions,
            waiting: Mutex::new(Some(waiting)),
            is_retired: AtomicBool::new(false),
        }
    }

    pub(crate) fn standing(&self) -> Standing {
        Standing { term: TERM, leader: Some(self.id) }
    }

    pub(crate) fn table(&self) -> MemberTable {
        MemberTable { members: [(self.id, self.row.lock().clone())].into(), ..MemberTable::default() }
    }

    /// Runs the barrier of a linearizable read. Errors: `Stopped` once the node is being reopened as a member. An old
    /// connection may still reach this keyspace, which lacks the member's writes.
    pub(super) fn barrier(&self) -> Result<(), Error> {
        if self.is_retired.load(Ordering::SeqCst) { Err(Error::Stopped) } else { self.keyspace.server().barrier() }
    }

    /// Applies the membership `change` to the member `id`, and returns the new table. A single node accepts only the
    /// addition of a member, and an update of its own peer URLs.
    pub(crate) async fn change(
        &self,
        id: MemberId,
        change: MemberChange,
        errors: &RequestErrors,
    ) -> Result<MemberTable, Status> {
        let is_own = |url: &String| self.row.lock().peer_urls.contains(url);
        Err(match change {
            MemberChange::Add(new) if new.peer_urls.iter().any(is_own) => status::peer_urls_taken(),
            MemberChange::Add(_) => return self.add(id, change).await,
            _ if self.is_retired.load(Ordering::SeqCst) => return Err(status::stopped()),
            _ if id != self.id => status::member_not_found(),
            MemberChange::Move(urls) => return self.move_to(urls, errors).await,
            MemberChange::Promote => status::not_a_learner(),
            _ => status::too_few_started(),
        })
    }

    async fn move_to(&self, peer_urls: Vec<String>, errors: &RequestErrors) -> Result<MemberTable, Status> {
        let row = Arc::clone(&self.row);
        let dir = self.dir.clone();
        let store = move || {
            // The lock puts concurrent updates into the same order on the disk and in memory.
            let mut row = row.lock();
            let moved = MemberRow { peer_urls, ..row.clone() };
            dir.iter().try_for_each(|dir| StoredRow::of(&moved).write(dir)).map(|()| *row = moved)
        };

        tokio::task::spawn_blocking(store)
            .await
            .map_err(|_| status::stopped())?
            .map_err(|error| errors.report(&error))?;
        Ok(self.table())
    }

    async fn add(&self, id: MemberId, change: MemberChange) -> Result<MemberTable, Status> {
        self.port.as_ref().map_err(|why| status::second_member(why))?;
        let (reply, outcome) = oneshot::channel();
        self.additions.send(Addition { id, change, reply }).await.map_err(|_| status::stopped())?;
        outcome.await.map_err(|_| status::stopped())?
    }

    /// Waits for the first `MemberAdd`. Only the first call of this function can resolve; later ones wait for ever.
    pub(crate) async fn growth(&self) -> Growth {
        let Some(mut later) = self.waiting.lock().take() else { return pending().await };
        let first = later.recv().await.expect("`self` has a sender");
        let peer_urls = self.row.lock().peer_urls.clone();
        Growth { inheritance: Inheritance { peer_urls, tokens: Arc::clone(&self.tokens) }, first, later }
    }

    /// Refuses further linearizable reads and frees the peer ports, before the directory is opened again.
    pub(super) async fn retire(&self) {
        self.is_retired.store(true, Ordering::SeqCst);
        if let Ok(port) = &self.port {
            port.close().await;
        }
    }

    /// Waits until a cluster turns out to expect one of its members at this node's peer URLs, and returns a one-line
    /// reason to stop.
    pub(super) async fn displaced(&self) -> String {
        match &self.port {
            Ok(port) => port.displaced().await,
            Err(_) => pending().await,
        }
    }
}
