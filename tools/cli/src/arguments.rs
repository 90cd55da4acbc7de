//! What the arguments of several commands share: output formats, moments, and the knowledge of which flags were typed.

use std::ops::{Deref, DerefMut};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches, ValueEnum};
use jiff::ZonedDateTime;
use storage::shell;
use tools_undo::when::{self, When};

use crate::error::CommandError;

/// The values of `--output`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
    Yaml,
    Table,
    Raw,
    Patch,
}

/// A moment that a command goes back to. The wrong day would lose a day of writes.
pub(crate) fn unambiguous_moment(text: &str) -> Result<When, CommandError> {
    let now = ZonedDateTime::now();
    if when::has_doubtful_day(text, &now) {
        return Err(CommandError::DoubtfulDay { now: now.strftime("%T %:z").to_string() });
    }
    Ok(when::parse(text)?)
}

/// The parser of a command that has only these formats.
pub(crate) fn formats(names: &'static [&'static str]) -> impl TypedValueParser<Value = Format> {
    PossibleValuesParser::new(names).map(|name| Format::from_str(&name, false).expect("it names a format"))
}

/// The parser of a number that is not negative.
pub(crate) fn natural() -> impl TypedValueParser<Value = i64> {
    clap::value_parser!(i64).range(0..)
}

/// Flags, and which of them stood on the command line. A suggested command repeats those, and inherits the variables.
#[derive(Clone)]
pub(crate) struct WithSources<Flags> {
    flags: Flags,
    /// Each typed value, with the long name of its flag.
    typed: Vec<(String, String)>,
}

impl<Flags> WithSources<Flags> {
    pub(crate) fn typed(&self) -> impl Iterator<Item = (&str, &str)> {
        self.typed.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub(crate) fn was_typed(&self, flag: &str) -> bool {
        self.typed().any(|(name, _)| name == flag)
    }
}

/// Flags as words for a shell, each with a space in front.
pub(crate) fn spelt<'a>(flags: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    flags.map(|(name, value)| format!(" {}", shell::flag(&format!("--{name}"), value))).collect()
}

impl<Flags> Deref for WithSources<Flags> {
    type Target = Flags;

    fn deref(&self) -> &Flags {
        &self.flags
    }
}

impl<Flags> DerefMut for WithSources<Flags> {
    fn deref_mut(&mut self) -> &mut Flags {
        &mut self.flags
    }
}

impl<Flags: Args> FromArgMatches for WithSources<Flags> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut typed = Vec::new();
        for flag in Flags::augment_args(Command::new("")).get_arguments() {
            let id = flag.get_id().as_str();
            if let Some(name) = flag.get_long()
                && matches.value_source(id) == Some(ValueSource::CommandLine)
            {
                let values = matches.get_raw(id).into_iter().flatten();
                typed.extend(values.map(|value| (name.to_owned(), value.to_string_lossy().into_owned())));
            }
        }
        Ok(WithSources { flags: Flags::from_arg_matches(matches)?, typed })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl<Flags: Args> Args for WithSources<Flags> {
    fn augment_args(command: Command) -> Command {
        Flags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Flags::augment_args_for_update(command)
    }
}

/// The prefix of `--prefix PREFIX`, or of `KEY --prefix` as etcdctl has it.
pub(crate) fn chosen_prefix<'a>(
    key: Option<&'a str>,
    flag: Option<&'a Option<String>>,
) -> Result<Option<&'a str>, CommandError> {
    match (key, flag.map(Option::as_deref)) {
        (_, None) => Ok(None),
        (Some(prefix), Some(None)) | (None, Some(Some(prefix))) => Ok(Some(prefix)),
        _ => Err(CommandError::Usage("give one prefix, as `KEY --prefix` or `--prefix KEY`".to_owned())),
    }
}
