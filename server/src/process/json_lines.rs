//! Log lines as JSON, with etcd's `ts` and `msg` beside `timestamp` and `fields.message`.

use std::fmt;

use serde_json::Value;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{self, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// The format of `--log-format=json`.
pub(super) struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut line = String::new();
        format::format().json().format_event(context, Writer::new(&mut line), event)?;
        let parsed: Value = serde_json::from_str(&line).map_err(|_| fmt::Error)?;
        let field = |path| parsed.pointer(path).unwrap_or(&Value::Null);
        let open = line.trim_end().strip_suffix('}').ok_or(fmt::Error)?;
        writeln!(writer, r#"{open},"ts":{},"msg":{}}}"#, field("/timestamp"), field("/fields/message"))
    }
}
