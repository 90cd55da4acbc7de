//! The cost of authentication.

use std::time::Instant;

use http::HeaderValue;
use prost::Message;
use tokio::task::JoinSet;

use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, note, note_latencies};
use crate::bench::phases::Drive;
use crate::connection::Connection;
use crate::drive::workers;
use crate::keys::{PREFIX, end};
use crate::pb::authpb::{Permission, permission};
use crate::pb::etcdserverpb as pb;
use crate::worker::{Order, Work};
use crate::{Common, Failure};

const MANY: Size = Size { clients: 1000, connections: 100, keys: 16_000, value_bytes: 256 };
const FEW: Size = Size { clients: 16, connections: 16, ..MANY };
const LOGINS: u64 = 100;
/// The name of the user, of its role, and its password.
const USER: &str = "load";

/// The same work without authentication (`open_`), and then with the token of a user that has one prefix.
pub(crate) async fn token(cell: &mut Cell<'_>, work: Work) -> Result<Figures, Failure> {
    let size = Size { keys: cell.scaled(MANY.keys), ..MANY };
    cell.fill(size.keys, size.value_bytes).await?;
    cell.rest().await?;
    let (open, _) = cell.steady(size, work, 0).await?;
    cell.rest().await?;
    let common = enable(cell.common(size)).await?;
    let (mut figures, _) = cell.steady_with(workers(&common, work).await?, 0).await?;
    note(&mut figures, "open_cpu_us", *open.get("cpu_us").ok_or("no CPU time was measured")?);
    Ok(figures)
}

/// The latency of puts before and during many logins.
pub(crate) async fn logins(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let common = enable(cell.common(FEW)).await?;
    let puts = workers(&common, Work::Put { batch: 1, order: Order::Drawn }).await?;
    let drive = Drive::begin(puts, 1000, cell.first_turn(), 2)?;
    tokio::time::sleep(cell.measured).await;
    drive.enter(1);
    let began = Instant::now();
    let logins: JoinSet<_> = (0..cell.scaled(LOGINS)).map(|_| log_in(cell.common(FEW))).collect();
    for login in logins.join_all().await {
        login?;
    }
    let mut figures = Figures::new();
    note(&mut figures, "logged_in_after_s", began.elapsed().as_secs_f64());
    let (phases, error) = drive.end().await?;
    for (prefix, phase) in ["before_", ""].into_iter().zip(&phases) {
        note_latencies(&mut figures, prefix, &phase.latencies);
    }
    error.map_or(Ok(figures), |error| Err(error.into()))
}

/// Turns authentication on. Returns `common` with the user's token.
async fn enable(common: Common) -> Result<Common, Failure> {
    for name in ["root", USER] {
        let user = pb::AuthUserAddRequest { name: name.into(), password: name.into(), ..Default::default() };
        call(&common, "/etcdserverpb.Auth/UserAdd", user).await?;
        call(&common, "/etcdserverpb.Auth/RoleAdd", pb::AuthRoleAddRequest { name: name.into() }).await?;
        let grant = pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() };
        call(&common, "/etcdserverpb.Auth/UserGrantRole", grant).await?;
    }
    let perm = Permission { perm_type: permission::Type::Readwrite.into(), key: PREFIX.into(), range_end: end() };
    let grant = pb::AuthRoleGrantPermissionRequest { name: USER.into(), perm: Some(perm) };
    call(&common, "/etcdserverpb.Auth/RoleGrantPermission", grant).await?;
    call(&common, "/etcdserverpb.Auth/AuthEnable", ()).await?;
    Ok(Common { token: Some(log_in(common.clone()).await?), ..common })
}

async fn call(common: &Common, path: &'static str, request: impl Message) -> Result<(), Failure> {
    Connection::of(common).await?.call(path, &request).await
}

async fn log_in(common: Common) -> Result<HeaderValue, Failure> {
    let request = pb::AuthenticateRequest { name: USER.into(), password: USER.into() };
    let reply: pb::AuthenticateResponse =
        Connection::of(&common).await?.call("/etcdserverpb.Auth/Authenticate", &request).await?;
    Ok(reply.token.parse()?)
}
