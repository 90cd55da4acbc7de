//! Checks the health of a cluster: `status` and the web UI call it healthy only if this file finds no problem.

use std::collections::BTreeMap;

use rpc_members::{Attendee, MemberCertificate, MemberCondition, Presence};
use rpc_net::edge::{CertificateExpiry, ExpiryStage};
use rpc_state::backup::BackupStatus;
use rpc_wire::advice;
use rpc_wire::pb::sternpost::v1::overview_member::State;
use storage::{Alarm, AlarmKind, Error};

/// A member that lacks more revisions is behind. Members answer at different moments, so a busy cluster always shows some lag.
const LAG_MAX: i64 = 10_000;

/// Something that an operator should look at.
#[derive(Debug)]
pub struct HealthProblem {
    /// True if clients are refused or data is in danger.
    pub grave: bool,
    /// A few words.
    pub headline: String,
    /// The cause and the next step.
    pub advice: String,
}

impl HealthProblem {
    pub(super) fn grave(headline: impl Into<String>, advice: impl Into<String>) -> HealthProblem {
        HealthProblem { grave: true, ..HealthProblem::mild(headline, advice) }
    }

    pub(super) fn mild(headline: impl Into<String>, advice: impl Into<String>) -> HealthProblem {
        HealthProblem { grave: false, headline: headline.into(), advice: advice.into() }
    }
}

/// What the judgement rests on.
pub struct HealthFacts<'a> {
    pub members: &'a [Attendee],
    pub alarms: &'a [Alarm],
    /// `None` if the server has no backup.
    pub backup: Option<&'a BackupStatus>,
    /// This member had a backup, and was started without one and without `--no-backup`.
    pub is_backup_dropped: bool,
    /// The cause and the next step, if the store is full or nearly so.
    pub full_store: Option<&'a str>,
    /// The verdict on this member's files.
    pub corruption: Option<&'a Error>,
    /// That of this member.
    pub is_ballast_short: bool,
    /// Those of this member, sorted.
    pub certificates: &'a [CertificateExpiry],
    /// What is wrong with this member's TLS files, apart from an expiry.
    pub tls_problems: &'a [String],
    pub now_seconds: u64,
    /// `None` unless the server is a replica.
    pub replica: Option<&'a rpc_wire::pb::sternpost::v1::Replica>,
}

pub fn condition(member: &Attendee) -> Option<&MemberCondition> {
    if let Presence::Told(condition) = &member.presence { Some(condition) } else { None }
}

/// A member's condition in one word.
pub fn member_state(member: &Attendee) -> State {
    match &member.presence {
        Presence::Told(told) if told.trouble.is_some() || !told.has_leader => State::Troubled,
        Presence::Told(_) => State::Up,
        Presence::Silent { .. } => State::Down,
        Presence::Unstarted => State::Unstarted,
    }
}

impl HealthFacts<'_> {
    /// The revisions that a member lacks of the most advanced one.
    pub fn lag_of(&self, member: &Attendee) -> Option<i64> {
        let newest = self.members.iter().filter_map(condition).map(|told| told.revision).max()?;
        Some(newest.saturating_sub(condition(member)?.revision))
    }

    /// The number of further voters that may fail; `None` if the quorum is lost.
    pub fn spare_voters(&self) -> Option<usize> {
        let voters = self.members.iter().filter(|member| !member.is_learner);
        voters.clone().filter(|voter| condition(voter).is_some()).count().checked_sub(voters.count() / 2 + 1)
    }

    /// All problems, the grave ones first.
    pub fn problems(&self) -> Vec<HealthProblem> {
        let mut problems = Vec::from_iter(self.of_leadership());
        problems.extend(self.alarms.iter().map(|alarm| self.of_alarm(alarm)));
        problems.extend(self.members.iter().filter_map(|member| self.of_member(member)));
        problems.extend(self.replica.into_iter().flat_map(super::replica_problems::of));
        problems.extend(self.of_backup_flags());
        problems.extend(self.of_backup());
        problems.extend(self.of_space());
        if self.is_ballast_short {
            let advice = "It is deleted or used up, so a full volume can block deletions. Free space on the volume, \
                and the server reserves it again.";
            problems.push(HealthProblem::mild("the ballast is missing", advice));
        }
        problems.extend(self.of_tls("", &MemberCertificate::earliest_of(self.certificates), self.tls_problems));
        for member in self.members.iter().filter(|member| !member.is_here) {
            if let Some(profile) = &member.profile {
                problems.extend(self.of_tls(
                    &format!(" of {}", member.name),
                    &profile.certificates,
                    &profile.tls_problems,
                ));
            }
        }
        problems.extend(self.of_shared_flags());
        problems.sort_by_key(|problem| !problem.grave);
        problems
    }

    /// A member in trouble may have missed an election, so it takes the word of the others.
    fn has_leader(&self) -> bool {
        let is_in_trouble =
            |member: &Attendee| member.is_here && condition(member).is_some_and(|it| it.trouble.is_some());
        self.members.iter().any(|member| member.is_leader || (is_in_trouble(member) && self.is_quorum_up()))
    }

    fn is_quorum_up(&self) -> bool {
        let voters = self.members.iter().filter(|member| !member.is_learner);
        voters.clone().filter(|voter| member_state(voter) == State::Up).count() > voters.count() / 2
    }

    fn of_leadership(&self) -> Option<HealthProblem> {
        if self.spare_voters().is_none() {
            let advice =
                "This member reaches too few voters to serve reads and writes. Start the others, or mend the network.";
            return Some(HealthProblem::grave("quorum lost", advice));
        }
        let advice = "Reads and writes wait for an election. If that lasts, read the logs of the members.";
        (!self.has_leader()).then(|| HealthProblem::grave("no leader", advice))
    }

    fn of_alarm(&self, alarm: &Alarm) -> HealthProblem {
        let raiser = self.members.iter().find(|member| member.id == alarm.member && self.members.len() > 1);
        let raiser = raiser.map(|member| format!("Member {} raised it. ", member.name)).unwrap_or_default();
        let (kind, advice) = match alarm.kind {
            AlarmKind::NoSpace => {
                let usual = "delete keys, or give the store more space; \
                    `sternpost alarm disarm` clears an alarm that outlasts its cause";
                ("NOSPACE", format!("Puts are refused: {}.", self.full_store.unwrap_or(usual)))
            }
            AlarmKind::Corrupt => match self.corruption {
                Some(corruption) => {
                    ("CORRUPT", format!("In the data directory, {}.", advice::on_corruption(corruption)))
                }
                None => (
                    "CORRUPT",
                    "Stored data is corrupt or differs between members. The log names the place.".to_owned(),
                ),
            },
        };
        HealthProblem::grave(format!("alarm {kind}"), format!("{raiser}{advice}"))
    }

    fn of_member(&self, member: &Attendee) -> Option<HealthProblem> {
        let name = &member.name;
        let lag = self.lag_of(member).unwrap_or(0);
        Some(match &member.presence {
            Presence::Silent { why, .. } => HealthProblem::mild(
                format!("{name} is down"),
                format!("Start it, or replace it. The last call: {why}."),
            ),
            Presence::Unstarted if self.spare_voters().is_none() => HealthProblem::mild(
                format!("{name} has not started"),
                "It was added to the cluster, and cannot be removed without a quorum. Start it. If the cluster had \
                 one member before, you can instead restart that one once with --force-new-cluster.",
            ),
            Presence::Unstarted => HealthProblem::mild(
                format!("{name} has not started"),
                "It was added to the cluster. Start it, or remove it with `sternpost member remove`.",
            ),
            Presence::Told(MemberCondition { trouble: Some(trouble), .. }) => HealthProblem {
                grave: member.is_here || !self.is_quorum_up(),
                ..HealthProblem::mild(format!("{name} refuses requests"), format!("It says: {trouble}."))
            },
            Presence::Told(told) if !told.has_leader && self.has_leader() => {
                HealthProblem::mild(format!("{name} has no leader"), "Check its link to the leader.")
            }
            Presence::Told(_) if lag > LAG_MAX => HealthProblem::mild(
                format!("{name} is behind"),
                format!("It lacks {lag} revisions. Check its disk and its link."),
            ),
            Presence::Told(_) => return None,
        })
    }

    /// Only the leader uploads, so the backup stops whenever a member without the flag leads.
    fn of_backup_flags(&self) -> Vec<HealthProblem> {
        if !self.members.iter().any(|member| member.has_backup == Some(true)) {
            let advice = "This store had a continuous backup. Give it --backup-to again, or confirm with --no-backup.";
            return Vec::from_iter(
                self.is_backup_dropped.then(|| HealthProblem::grave("the backup has stopped", advice)),
            );
        }

        let problem = |member: &Attendee| {
            let headline = format!("{} lacks --backup-to", member.name);
            let remedy = "Restart it with the --backup flags of the other members.";
            if member.is_leader {
                HealthProblem::grave(headline, format!("It leads, so the backup has stopped. {remedy}"))
            } else {
                HealthProblem::mild(headline, format!("The backup stops if it becomes the leader. {remedy}"))
            }
        };
        let lacks_flag = |member: &&Attendee| member.has_backup == Some(false) && !member.is_learner;
        self.members.iter().filter(lacks_flag).map(problem).collect()
    }

    /// The error of an upload may name bucket and account, which not every user may know. So it stays in the log.
    fn of_backup(&self) -> Option<HealthProblem> {
        let backup = self.backup.filter(|backup| backup.is_late() || backup.extent.failure.is_some())?;
        let seconds = backup.lag.as_secs();
        let advice =
            format!("The bucket last had every change {seconds} s ago. The log of the leader names the cause.");
        if backup.extent.failure.is_some() {
            let advice = format!("Uploads fail, or another store contests the prefix. {advice}");
            return Some(HealthProblem::grave("the backup fails", advice));
        }
        Some(HealthProblem::mild("the backup is late", advice))
    }

    fn of_space(&self) -> Option<HealthProblem> {
        let advice = self.full_store.filter(|_| self.alarms.iter().all(|alarm| alarm.kind != AlarmKind::NoSpace))?;
        Some(HealthProblem::mild("nearly full", format!("Little space is left for puts: {advice}.")))
    }

    /// The problems of one member's TLS files. `whose` names that member, unless it is this one.
    fn of_tls(&self, whose: &str, certificates: &[MemberCertificate], faults: &[String]) -> Vec<HealthProblem> {
        let mut problems = Vec::new();
        for MemberCertificate { file, subject, not_after, not_after_seconds } in certificates {
            let which = format!("The certificate {subject} in {file}");
            match ExpiryStage::of(*not_after_seconds, self.now_seconds) {
                ExpiryStage::Distant => {}
                ExpiryStage::Near => problems.push(HealthProblem::mild(
                    format!("a certificate{whose} expires soon"),
                    format!("{which} expires on {not_after}. Renew it."),
                )),
                ExpiryStage::Past => problems.push(HealthProblem::grave(
                    format!("a certificate{whose} has expired"),
                    format!("{which} has expired on {not_after}. Renew it, or remove it if it is unused."),
                )),
            }
        }
        for why in faults {
            let advice = format!("Check it before any restart: {why}.");
            problems.push(HealthProblem::mild(format!("a TLS file{whose} has a problem"), advice));
        }
        problems
    }

    /// One problem for each flag in which the members must agree, and do not.
    fn of_shared_flags(&self) -> Vec<HealthProblem> {
        let mut by_flag = BTreeMap::<&str, BTreeMap<&str, Vec<&str>>>::new();
        for member in self.members {
            for (flag, value) in member.profile.iter().flat_map(|profile| &profile.shared_flags) {
                by_flag.entry(flag).or_default().entry(value).or_default().push(&member.name);
            }
        }

        let problem = |(flag, by_value): (&str, BTreeMap<&str, Vec<&str>>)| {
            let values =
                Vec::from_iter(by_value.iter().map(|(value, names)| format!("{value:?} at {}", names.join(", "))));
            let advice = format!("It is {}. Give all members the same value.", values.join("; "));
            HealthProblem::mild(format!("--{flag} differs between members"), advice)
        };
        by_flag.into_iter().filter(|(_, by_value)| by_value.len() > 1).map(problem).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use storage::MemberId;

    use super::*;
    use rpc_state::backup::BackupExtent;

    fn sound() -> MemberCondition {
        MemberCondition { revision: 50_000, has_leader: true, ..MemberCondition::default() }
    }

    fn silent() -> Presence {
        Presence::Silent { why: "connection refused".to_owned(), since: Duration::ZERO }
    }

    /// The sound leader `a`, and the members `b` and `c`.
    fn cluster(b: Presence, c: Presence) -> Vec<Attendee> {
        let member = |(id, (name, presence)): (u64, (&str, Presence))| Attendee {
            id: MemberId(id),
            name: name.to_owned(),
            urls: Vec::new(),
            is_learner: false,
            is_leader: id == 1,
            is_here: id == 1,
            presence,
            has_backup: None,
            profile: None,
        };
        (1..).zip([("a", Presence::Told(sound())), ("b", b), ("c", c)]).map(member).collect()
    }

    fn facts(members: &[Attendee]) -> HealthFacts<'_> {
        HealthFacts {
            replica: None,
            members,
            alarms: &[],
            backup: None,
            is_backup_dropped: false,
            full_store: None,
            corruption: None,
            is_ballast_short: false,
            certificates: &[],
            tls_problems: &[],
            now_seconds: 0,
        }
    }

    fn headlines(facts: &HealthFacts<'_>) -> String {
        facts.problems().into_iter().map(|problem| problem.headline).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn every_fault_of_a_member_is_a_problem() {
        let told = Presence::Told;
        for (presence, expected) in [
            (told(sound()), ""),
            (told(MemberCondition { revision: 40_000, ..sound() }), ""),
            (told(MemberCondition { revision: 39_999, ..sound() }), "c is behind"),
            (told(MemberCondition { has_leader: false, ..sound() }), "c has no leader"),
            (told(MemberCondition { trouble: Some("full".to_owned()), ..sound() }), "c refuses requests"),
            (silent(), "c is down"),
            (Presence::Unstarted, "c has not started"),
        ] {
            assert_eq!(headlines(&facts(&cluster(told(sound()), presence))), expected);
        }
    }

    #[test]
    fn only_the_stalled_member_is_blamed() {
        let stalled = MemberCondition { trouble: Some("hung".to_owned()), has_leader: false, ..sound() };
        let mut members = cluster(Presence::Told(sound()), Presence::Told(stalled));
        assert!(facts(&members).problems().iter().all(|problem| !problem.grave));

        for member in &mut members {
            (member.is_leader, member.is_here) = (false, member.name == "c");
        }
        assert_eq!(headlines(&facts(&members)), "c refuses requests");
        assert!(facts(&members).problems().iter().all(|problem| problem.grave));
    }

    #[test]
    fn no_removal_is_advised_without_a_quorum() {
        let mut members = cluster(Presence::Unstarted, Presence::Told(sound()));
        let advises_removal =
            |members: &[Attendee]| format!("{:?}", facts(members).problems()).contains("member remove");
        assert!(advises_removal(&members));
        members.pop();
        assert!(!advises_removal(&members));
    }

    #[test]
    fn a_learner_does_not_count_towards_the_majority() {
        let mut members = cluster(silent(), Presence::Told(sound()));
        assert_eq!(facts(&members).spare_voters(), Some(0));
        members.last_mut().expect("three members").is_learner = true;
        assert_eq!(headlines(&facts(&members)), "quorum lost, b is down");
    }

    #[test]
    fn a_backup_that_is_late_or_fails_is_a_problem() {
        let members = cluster(Presence::Told(sound()), Presence::Told(sound()));
        for (lag_seconds, failure, expected) in [
            (70, None, ""),
            (71, None, "the backup is late"),
            (5, Some("denied"), "the backup fails"),
            (71, Some("denied"), "the backup fails"),
        ] {
            let extent = BackupExtent { failure: failure.map(str::to_owned), ..BackupExtent::default() };
            let backup =
                BackupStatus { interval: Duration::from_secs(10), lag: Duration::from_secs(lag_seconds), extent };
            assert_eq!(headlines(&HealthFacts { backup: Some(&backup), ..facts(&members) }), expected);
        }
    }

    #[test]
    fn a_member_without_the_backup_of_the_others_is_named_and_is_grave_while_it_leads() {
        for (flags, expected, is_grave) in [
            ([false, true, true], "a lacks --backup-to", true),
            ([true, true, false], "c lacks --backup-to", false),
            ([true; 3], "", false),
            ([false; 3], "", false),
        ] {
            let mut members = cluster(Presence::Told(sound()), Presence::Told(sound()));
            for (member, has_flag) in members.iter_mut().zip(flags) {
                member.has_backup = Some(has_flag);
            }
            assert_eq!(headlines(&facts(&members)), expected);
            assert_eq!(facts(&members).problems().iter().any(|problem| problem.grave), is_grave);
        }
    }

    #[test]
    fn the_alarm_of_a_full_store_has_the_cause_and_the_next_step() {
        let members = cluster(Presence::Told(sound()), Presence::Told(sound()));
        let alarms = &[Alarm { member: MemberId(3), kind: AlarmKind::NoSpace }];
        let problems = HealthFacts { alarms, full_store: Some("delete /a/"), ..facts(&members) }.problems();
        let advice: Vec<_> = problems.iter().map(|problem| &problem.advice).collect();
        assert_eq!(advice, ["Member c raised it. Puts are refused: delete /a/."]);
    }

    #[test]
    fn the_certificates_and_flags_of_other_members_count() {
        let mut members = cluster(Presence::Told(sound()), Presence::Told(sound()));
        for (member, (quota, days)) in members.iter_mut().zip([("8", 400), ("8", 9), ("2", 400)]) {
            let [file, subject, not_after] = ["peer.crt", "CN=x", "soon"].map(str::to_owned);
            member.profile = Some(rpc_members::MemberProfile {
                certificates: vec![MemberCertificate { file, subject, not_after, not_after_seconds: days * 86_400 }],
                shared_flags: [("quota", quota), ("same", "1")].map(|(flag, value)| (flag.into(), value.into())).into(),
                ..Default::default()
            });
        }
        assert_eq!(headlines(&facts(&members)), "a certificate of b expires soon, --quota differs between members");
        assert!(format!("{:?}", facts(&members).problems()).contains("at c; \\\"8\\\" at a, b."));
    }

    #[test]
    fn grave_problems_come_first() {
        let mut members = cluster(silent(), Presence::Told(sound()));
        members.iter_mut().for_each(|member| member.is_leader = false);
        let alarms = &[Alarm { member: MemberId(3), kind: AlarmKind::Corrupt }];
        let facts = HealthFacts { alarms, full_store: Some("live data"), ..facts(&members) };
        assert_eq!(headlines(&facts), "no leader, alarm CORRUPT, b is down, nearly full");
    }
}
