//! The steps of a start, for each state of the directory and each flag.

use super::*;

/// Each row: the directory | flags and circumstances | the steps. `FinishMigration` and `OpenWal` are left out.
const OUTCOMES: &str = "
empty             |                              | ServeAlone
creating          |                              | ServeAlone
filling           |                              | ServeAlone
single            |                              | ServeAlone
foreign           |                              | ServeAlone
corrupt           |                              | Unreadable
unreadable        |                              | Unreadable
member            |                              | CheckValueFiles StartLog RearmForce Serve
gap               |                              | Resync StartLog RearmForce Serve
lost-log          |                              | Banned
lost-log          | behind                       | Banned
lost-log          | alone                        | Banned
single lost-log   | force                        | Banned
lost-log          | force                        | CheckValueFiles CheckForce CheckQuorumIsLost StartLog Force Serve
lost-log          | force spent                  | CheckValueFiles CheckForce Banned
lost-log          | rejoin several unusable      | Replace TakeMemberEntry StartLog RearmForce Serve
outvoted          | behind                       | KeepOutvoted Resync StartLog RearmForce Serve
outvoted          |                              | KeepOutvoted Resync StartLog RearmForce Serve
member            | behind                       | Resync StartLog RearmForce Serve

empty             | existing                     | NothingExists
empty             | existing unlisted            | NothingExists
empty             | unlisted                     | Unlisted
single            | existing unlisted            | ServeAlone
empty             | stray                        | StrayPeers
empty             | stray rejoin                 | StrayPeers
filling           | stray backup restore stored  | StrayPeers
empty             | stray replicated existing    | Join StartLog RearmForce Serve
single            | stray                        | ServeAlone
member            | stray alone                  | LeaveCluster ServeAlone
foreign etcd      | stray adopt                  | Adopt ServeAlone
single            | invalid                      | ServeAlone
member            | invalid                      | InvalidMemberFlags
member            | alone                        | LeaveCluster ServeAlone

empty             | replicated                   | AwaitCallers Bootstrap StartLog RearmForce Serve
creating          | replicated several           | Bootstrap StartLog RearmForce Serve
empty             | replicated several existing  | Join StartLog RearmForce Serve
single            | replicated                   | Convert StartLog RearmForce Serve
single            | grows                        | Convert StartLog RearmForce Serve

member            | force                        | CheckValueFiles CheckForce CheckQuorumIsLost StartLog Force Serve
member            | force spent                  | CheckValueFiles CheckForce StartLog Serve
member            | force behind                 | Resync StartLog Serve
gap               | force                        | CheckForce ForceWithoutState
gap               | force spent                  | CheckForce Resync StartLog Serve
outvoted          | force                        | CheckForce CheckQuorumIsLost StartLog Force Serve
empty             | force replicated several     | Bootstrap StartLog Serve

empty             | rejoin several               | FindMemberEntry TakeMemberEntry StartLog RearmForce Serve
empty             | rejoin                       | FindMemberEntry TakeMemberEntry StartLog RearmForce Serve
member            | rejoin several               | CheckValueFiles StartLog RearmForce Serve
member            | rejoin several unusable      | Replace TakeMemberEntry StartLog RearmForce Serve
corrupt           | rejoin several               | Replace TakeMemberEntry StartLog RearmForce Serve
raft-only         | rejoin several               | Replace TakeMemberEntry StartLog RearmForce Serve
corrupt           | rejoin                       | Unreadable
corrupt           | rejoin several unlisted      | Unreadable
corrupt etcd-bare | rejoin several               | Unreadable
unreadable        | rejoin several               | Unreadable
corrupt           | backup                       | Unreadable
corrupt           | rejoin several backup        | Replace TakeMemberEntry StartLog RearmForce Serve
corrupt           | rejoin several backup existing | Replace TakeMemberEntry StartLog RearmForce Serve

foreign etcd      |                              | ServeAlone
foreign etcd      | adopt                        | Adopt ServeAlone
single etcd       |                              | WarnOfEtcdFolder ServeAlone
single etcd       | adopt                        | TwoStores
member etcd       | adopt                        | TwoStores
corrupt etcd      | adopt                        | Unreadable
empty etcd-bare   | adopt                        | ServeAlone
foreign etcd-wal  | adopt                        | EtcdDatabaseMissing
single etcd-wal   | adopt                        | ServeAlone
single            | adopt                        | Nest ServeAlone
single etcd-bare  | adopt                        | Nest ServeAlone
single nested     | adopt                        | ServeAlone
single nested     |                              | ServeAlone
member            | adopt                        | Nest CheckValueFiles StartLog RearmForce Serve
member            | adopt alone                  | Nest LeaveCluster ServeAlone
member            | adopt invalid                | InvalidMemberFlags
lost-log          | adopt                        | Banned
corrupt           | adopt                        | Unreadable

empty             | wal-dir                      | BesideEtcdWal
empty             | adopt wal-dir                | BesideEtcdWal
empty             | adopt wal-dir replicated several | BesideEtcdWal
empty             | adopt wal-dir replicated several existing | Join StartLog RearmForce Serve
empty             | adopt wal-dir rejoin several | FindMemberEntry TakeMemberEntry StartLog RearmForce Serve
single nested     | adopt wal-dir                | ServeAlone

empty remains     | adopt stored                 | CheckFormerStore BesideFormerStore
creating remains  | stored                       | CheckFormerStore BesideFormerStore
empty remains     | adopt replicated several existing | Join StartLog RearmForce Serve
empty remains     | adopt stored rejoin several  | CheckFormerStore FindMemberEntry TakeMemberEntry StartLog RearmForce Serve
single remains    |                              | ServeAlone

empty             | backup                       | CheckFormerStore ServeAlone
empty             | backup stored                | CheckFormerStore BesideFormerStore
empty             | backup stored unlisted       | CheckFormerStore Unlisted
empty             | backup stored existing       | NothingExists
single            | backup stored                | ServeAlone
empty             | backup restore               | Restore CheckFormerStore ServeAlone
empty             | backup restore stored        | Restore ServeAlone
filling           | backup restore stored        | Restore ServeAlone
single            | backup restore stored        | ServeAlone
member            | backup restore               | RestoreOfMember
empty             | backup restore replicated    | RestoreOfMember
member            | backup restore alone         | LeaveCluster ServeAlone
";

fn directory(words: &[&str]) -> DirState {
    let contents = match words.first().copied() {
        Some("empty") => Contents::Empty,
        Some("creating") => Contents::Creating,
        Some("filling") => Contents::Filling,
        Some("single") => Contents::Single,
        Some("member" | "gap" | "outvoted" | "lost-log") => Contents::Member,
        Some("foreign") => Contents::Foreign { has_raft_log: false },
        Some("raft-only") => Contents::Foreign { has_raft_log: true },
        Some("corrupt") => Contents::Corrupt(Error::corrupt("identity", "its checksum does not fit")),
        Some("unreadable") => Contents::Unreadable(Error::NoSpace),
        other => panic!("{other:?} is no directory"),
    };
    let etcd = match words.get(1).copied() {
        None | Some("nested" | "remains" | "lost-log") => EtcdFolder::Missing,
        Some("etcd") => EtcdFolder::Database,
        Some("etcd-wal") => EtcdFolder::WalOnly,
        Some("etcd-bare") => EtcdFolder::Bare,
        other => panic!("{other:?} is no folder of etcd"),
    };

    let layout = if words.contains(&"nested") { Layout::Nested } else { Layout::Flat };
    DirState {
        contents,
        etcd,
        layout,
        has_lost_log: words.contains(&"lost-log"),
        has_remains: words.contains(&"remains"),
    }
}

fn flags(has: impl Fn(&str) -> bool) -> StartFlags {
    let member = MemberFlags {
        lists_several: has("several"),
        lists_itself: !has("unlisted"),
        rejoins: has("rejoin"),
        forces: has("force"),
    };

    StartFlags {
        replicated: if has("alone") { Some(false) } else { (has("replicated") || has("rejoin")).then_some(true) },
        must_exist: has("existing"),
        is_unlisted: has("unlisted"),
        has_stray_peers: has("stray"),
        adopts: has("adopt"),
        has_backup: has("backup"),
        restores: has("restore"),
        member: (!has("invalid")).then_some(member),
    }
}

/// The names of the steps of a start in which each step succeeds, and of its refusal.
fn run(dir_words: &[&str], words: &[&str]) -> Vec<String> {
    let has = |word: &str| words.contains(&word);
    let flags = flags(has);
    let mut dir = directory(dir_words);
    let mut facts = StartFacts {
        grows: has("grows"),
        has_etcd_wal: has("wal-dir"),
        defect: has("unusable").then_some(Defect::Unusable).or(has("behind").then_some(Defect::Behind)),
        ..StartFacts::default()
    };
    let mut names = Vec::new();

    loop {
        let step = match next_step(&dir, &flags, &facts) {
            Ok(step) => step,
            Err(StartRefusal::Unreadable(_)) => return [names, vec!["Unreadable".to_owned()]].concat(),
            Err(refusal) => return [names, vec![format!("{refusal:?}")]].concat(),
        };
        assert_eq!(step == StartStep::FinishMigration, facts.last.is_none());

        match step {
            StartStep::FinishMigration | StartStep::OpenWal => {}
            StartStep::Prepare(step) => names.push(format!("{step:?}")),
            step => names.push(format!("{step:?}")),
        }

        match step {
            StartStep::Adopt => dir = directory(&["single", "nested"]),
            StartStep::LeaveCluster => dir = directory(&["single"]),
            StartStep::Restore if has("stored") => dir = directory(&["single"]),
            StartStep::CheckFormerStore => facts.has_former_store = has("stored"),
            StartStep::Replace | StartStep::FindMemberEntry => {
                dir = directory(&["empty"]);
                facts.has_member_entry = true;
            }
            StartStep::OpenWal => {
                facts.log = Some(match dir.contents {
                    Contents::Single => LogState::Single,
                    Contents::Member if dir_words.contains(&"gap") => LogState::Gap,
                    Contents::Member if dir_words.contains(&"outvoted") => LogState::Outvoted,
                    Contents::Member => LogState::Whole,
                    _ => LogState::New,
                });
            }
            StartStep::Prepare(LogStep::CheckForce) => facts.may_force = !has("spent"),
            StartStep::ServeAlone | StartStep::Serve => return names,
            _ => {}
        }
        facts.last = Some(step);
    }
}

#[test]
fn each_directory_and_flag_has_its_steps() {
    for row in OUTCOMES.lines().filter(|row| !row.is_empty()) {
        let columns: Vec<Vec<&str>> = row.split('|').map(|column| column.split_whitespace().collect()).collect();
        let [dir, words, expected] = columns.as_slice() else { panic!("{row:?} has not three columns") };

        assert_eq!(run(dir, words), *expected, "{row}");
    }
}
