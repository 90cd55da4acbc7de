//! `sternpost undo -o patch`: prints a plan as kubectl commands. All other text goes to stderr.

use objects::escaped_line;
use tools_undo::UndoPlan;

use super::HistoryRun;
use crate::console::{counted, print};
use crate::error::{CommandError, note};

/// Prints the commands. Returns the line of the failure if an action has no command.
pub(super) async fn print_commands(inquiry: &HistoryRun<'_>, plan: &UndoPlan) -> Result<Option<String>, CommandError> {
    if !inquiry.question.view.show_secrets && plan.actions.iter().any(|action| !action.deletes() && action.is_secret())
    {
        return Err("the commands would contain the values of Secrets: add --show-secrets".into());
    }

    plan.left_out_lines(&inquiry.selection).iter().for_each(|line| note(format_args!("left out {line}")));
    plan.withheld_keys().for_each(|line| note(format_args!("withheld {line}")));
    plan.spared_keys().for_each(|line| note(format_args!("spared {line}")));
    plan.lost_keys().for_each(|line| note(format_args!("lost {line}")));
    plan.warnings.iter().for_each(|(key, text)| note(format_args!("warning: {}: {text}", escaped_line(key))));
    plan.notes.iter().for_each(|text| note(format_args!("warning: {text}")));
    if plan.actions.iter().any(|action| action.replaces_object()) {
        note("kubectl will own the patched fields, so the next server-side apply may need --force-conflicts");
    }

    let mut missing = 0;
    plan.each_action(inquiry.client, |action| match action.kubectl_command(inquiry.selection.kube_registry()) {
        Ok(command) => print(command),
        Err(why) => {
            note(format_args!("no command for {}: {why}", escaped_line(&action.key)));
            missing += 1;
            Ok(())
        }
    })
    .await?;
    if missing == 0 {
        return Ok(None);
    }
    Ok(Some(format!("only an undo without -o patch writes {}", counted(missing, "key"))))
}
