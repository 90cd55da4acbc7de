//! `sternpost show`: prints a value as it was.

use std::io::{IsTerminal, stdout};

use clap::{ArgMatches, Command};
use objects::{ReadableValue, escaped_json, escaped_text};
use rpc_history_client::when;

use super::{Reach, after_help, command, output_argument, print, when_argument, write};

const HELP: &str = "`sternpost show ... -o yaml | kubectl replace -f -` puts an object back through admission.
With -o json and -o raw the heading goes to stderr. On a terminal, -o raw escapes control characters.";

pub(crate) fn arguments() -> Command {
    let own =
        [when_argument("at", "The moment").default_value("now"), output_argument(&["text", "yaml", "json", "raw"])];
    command("show", Reach::Key, own).about("Print a value as it was").after_help(after_help(HELP))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<String, String> {
    super::run(matches, async |inquiry| {
        let (at, _) = inquiry.resolve("at").await?;
        let selection = &inquiry.selection;
        let heading = format!("as of {}", when::moment(at));
        let Some(found) = inquiry.client.get(selection.keys.key.clone(), at.revision).await? else {
            let gap = inquiry.current_gap_notes(at.revision).await?.pop();
            return Err(gap.unwrap_or_else(|| format!("{} did not exist {heading}", selection.label())).into());
        };
        let value = ReadableValue::of(&found.value);
        let output = inquiry.text("output");
        if matches!(output, "json" | "raw") {
            eprintln!("{heading}");
        }
        match output {
            "json" => print(escaped_json(&value.json(), true)),
            "raw" if stdout().is_terminal() => print(escaped_text(&found.value)),
            "raw" => write(&found.value),
            "text" if value.object().is_none() => print(format_args!("{heading}\n{}", value.text())),
            _ => print(format_args!("# {heading}\n{}", value.yaml())),
        }
    })
}
