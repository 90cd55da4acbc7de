//! The commands that read and undo history, and the arguments that they share.

mod deleted;
mod follow;
pub(super) mod forget;
pub(super) mod listing;
pub(super) mod show;
pub(super) mod undo;

use std::io::{self, ErrorKind, Write};

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command};
use objects::{FieldChange, escaped_line};
use rpc_history_client::when::{self, When};
use rpc_history_client::{HistoryExtent, KeySelection, KubeRegistry, PastClient, PastError, TypedName, pb};
use rpc_wire::status;
use tonic::Status;

use crate::backup::past;
use crate::connection::{self, ChosenEndpoint};
use crate::dial;

/// The keys that a command can work on.
#[derive(Clone, Copy, PartialEq)]
enum Reach {
    Key,
    Prefix,
    Namespace,
}

fn command(name: &'static str, reach: Reach, own: impl IntoIterator<Item = Arg>) -> Command {
    let namespace = Arg::new("namespace").short('n').long("namespace").value_name("NAME");
    let prefix = Arg::new("prefix").long("prefix").value_name("PREFIX").help("All keys that begin so");
    let (choices, of_namespace): (&[&str], _) = match reach {
        Reach::Key => (&["KEY"], "Namespace of the object"),
        Reach::Prefix => (&["KEY", "prefix"], "Namespace of the object"),
        Reach::Namespace => (
            &["KEY", "prefix", "namespace", "all-namespaces"],
            "Namespace of the object; without one, the whole namespace",
        ),
    };
    let all_namespaces = switch("all-namespaces", "Objects of every namespace").short('A');
    let of_key = match reach {
        Reach::Namespace => "A key, a Kubernetes object as TYPE/NAME, or a TYPE",
        Reach::Key | Reach::Prefix => "A key, a Kubernetes object as TYPE/NAME, or the TYPE before a NAME",
    };
    Command::new(name)
        .arg(Arg::new("KEY").help(of_key))
        .arg(Arg::new("NAME").help("The name of an object of that TYPE"))
        .arg(namespace.help(of_namespace))
        .args((reach != Reach::Key).then(|| prefix.conflicts_with_all(["KEY", "namespace"])))
        .args((reach == Reach::Namespace).then(|| all_namespaces.conflicts_with_all(["prefix", "namespace"])))
        .group(ArgGroup::new("keys").args(choices).multiple(true).required(true))
        .args(own)
        .args(past::arguments().filter(|_| name != "forget"))
        .next_help_heading("Connection")
        .args(connection::arguments())
        .arg(
            Arg::new("etcd-prefix")
                .long("etcd-prefix")
                .value_name("PREFIX")
                .default_value(KubeRegistry::STANDARD)
                .help("The apiserver's flag of this name"),
        )
}

fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

fn show_secrets_argument() -> Arg {
    switch("show-secrets", "Print the values of Secrets in text too")
}

fn when_argument(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name("WHEN").value_parser(when::parse).help(help)
}

fn output_argument(formats: &'static [&'static str]) -> Arg {
    let flag = Arg::new("output").short('o').long("output").value_name("FORMAT").help("How to print it");
    flag.value_parser(formats.to_vec()).default_value("text")
}

fn after_help(text: &str) -> String {
    format!("WHEN: {}.\n\n{text}", when::FORMS)
}

/// One run of a command.
struct Inquiry<'a> {
    matches: &'a ArgMatches,
    client: PastClient,
    endpoint: &'a mut ChosenEndpoint,
    selection: KeySelection,
    /// Some changes before this revision are neither in the backup nor in the server.
    hole_end: Option<i64>,
}

/// Connects, finds the keys, and runs `work`, which prints as it goes.
fn run(matches: &ArgMatches, work: impl AsyncFnOnce(Inquiry<'_>) -> Result<(), PastError>) -> Result<String, String> {
    run_on(matches, false, work)
}

/// Like `run`; for `may_have_vanished` see `TypedName`.
fn run_on(
    matches: &ArgMatches,
    may_have_vanished: bool,
    work: impl AsyncFnOnce(Inquiry<'_>) -> Result<(), PastError>,
) -> Result<String, String> {
    dial::runtime()?.block_on(async {
        let (client, mut endpoint) = connection::connect(matches).await?;
        let past::JoinedPast { client, hole_end } = past::join(matches, client).await?;
        let selection = select(matches, &client, may_have_vanished).await.map_err(|error| endpoint.explain(error))?;
        let done = work(Inquiry { matches, client, endpoint: &mut endpoint, selection, hole_end }).await;
        done.map(|()| String::new()).map_err(|error| endpoint.explain(error))
    })
}

async fn select(matches: &ArgMatches, client: &PastClient, may_have_vanished: bool) -> Result<KeySelection, PastError> {
    let text = |name| matches.try_get_one::<String>(name).ok().flatten().map(String::as_str);
    // Only the commands that take a whole type have this switch.
    let switch = matches.try_get_one::<bool>("all-namespaces").ok().flatten();
    let all_namespaces = switch == Some(&true);
    let registry = KubeRegistry::new(text("etcd-prefix").unwrap_or_default());
    match (text("KEY"), text("namespace")) {
        (Some(word), namespace) => {
            let typed = TypedName { word, name: text("NAME"), namespace, all_namespaces, may_have_vanished };
            let selection = typed.find(client, registry).await?;
            if switch.is_none() && !selection.is_one_key() {
                return Err(format!("{word} is a type: name one object, as in {word}/NAME").into());
            }
            Ok(selection)
        }
        (None, Some(namespace)) => Ok(KeySelection::namespace(registry, namespace)),
        (None, None) if all_namespaces => Ok(KeySelection::registry(registry)),
        (None, None) => Ok(KeySelection::prefix(registry, text("prefix").unwrap_or_default())),
    }
}

impl Inquiry<'_> {
    fn text(&self, name: &str) -> &str {
        self.matches.get_one::<String>(name).map_or("", String::as_str)
    }

    /// Resolves a flag. Only `--since` may lie below the floor.
    async fn resolve(&self, flag: &str) -> Result<(pb::Moment, pb::ResolveResponse), PastError> {
        let when = self.matches.get_one(flag).copied().unwrap_or(When::Revision(0));
        match self.ask_for(when, flag == "since").await {
            Ok(resolved) => Ok((resolved.asked.unwrap_or_default(), resolved)),
            Err(refusal) => Err(self.explain_moment(flag, when, refusal).await),
        }
    }

    async fn ask_for(&self, when: When, at_least_floor: bool) -> Result<pb::ResolveResponse, Status> {
        let keys = Some(self.selection.keys.clone());
        self.client.resolve(pb::ResolveRequest { when: Some(when), at_least_floor, keys }).await
    }

    /// The note for a `--since` that lies before the history.
    fn floor_note(&self, resolved: &pb::ResolveResponse) -> Option<String> {
        resolved.floor_note(*self.matches.try_get_one::<When>("since").ok().flatten()?)
    }

    /// The notes on the gaps above a revision, as they are now. The gap of busy keys may grow during a read.
    async fn current_gap_notes(&self, from: i64) -> Result<Vec<String>, PastError> {
        Ok(self.selection.gap_notes(&self.ask_for(When::AgoMs(0), false).await?.gaps, from))
    }

    /// Follows a listing whose heading had the gaps of `resolved`: warns of the busy ones that have grown since.
    async fn warn_of_later_gaps(&self, resolved: &pb::ResolveResponse, from: i64) -> Result<(), PastError> {
        let mut gaps = self.ask_for(When::AgoMs(0), false).await?.gaps;
        let only_deletions = self.has_switch("deleted");
        gaps.retain(|gap| gap.is_busy && !resolved.gaps.contains(gap) && !(only_deletions && gap.keeps_deletions));
        self.selection.gap_notes(&gaps, from).iter().for_each(|note| eprintln!("meanwhile {note}"));
        Ok(())
    }

    /// Names the flag and the nearest revision if the refused moment lies outside the history.
    async fn explain_moment(&self, flag: &str, when: When, refusal: Status) -> PastError {
        if status::floor_in(&refusal).is_some() {
            let has_backup = self.matches.try_contains_id("backup").unwrap_or(true);
            let advice = if has_backup { "" } else { "; --backup URL reads earlier moments from a backup" };
            return format!("--{flag} is too early: {}{advice}", PastError::from(refusal)).into();
        }
        if let When::Revision(asked) = when
            && refusal.message().ends_with("future revision")
            && let Ok(pb::ResolveResponse { now: Some(now), .. }) = self.ask_for(When::AgoMs(0), false).await
        {
            return format!("--{flag} {asked} is a future revision: the store is at revision {}", now.revision).into();
        }
        refusal.into()
    }

    /// Prints changed fields. `is_secret` is asked only if there are any.
    fn print_fields(&self, fields: &[FieldChange], is_secret: impl FnOnce() -> bool) -> Result<(), PastError> {
        let hides = !fields.is_empty() && !self.matches.get_flag("show-secrets") && is_secret();
        let lines = |field: &FieldChange| if hides { vec![without_values(field)] } else { field.lines() };
        fields.iter().flat_map(lines).try_for_each(|line| print(format_args!("          {line}")))
    }

    /// Fails unless one of the keys has a history.
    async fn check_known(&self, resolved: &pb::ResolveResponse) -> Result<(), PastError> {
        if self.selection.is_known(&self.client).await? {
            return Ok(());
        }
        let line = format!(
            "{} has no history since {}",
            self.selection.label(),
            when::moment(resolved.floor.unwrap_or_default())
        );
        Err([vec![line], self.selection.gap_notes(&resolved.gaps, 0)].concat().join("; ").into())
    }
}

/// Writes to stdout. When the reader has left, as `head` does, the process ends like one that SIGPIPE killed.
fn write(bytes: &[u8]) -> Result<(), PastError> {
    match io::stdout().write_all(bytes).and_then(|()| io::stdout().flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => std::process::exit(141),
        written => written.map_err(|error| format!("cannot print: {error}").into()),
    }
}

pub(super) fn print(line: impl std::fmt::Display) -> Result<(), PastError> {
    write(format!("{line}\n").as_bytes())
}

/// As in `1 key` and `2 keys`.
fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Fails with `otherwise` unless the user answers yes.
async fn confirm(question: &str, otherwise: &str) -> Result<(), PastError> {
    write(format!("{question} [y/N] ").as_bytes())?;
    // On another thread, so that the connection answers pings meanwhile.
    match tokio::task::spawn_blocking(|| io::stdin().lines().next()).await {
        Ok(Some(Ok(answer))) if ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) => Ok(()),
        Ok(Some(_)) => Err(otherwise.to_owned().into()),
        _ => print("").and(Err(format!("no answer, so {otherwise}; --yes does not ask").into())),
    }
}

/// Hides the values of metadata too: an annotation may repeat a Secret's data.
fn without_values(field: &FieldChange) -> String {
    let verb = match (&field.old, &field.new) {
        (None, _) => "added",
        (_, None) => "removed",
        _ => "changed",
    };
    let path = if field.path.is_empty() { "value".to_owned() } else { escaped_line(&field.path) };
    format!("{path}: {verb} (--show-secrets prints it)")
}
