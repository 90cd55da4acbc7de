//! The connection of one apiserver for one resource. After a failure it moves to the next member.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use rustls::ClientConfig;
use tokio::sync::Mutex;

use crate::Failure;
use crate::cluster::objects::in_turn;
use crate::connection::Connection;

/// A member of the store, or its only node.
pub(super) struct Member {
    pub(super) endpoint: String,
    tls: Option<Arc<ClientConfig>>,
    pub(super) presence: Cell<Presence>,
}

impl Member {
    pub(super) fn new(endpoint: String, tls: Option<Arc<ClientConfig>>) -> Member {
        Member { endpoint, tls, presence: Presence::Untouched.into() }
    }

    pub(super) async fn connect(&self) -> Result<Connection, Failure> {
        // Boxed, or the task of every request would reserve memory for a TLS handshake.
        Box::pin(Connection::open(&self.endpoint, self.tls.clone())).await
    }
}

/// What the run has done to a member.
#[derive(Clone, Copy, Debug)]
pub(super) enum Presence {
    Untouched,
    Away,
    BackSince(Instant),
}

pub(super) struct Link {
    members: Rc<[Member]>,
    /// Counts the moves from one member to the next.
    turn: Cell<u64>,
    /// The connection, and when it was opened.
    open: RefCell<Option<(Connection, Instant)>>,
    /// Held by the one call that opens the connection. Calls that find it open do not queue here.
    opening: Mutex<()>,
}

/// One use of a link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    turn: u64,
    opened: Instant,
}

impl Link {
    /// A link that begins at the member with this turn.
    pub(super) fn new(members: &Rc<[Member]>, turn: u64) -> Link {
        Link { members: Rc::clone(members), turn: Cell::new(turn), open: RefCell::new(None), opening: Mutex::new(()) }
    }

    /// The connection, which is opened if there is none.
    pub(super) async fn connect(&self) -> (Route, Result<Connection, Failure>) {
        let is_open = self.open.borrow().is_some();
        let _opening = if is_open { None } else { Some(self.opening.lock().await) };
        let turn = self.turn.get();
        if let Some((connection, opened)) = &*self.open.borrow() {
            return (Route { turn, opened: *opened }, Ok(connection.clone()));
        }
        let route = Route { turn, opened: Instant::now() };
        let connection = self.member(route).connect().await;
        // Another call may have left this member meanwhile.
        if self.turn.get() == turn {
            self.open.replace(connection.as_ref().ok().map(|connection| (connection.clone(), route.opened)));
        }
        (route, connection)
    }

    /// Leaves a route that has failed, unless another call has left it already.
    pub(super) fn leave(&self, route: Route) {
        if self.turn.get() == route.turn {
            self.turn.set(route.turn + 1);
            self.close();
        }
    }

    /// Closes the connection once its calls have ended. The next call connects to the same member.
    pub(super) fn close(&self) {
        self.open.take();
    }

    pub(super) fn member(&self, route: Route) -> &Member {
        in_turn(&self.members, route.turn)
    }

    /// True if the run itself has broken the route, by stopping its member.
    pub(super) fn was_cut(&self, route: Route) -> bool {
        match self.member(route).presence.get() {
            Presence::Untouched => false,
            Presence::Away => true,
            Presence::BackSince(back) => route.opened < back,
        }
    }
}
