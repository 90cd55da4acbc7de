//! Log lines as JSON, in the shape of etcd's: one flat object that begins with `level`, `ts`, `caller` and `msg`.
//!
//! Every value is a text. So a field has one type in all lines, which an index of logs demands.

use std::fmt;

use serde_json::Value;
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::field::Visit;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// The format of `--log-format=json`.
pub(super) struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut fields = TextFields::default();
        event.record(&mut fields);
        let level = event.metadata().level().as_str().to_ascii_lowercase();
        writeln!(writer, "{}", line(&level, event.metadata().target(), &fields))
    }
}

/// The line with which the process ends.
pub(super) fn fatal(message: &str) -> String {
    line("fatal", "server", &TextFields { message: message.to_owned(), others: Vec::new() })
}

fn line(level: &str, caller: &str, fields: &TextFields) -> String {
    let mut time = String::new();
    SystemTime.format_time(&mut Writer::new(&mut time)).expect("a string takes any text");
    let first = [("level", level), ("ts", &time), ("caller", caller), ("msg", &fields.message)];
    let others = fields.others.iter().map(|(name, value)| (*name, value.as_str()));
    let members =
        first.into_iter().chain(others).map(|(name, value)| format!("{}:{}", Value::from(name), Value::from(value)));
    format!("{{{}}}", Vec::from_iter(members).join(","))
}

#[derive(Default)]
struct TextFields {
    message: String,
    others: Vec<(&'static str, String)>,
}

impl Visit for TextFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => value.clone_into(&mut self.message),
            name => self.others.push((name, value.to_owned())),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
