//! A real kube-apiserver fills its watch cache.

use std::fs::{self, File};
use std::process::{Child, Command};
use std::time::Duration;

use prost::encoding::bytes;
use tokio::task::JoinSet;

use crate::Failure;
use crate::bench::cell::Cell;
use crate::bench::certificates::Certificates;
use crate::bench::figures::{Figures, Meter, note};
use crate::bench::rows::read::{BIG_BYTES, BIG_KEYS};
use crate::bench::server::{Transport, free_address};
use crate::connection::Connection;
use crate::keys::value;
use crate::pb::etcdserverpb as pb;
use crate::process::Usage;
use crate::worker::PUT;

const WRITERS: u8 = 200;

/// A process that ends with the row.
struct Apiserver(Child);

impl Drop for Apiserver {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// From the start of an apiserver until it logs that its cache of ConfigMaps is full.
pub(crate) async fn watch_cache(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let program = std::env::var("KUBE_APISERVER_BINARY").map_err(|_| "KUBE_APISERVER_BINARY names no program")?;
    let objects = cell.scaled(BIG_KEYS);
    fill(Connection::open(&cell.server.endpoint(), None).await?, objects).await?;
    cell.restart_with(Transport::MutualTls).await?;
    let Certificates { authority, certificate, key, .. } = cell.server.tls.as_ref().ok_or("no certificates")?;
    let (log, address) = (cell.place.path().join("apiserver.log"), free_address()?);
    let (host, port) = address.split_once(':').ok_or("no port")?;
    let mut command = Command::new(program);
    command
        .args(["--etcd-servers", &cell.server.endpoint(), "--etcd-cafile", authority])
        .args(["--etcd-certfile", certificate, "--etcd-keyfile", key])
        .args(["--tls-cert-file", certificate, "--tls-private-key-file", key])
        .args(["--service-account-key-file", certificate, "--service-account-signing-key-file", key])
        .args(["--bind-address", host, "--advertise-address", host, "--secure-port", port])
        .args(["--service-account-issuer=load", "--endpoint-reconciler-type=none", "-v=1"]);
    let meter = Meter::begin(cell.server.pid());
    let mut apiserver = Apiserver(command.stderr(File::create(&log)?).spawn()?);
    loop {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let (ended, text) = (apiserver.0.try_wait()?, fs::read_to_string(&log)?);
        if text.lines().any(|line| ["cacher", " initialized", "configmaps"].iter().all(|word| line.contains(word))) {
            break;
        }
        if ended.is_some() {
            return Err(format!("the apiserver ended: {}", text.lines().last().unwrap_or_default()).into());
        }
    }
    if Usage::of(apiserver.0.id()).resident_kib * 1024 < objects * u64::try_from(BIG_BYTES)? {
        return Err("the apiserver is too small to hold the objects".into());
    }
    drop(apiserver);
    let used = meter.end();
    let mut figures = used.figures(objects);
    note(&mut figures, "items_rate", objects as f64 / used.seconds());
    Ok(figures)
}

async fn fill(connection: Connection, objects: u64) -> Result<(), Failure> {
    let mut writers = JoinSet::new();
    for first in 0..WRITERS {
        let mut connection = connection.clone();
        writers.spawn(async move {
            for number in (first.into()..objects).step_by(WRITERS.into()) {
                connection.call::<()>(PUT, &config_map(number)).await?;
            }
            Ok(())
        });
    }
    writers.join_all().await.into_iter().collect()
}

/// A ConfigMap with one entry of `binaryData`, as an apiserver stores it.
fn config_map(number: u64) -> pb::PutRequest {
    let message = |fields: [(u32, Vec<u8>); 2]| {
        let mut encoded = Vec::new();
        fields.iter().for_each(|(tag, field)| bytes::encode(*tag, field, &mut encoded));
        encoded
    };
    let name = format!("{:016x}", crate::keys::mix(number));
    let key = format!("/registry/configmaps/default/{name}").into();
    let metadata = message([(1, name.into()), (3, "default".into())]);
    let data = message([(1, "data".into()), (2, value(number, BIG_BYTES))]);
    let kind = message([(1, "v1".into()), (2, "ConfigMap".into())]);
    let object = message([(1, kind), (2, message([(1, metadata), (3, data)]))]);
    pb::PutRequest { key, value: [b"k8s\0".as_slice(), &object].concat(), ..Default::default() }
}
