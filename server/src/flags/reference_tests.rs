//! Renders the reference pages for flags and commands, and checks that the pages in `docs/` are current.

use std::path::Path;

use clap::{Arg, Command};

use super::grammar;

const REWRITE: &str = "STERNPOST_WRITE_DOCS";
const END: &str = "<!-- end of generated -->";

/// The text between `<!-- generated: NAME -->` and the next [`END`].
struct Block {
    name: String,
    text: String,
}

#[test]
fn the_reference_pages_are_current() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference");
    for (name, blocks) in [("configuration.md", flag_blocks()), ("commands.md", command_blocks())] {
        let path = folder.join(name);
        let found = std::fs::read_to_string(&path).expect("the page exists");
        let current = with_blocks(&found, &blocks);

        if std::env::var_os(REWRITE).is_some() {
            std::fs::write(&path, current).expect("the page is written");
        } else {
            assert!(
                found == current,
                "docs/reference/{name} is stale. Rewrite it:\n{REWRITE}=1 cargo test --workspace --lib reference_pages"
            );
        }
    }
}

fn with_blocks(page: &str, blocks: &[Block]) -> String {
    let page = blocks.iter().fold(page.to_owned(), |page, Block { name, text }| {
        let begin = format!("<!-- generated: {name} -->");
        let (before, rest) = page.split_once(&begin).unwrap_or_else(|| panic!("add a section with {begin} and {END}"));
        let (_, after) = rest.split_once(END).unwrap_or_else(|| panic!("add {END} after {begin}"));
        format!("{before}{begin}\n\n{}\n\n{END}{after}", text.trim_end())
    });
    assert_eq!(page.matches(END).count(), blocks.len(), "the page has a block that nothing generates");
    page
}

/// One table for each heading of `--help`.
fn flag_blocks() -> Vec<Block> {
    let server = grammar::command();
    let heading = |flag: &Arg| flag.get_help_heading().unwrap_or("Options").to_owned();
    let mut headings: Vec<String> = shown(&server).map(heading).collect();
    headings.sort();
    headings.dedup();

    let block = |name: String| Block { text: table(shown(&server).filter(|flag| heading(flag) == name)), name };
    headings.into_iter().map(block).collect()
}

fn command_blocks() -> Vec<Block> {
    // `health` has the connection flags, and no others.
    let health = tools_cli::all().find(|command| command.get_name() == "health").expect("a command");
    let connection: Vec<&Arg> = shown(&health).collect();

    let mut overview = String::from("| command | purpose |\n|---|---|\n");
    let mut sections = String::new();
    for command in tools_cli::all() {
        let name = command.get_name();
        overview += &format!("| [`{name}`](#{name}) | {} |\n", cell(&text(command.get_about())));
        sections += &section(name, &command, &connection);
    }

    let blocks = [("overview", overview), ("connection", table(connection.into_iter())), ("commands", sections)];
    blocks.map(|(name, text)| Block { name: name.to_owned(), text }).into()
}

/// The section of a command, followed by those of its subcommands. `words` is the command line that names it.
fn section(words: &str, command: &Command, connection: &[&Arg]) -> String {
    let level = if words.contains(' ') { "###" } else { "##" };
    let mut parts = vec![format!("{level} {words}"), format!("{}.", prose(&text(command.get_about())))];

    if !command.has_subcommands() {
        let usage = command.clone().bin_name(format!("sternpost {words}")).render_usage().to_string();
        parts.push(format!("```text\n{}\n```", usage.trim_start_matches("Usage: ")));
    }

    let connects = connection.iter().all(|flag| shown(command).any(|argument| argument == *flag));
    let (common, own): (Vec<&Arg>, Vec<&Arg>) =
        shown(command).partition(|argument| connects && connection.contains(argument));
    if !own.is_empty() {
        parts.push(table(own.into_iter()));
    }
    if !common.is_empty() {
        parts.push("The command takes the [connection flags](#connecting).".to_owned());
    }
    parts.extend(text(command.get_after_help()).split_terminator("\n\n").map(paragraph));

    let below = |inner: &Command| section(&format!("{words} {}", inner.get_name()), inner, connection);
    parts.extend(command.get_subcommands().map(below));
    parts.iter().map(|part| format!("{}\n\n", part.trim_end())).collect()
}

fn shown(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|argument| !argument.is_hide_set())
}

fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    format!("| flag | default | meaning |\n|---|---|---|\n{}", arguments.map(row).collect::<String>())
}

fn row(argument: &Arg) -> String {
    // A default that depends on other settings is a part of the help text.
    let help = text(argument.get_help());
    let (meaning, described) = help.split_once(" [default: ").unwrap_or((&help, ""));
    let default = match argument.get_default_values().first() {
        Some(value) => format!("`{}`", value.to_string_lossy()),
        None => cell(described.trim_end_matches(']')),
    };

    let mut meaning = cell(meaning);
    let choices: Vec<String> = argument.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
    if !choices.is_empty() && argument.get_action().takes_values() {
        meaning += &format!(". Values: `{}`", choices.join("`, `"));
    }
    if let Some(variable) = argument.get_env() {
        meaning += &format!(". Environment variable: `{}`", variable.to_string_lossy());
    }
    format!("| `{}` | {default} | {meaning} |\n", spelling(argument).replace('|', "\\|"))
}

/// An argument as it is typed: `FILE`, `--dry-run`, `-n, --namespace=NAME`.
fn spelling(argument: &Arg) -> String {
    let value = argument.get_value_names().and_then(<[_]>::first);
    let value = value.map_or(argument.get_id().as_str(), |name| name.as_str());
    let Some(long) = argument.get_long() else { return value.to_owned() };

    let short = argument.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
    if argument.get_action().takes_values() { format!("{short}--{long}={value}") } else { format!("{short}--{long}") }
}

fn text(styled: Option<&clap::builder::StyledStr>) -> String {
    styled.map(ToString::to_string).unwrap_or_default()
}

/// Indented lines are aligned in columns, so their paragraph stays preformatted.
fn paragraph(lines: &str) -> String {
    if lines.contains("\n ") { format!("```text\n{lines}\n```") } else { prose(lines) }
}

fn cell(plain: &str) -> String {
    prose(plain).replace('\n', " ").replace('|', "\\|")
}

/// Escapes what Markdown would read as a tag or as emphasis, outside of code spans.
fn prose(plain: &str) -> String {
    let escape = |(index, part): (usize, &str)| {
        if index % 2 == 0 { part.replace('<', "\\<").replace('*', "\\*") } else { part.to_owned() }
    };
    plain.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}
