//! The commands that read and undo history, and the arguments that they share.

pub(super) mod forget;
pub(super) mod listing;
pub(super) mod show;
pub(super) mod undo;

use std::io::{self, ErrorKind, Write};

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command};
use objects::FieldChange;

use crate::commands::dial::{self, Trust};
use crate::commands::download::{Login, connect};
use crate::past::when::{self, When};
use crate::past::{KeySelection, KubeRegistry, PastClient, PastError, pb};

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
        Reach::Namespace => {
            (&["KEY", "prefix", "namespace"], "Namespace of the object; without one, the whole namespace")
        }
    };
    Command::new(name)
        .arg(Arg::new("KEY").help("A key, or a Kubernetes object as TYPE/NAME"))
        .arg(namespace.help(of_namespace))
        .args((reach != Reach::Key).then(|| prefix.conflicts_with_all(["KEY", "namespace"])))
        .group(ArgGroup::new("keys").args(choices).multiple(true).required(true))
        .args(own)
        .next_help_heading("Connection")
        .arg(dial::endpoint_argument().env("ETCDCTL_ENDPOINTS").hide_env_values(true))
        .args(Trust::arguments())
        .args(Login::arguments())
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
    selection: KeySelection,
}

/// Connects, finds the keys, and runs `work`, which prints as it goes.
fn run(matches: &ArgMatches, work: impl AsyncFnOnce(Inquiry<'_>) -> Result<(), PastError>) -> Result<String, String> {
    let text = |name| matches.try_get_one::<String>(name).ok().flatten().map(String::as_str);
    let done = dial::runtime()?.block_on(async {
        let client = connect(text("endpoints").unwrap_or_default(), &Trust::of(matches), Login::of(matches)?).await?;
        let registry = KubeRegistry::new(text("etcd-prefix").unwrap_or_default());
        let selection = match (text("KEY"), text("namespace")) {
            (Some(word), namespace) => KeySelection::find(&client, registry, word, namespace).await?,
            (None, Some(namespace)) => KeySelection::namespace(registry, namespace),
            (None, None) => KeySelection::prefix(registry, text("prefix").unwrap_or_default()),
        };
        work(Inquiry { matches, client, selection }).await
    });
    done.map(|()| String::new()).map_err(|error| error.to_string())
}

impl Inquiry<'_> {
    fn text(&self, name: &str) -> &str {
        self.matches.get_one::<String>(name).map_or("", String::as_str)
    }

    /// Resolves a flag. Only `--since` may lie below the floor.
    async fn resolve(&self, flag: &str) -> Result<(pb::Moment, pb::ResolveResponse), PastError> {
        let when = Some(self.matches.get_one(flag).copied().unwrap_or(When::Revision(0)));
        let request =
            pb::ResolveRequest { when, at_least_floor: flag == "since", keys: Some(self.selection.keys.clone()) };
        let resolved = self.client.resolve(request).await?;
        Ok((resolved.asked.unwrap_or_default(), resolved))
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

fn print(line: impl std::fmt::Display) -> Result<(), PastError> {
    write(format!("{line}\n").as_bytes())
}

fn print_fields(fields: &[FieldChange]) -> Result<(), PastError> {
    fields.iter().flat_map(FieldChange::lines).try_for_each(|line| print(format_args!("          {line}")))
}
