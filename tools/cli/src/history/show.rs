//! `sternpost show`: prints a value as it was.

use std::io::{IsTerminal, stdout};

use clap::{ArgGroup, Args};
use objects::{ReadableValue, escaped_json, escaped_text};
use tools_undo::when::{self, When};

use super::HistoryRequest;
use super::arguments::{OneKey, ServerFlags, after_help};
use crate::arguments::{Format, WithSources, formats};
use crate::backup::past::PastFlags;
use crate::console::{print, print_json_text, write};
use crate::error::CommandError;

const HELP: &str = "`sternpost show ... -o yaml | kubectl replace -f -` puts an object back through admission.
With -o json and -o raw the heading goes to stderr. On a terminal, -o raw escapes control characters.";

#[derive(Args)]
#[command(after_help = after_help(HELP), group = ArgGroup::new("keys").arg("key").required(true))]
pub(crate) struct ShowArgs {
    #[command(flatten)]
    keys: OneKey,
    /// The moment
    #[arg(long, value_name = "WHEN", value_parser = when::parse, default_value = "now")]
    at: When,
    /// How to print it
    #[arg(short, long, value_name = "FORMAT", value_parser = formats(&["text", "yaml", "json", "raw"]))]
    #[arg(default_value = "text")]
    output: Format,
    #[command(flatten)]
    backup: WithSources<PastFlags>,
    #[command(flatten)]
    server: ServerFlags,
}

pub(crate) fn run(args: &ShowArgs) -> Result<(), CommandError> {
    let question = HistoryRequest {
        moments: vec![args.at],
        ..HistoryRequest::new(args.keys.choice(), &args.server, Some(&args.backup))
    };
    question.run(async |inquiry| {
        let (at, _) = inquiry.resolve("at", args.at).await?;
        let selection = &inquiry.selection;
        let heading = format!("as of {}", when::moment(at));
        let Some(found) = inquiry.client.get(selection.keys.key.clone(), at.revision).await? else {
            let gap = inquiry.current_gap_notes(at.revision).await?.pop();
            return Err(gap.unwrap_or_else(|| format!("{} did not exist {heading}", selection.label())).into());
        };
        let value = ReadableValue::of(&found.value);
        if matches!(args.output, Format::Json | Format::Raw) {
            eprintln!("{heading}");
        }
        match args.output {
            Format::Json => print_json_text(escaped_json(&value.json(), true)),
            Format::Raw if stdout().is_terminal() => print(escaped_text(&found.value)),
            Format::Raw => write(&found.value),
            Format::Text if value.object().is_none() => print(format_args!("{heading}\n{}", value.text())),
            _ => print(format_args!("# {heading}\n{}", value.yaml())),
        }
    })
}
