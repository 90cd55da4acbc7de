//! Looks for obstacles to a migration: beside a running etcd for `check-migration`, and at the start of the migration.

use std::path::Path;
use std::time::Duration;

use rpc_net::edge::member_url::MemberUrl;
use storage::dir::{Entry, HandBack};
use storage::fs::{FileSystem, RealFs};
use storage::migration::{DataSize, WalKind, estimate_import};
use storage::{AlarmKind, Error, MemberId, Options};

use super::etcd_member::EtcdMember;
use super::finding::{Finding, Severity, Topic};
use super::mount_point::mount_point_obstacle;
use super::pause::estimate_pause;
use super::peer_check::check_peers;
use super::{AdoptionFlags, contains_wal};
use crate::etcd_files::{DATABASE_FILE, WAL_FOLDER};
use rpc_members::settings::{MemberSettings, NodeFlags};
use rpc_members::start_error::StartError;
use text::size;

/// A read of a running etcd's files fails if it meets a write, so it is tried several times.
const READS_MAX: u32 = 10;
const READ_PAUSE: Duration = Duration::from_millis(130);
/// etcd stores this cluster version until it has heard from all members.
const UNDECIDED_RELEASE: (u64, u64) = (3, 0);
const OLDEST_RELEASE: (u64, u64) = (3, 4);
/// Before this release, etcd has habits that clients rely on, and that the API of 3.7 lacks.
const PRESENT_API: (u64, u64) = (3, 6);

/// The check of one member, with the settings that the server has or would have.
pub struct MigrationCheck<'a> {
    pub dir: &'a Path,
    pub flags: &'a NodeFlags,
    pub adoption: &'a AdoptionFlags,
    pub options: &'a Options,
}

impl MigrationCheck<'_> {
    /// Adds to `findings`. Takes no lock and writes nothing, so etcd may run. Blocks. The peers are called with `member`,
    /// even if some flags of a member are invalid.
    pub fn beside_etcd(&self, member: &MemberSettings, findings: &mut Vec<Finding>) -> Result<(), StartError> {
        let folder = Entry::EtcdMember.path(self.dir);
        if storage::dir::is_ours(&RealFs, self.dir) {
            return Err(StartError::refused("it is a data directory of Sternpost already"));
        }
        if let Ok(false) = folder.join(DATABASE_FILE).try_exists() {
            return Err(StartError::refused("it holds no data of etcd; give the command etcd's --data-dir"));
        }

        findings.extend(self.second_wal());

        let mut reads = 0;
        loop {
            reads += 1;
            match self.read_once(&folder, member) {
                Ok(read) => {
                    findings.extend(read);
                    return Ok(());
                }
                Err(_) if reads < READS_MAX => std::thread::sleep(READ_PAUSE),
                Err(error) => {
                    findings.extend(self.folder());
                    return Err(match error {
                        // The usual advice after corruption concerns a directory of ours.
                        StartError::Storage(error) => StartError::Refused(error.to_string()),
                        other => other,
                    });
                }
            }
        }
    }

    fn read_once(&self, folder: &Path, member: &MemberSettings) -> Result<Vec<Finding>, StartError> {
        let mut etcd = EtcdMember::peek(folder, self.adoption.wal_dir.as_deref())?;
        let data = estimate_import(&RealFs, &etcd.database)?;

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Error::io("starting a runtime".to_owned(), &error))?;
        let of_peers = runtime.block_on(check_peers(&etcd, member));
        // A lookup of a name may hang.
        runtime.shutdown_background();

        if member.force_new_cluster {
            etcd.remove_others();
        }
        let pause = estimate_pause(etcd.table.members.len(), data);
        Ok(self.of_files(&etcd, data)?.into_iter().chain(of_peers).chain([pause]).collect())
    }

    /// All that the directory and the flags tell.
    pub(super) fn of_files(&self, etcd: &EtcdMember, data: DataSize) -> Result<Vec<Finding>, Error> {
        let mut findings = vec![version(etcd)];
        findings.extend(self.unused_hand_back(etcd));
        findings.extend(old_clients(etcd.file.release));
        findings.extend(self.member_flags(etcd));
        findings.extend([alarms(etcd), self.v2_keys(etcd)]);
        findings.extend(self.folder());
        findings.push(self.space(etcd, data, 0)?);
        findings.extend(self.quota(data));
        findings.push(self.own_urls(etcd));
        Ok(findings)
    }

    /// Whether the store will take puts beside etcd's files. It has `written_bytes` on the volume already.
    pub(super) fn space(&self, etcd: &EtcdMember, data: DataSize, written_bytes: u64) -> Result<Finding, Error> {
        let volume = RealFs.volume(self.dir);
        let volume = volume.map_err(|error| Error::io(format!("measuring {}", self.dir.display()), &error))?;
        let free = volume.free + written_bytes;
        let log = if self.becomes_member(etcd) { WalKind::Shared } else { WalKind::Local };
        let needed = data.space_needed(self.options, log);

        let contents = match data.used_bytes {
            0 => "an empty database file".to_owned(),
            used => format!("up to {} of data", size::text(used)),
        };
        let figures = format!(
            "{} of free space is needed for {contents}, and the volume has {}",
            size::text(needed),
            size::text(free)
        );
        Ok(if free < needed {
            Topic::Space.obstacle(format!("{figures}; enlarge it, or compact and defragment etcd"))
        } else {
            Topic::Space.fine(figures)
        })
    }

    /// Such a start is a slip, such as a unit that was not reloaded. A migration would give this member another cluster
    /// id, and a second hand-back could then not join the other etcds.
    fn unused_hand_back(&self, etcd: &EtcdMember) -> Option<Finding> {
        if !etcd.log.is_as_handed_back() {
            return None;
        }
        HandBack::ways_on(&RealFs, self.dir).map(|ways_on| Topic::Folder.obstacle(ways_on))
    }

    fn folder(&self) -> Option<Finding> {
        let Ok(target) = Entry::EtcdMember.path(self.dir).read_link() else {
            return mount_point_obstacle(self.dir).map(|why| Topic::Folder.obstacle(why));
        };
        Some(Topic::Folder.warning(format!(
            "member is a symbolic link to {}, and the migration replaces the link: the data will lie on the volume of {}",
            target.display(),
            self.dir.display()
        )))
    }

    /// Only the operator knows which WAL belongs to the database file. The other one would change the data silently.
    pub(super) fn second_wal(&self) -> Option<Finding> {
        let separate = self.adoption.wal_dir.as_deref()?;
        let inner = Entry::EtcdMember.path(self.dir).join(WAL_FOLDER);
        let is_second = contains_wal(&RealFs, &inner)
            && contains_wal(&RealFs, separate)
            && inner.canonicalize().ok() != separate.canonicalize().ok();

        is_second.then(|| {
            Topic::Folder.obstacle(format!(
                "both {} and --wal-dir {} hold a WAL; after `etcdutl snapshot restore` without --wal-dir, remove the \
                 flag; otherwise move the WAL away that etcd does not use",
                inner.display(),
                separate.display()
            ))
        })
    }

    fn quota(&self, data: DataSize) -> Option<Finding> {
        let quota = size::text(self.options.quota_bytes.filter(|quota| *quota <= data.used_bytes)?);
        Some(Topic::Space.warning(format!(
            "unless the data compresses, it fills the quota of {quota}, and puts fail; raise --quota-backend-bytes"
        )))
    }

    fn becomes_member(&self, etcd: &EtcdMember) -> bool {
        etcd.table.members.len() > 1 || self.flags.replicated == Some(true)
    }

    fn member_flags(&self, etcd: &EtcdMember) -> Vec<Finding> {
        let mut refusals = Vec::new();
        if etcd.table.members.len() > 1 && self.flags.replicated == Some(false) {
            refusals.push("--replicated=false, and etcd has other members; remove them".to_owned());
        }
        match &self.flags.member {
            _ if !self.becomes_member(etcd) => {}
            Ok(settings) => {
                refusals.extend(settings.tls.as_ref().and_then(|tls| tls.check().err()));
                refusals.extend(missing_trust(etcd, settings));
            }
            Err(why) => refusals.push(why.clone()),
        }

        if refusals.is_empty() {
            return vec![Topic::Flags.fine("they fit etcd's members")];
        }
        refusals.into_iter().map(|why| Topic::Flags.obstacle(why)).collect()
    }

    fn v2_keys(&self, etcd: &EtcdMember) -> Finding {
        let keys = match etcd.v2_store.as_ref().map(|store| (store.keys.len(), store.keys.first())) {
            Ok((_, None)) => return Topic::V2Keys.fine("none"),
            Ok((count, Some(first))) => format!("up to {count} keys of the v2 API, such as /{}", first.escape_debug()),
            Err(error) => format!("any keys of the v2 API, which cannot be counted ({error})"),
        };

        if self.adoption.drops_v2_keys {
            return Topic::V2Keys.warning(format!("the migration drops {keys}"));
        }
        Topic::V2Keys.obstacle(format!(
            "the migration would drop {keys}; move them to v3 and delete them, or give Sternpost \
             --v2-deprecation=write-only-drop-data"
        ))
    }

    /// etcd ignores `--initial-advertise-peer-urls` after its first start, so a difference alone is no obstacle.
    fn own_urls(&self, etcd: &EtcdMember) -> Finding {
        let own = format!("this is member {}", etcd.label(etcd.log.member));
        let stored = etcd.table.members.get(&etcd.log.member).map(|row| &row.peer_urls);
        match &self.flags.member {
            Ok(settings) if settings.are_peer_urls_given && stored != Some(&settings.peer_urls) => {
                let advertised = settings.peer_urls.join(",");
                let severity = if etcd.table.members.len() > 1 { Severity::Warning } else { Severity::Fine };
                let text = format!(
                    "{own}, and its flags advertise {advertised}; if it has moved, run `sternpost member update` on etcd"
                );
                Finding { topic: Topic::Peers, severity, text }
            }
            _ => Topic::Peers.fine(own),
        }
    }
}

/// Why this member can never call another one: all URLs of that one need TLS, and the flags give no CA.
fn missing_trust(etcd: &EtcdMember, settings: &MemberSettings) -> Option<String> {
    let needs_tls = |id: &MemberId| {
        etcd.table.members.get(id).is_some_and(|row| row.peer_urls.iter().all(|url| MemberUrl::is_https(url)))
    };
    let member = etcd.label(etcd.others().find(needs_tls)?);
    let why = settings.trust.config().err()?;
    Some(format!("member {member} cannot be called: {why}; the system's CAs do not count"))
}

/// The reader of the database file has refused a newer storage version.
fn version(etcd: &EtcdMember) -> Finding {
    match etcd.file.release.filter(|release| *release != UNDECIDED_RELEASE) {
        Some((major, minor)) if (major, minor) < OLDEST_RELEASE => {
            Topic::Version.warning(format!("the cluster version is {major}.{minor}; only 3.4 and later are tested"))
        }
        Some((major, minor)) => Topic::Version.fine(format!("etcd {major}.{minor}")),
        None => Topic::Version.fine("the database file names none yet"),
    }
}

fn old_clients(release: Option<(u64, u64)>) -> Option<Finding> {
    let (major, minor) = release.filter(|release| *release != UNDECIDED_RELEASE && *release < PRESENT_API)?;
    Some(Topic::Clients.warning(format!(
        "the clients of etcd {major}.{minor} will meet the API of etcd 3.7: with RBAC, MemberList, Status and lease \
         renewals need a valid login, and the JSON gateway's refusals lack the field `error`. With RBAC, Patroni 4.0 \
         stops, eetcd (in RabbitMQ) cannot connect, and a jetcd client that only renews a lease loses it; upgrade \
         Patroni, and try the others first, see docs/migrate/from-etcd.md#from-a-snapshot"
    )))
}

fn alarms(etcd: &EtcdMember) -> Finding {
    if etcd.file.alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) {
        Topic::Alarms.obstacle("etcd's CORRUPT alarm is raised: its members disagree; restore a snapshot")
    } else if etcd.file.alarms.is_empty() {
        Topic::Alarms.fine("none")
    } else {
        Topic::Alarms.warning("etcd's NOSPACE alarm is left behind")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_clients_of_an_etcd_before_3_6_get_a_warning() {
        let severities = [4, 5, 6, 7].map(|minor| old_clients(Some((3, minor))).map(|finding| finding.severity));
        assert_eq!(severities, [Some(Severity::Warning), Some(Severity::Warning), None, None]);
    }

    #[test]
    fn the_warning_names_each_call_and_library() {
        let text = old_clients(Some((3, 5))).expect("a warning").text;
        for name in ["MemberList", "Status", "renewals", "Patroni", "eetcd", "jetcd"] {
            assert!(text.contains(name), "{name}");
        }
    }
}
