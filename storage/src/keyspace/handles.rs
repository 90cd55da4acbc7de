//! The handles through which a server and the tests reach the calls that are no part of the library's API.
//!
//! Each handle borrows its keyspace, and has its methods in the files that do the work.

use crate::keyspace::Keyspace;

/// The calls with which a server answers its clients: reads within a budget, writes for a user, leases and watches.
#[derive(Clone, Copy, Debug)]
pub struct ServerHandle<'a>(pub(crate) &'a Keyspace);

/// The calls with which a member of a cluster compares and copies its state.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaHandle<'a>(pub(super) &'a Keyspace);

/// The calls with which a server watches over disk space, flushes, sweeps and the scrub.
#[derive(Clone, Copy, Debug)]
pub struct MaintenanceHandle<'a>(pub(super) &'a Keyspace);

/// The calls with which a test orders the work of the keyspace's threads.
#[derive(Clone, Copy, Debug)]
pub struct TestHooks<'a>(pub(super) &'a Keyspace);

impl Keyspace {
    #[doc(hidden)]
    pub fn server(&self) -> ServerHandle<'_> {
        ServerHandle(self)
    }

    #[doc(hidden)]
    pub fn replica(&self) -> ReplicaHandle<'_> {
        ReplicaHandle(self)
    }

    #[doc(hidden)]
    pub fn maintenance(&self) -> MaintenanceHandle<'_> {
        MaintenanceHandle(self)
    }

    #[doc(hidden)]
    pub fn hooks(&self) -> TestHooks<'_> {
        TestHooks(self)
    }
}
