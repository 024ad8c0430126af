//! The reference of the command line, `docs/reference/cli.md`, generated from the grammar.
//!
//! `TIDEWATER_BLESS=1` writes the page; without it, a page that is out of date fails the test.

use clap::{Arg, Args as _, Command, CommandFactory as _};

use super::{Ask, Cli};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/cli.md");
const HEAD: &str = "# Command line

<!-- Generated from the program's help; TIDEWATER_BLESS=1 make test updates it. -->

`tidewater help COMMAND` prints the same descriptions. The exit code is 0 on success, 1 on failure, and 2 for invalid
arguments. Results go to standard output, errors and logs to standard error.

## Common options

Every command takes `--set`. The commands that call the API also take the other options.
";

/// Text for a cell of a table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "&lt;").replace('\n', " ")
}

fn name(arg: &Arg) -> String {
    let value = arg.get_value_names().filter(|_| arg.get_action().takes_values());
    let words = arg.get_long().map(|long| format!("--{long}")).into_iter();
    let words: Vec<_> = words.chain(value.into_iter().flatten().map(ToString::to_string)).collect();
    words.join(" ")
}

fn description(arg: &Arg) -> String {
    let mut parts = vec![arg.get_help().map(ToString::to_string).unwrap_or_default()];
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        let values: Vec<_> = values.iter().map(clap::builder::PossibleValue::get_name).collect();
        parts.extend((!values.is_empty()).then(|| format!("[values: {}]", values.join(", "))));
        parts.extend(
            arg.get_default_values().iter().map(|it| format!("[default: {}]", it.display())),
        );
    }
    parts.extend(arg.get_env().map(|variable| format!("[env: {}]", variable.display())));
    parts.extend((arg.is_required_set() && !arg.is_positional()).then(|| "[required]".to_owned()));
    cell(&parts.join(" "))
}

fn rows(command: &Command) -> Vec<String> {
    let args = command.get_arguments().filter(|arg| !arg.is_hide_set());
    args.map(|arg| format!("| `{}` | {} |\n", cell(&name(arg)), description(arg))).collect()
}

/// The commands under `command` that do something, each with its full name.
fn leaves<'a>(path: &str, command: &'a Command) -> Vec<(String, &'a Command)> {
    let inner = command.get_subcommands().filter(|inner| !inner.is_hide_set());
    let below =
        inner.flat_map(|inner| leaves(format!("{path} {}", inner.get_name()).trim(), inner));
    let own = (!command.is_subcommand_required_set()).then(|| (path.to_owned(), command));
    own.into_iter().chain(below).collect()
}

fn page() -> String {
    let cli = Cli::command();
    let common = [rows(&cli), rows(&Ask::augment_args(Command::new("api")))].concat();
    let mut parts =
        vec![format!("{HEAD}\n| option | description |\n|---|---|\n{}", common.concat())];
    for group in cli.get_subcommands().filter(|group| !group.is_hide_set()) {
        parts.push(format!("## {}\n", group.get_name()));
        for (path, command) in leaves(group.get_name(), group) {
            let positionals = command.get_positionals().map(|arg| match arg.is_required_set() {
                true => format!(" {}", name(arg)),
                false => format!(" [{}]", name(arg)),
            });
            let about = command.get_long_about().or(command.get_about());
            let own = rows(command).into_iter().filter(|row| !common.contains(row));
            parts.push(format!(
                "| `tidewater {path}{}` | {} |\n|---|---|\n{}",
                cell(&positionals.collect::<String>()),
                cell(&about.map(ToString::to_string).unwrap_or_default()),
                own.collect::<String>()
            ));
        }
    }
    parts.join("\n")
}

#[test]
fn command_reference_is_up_to_date() {
    let page = page();
    assert!(!page.contains("|  |"), "a command or an argument has no help");
    if std::env::var_os("TIDEWATER_BLESS").is_some() {
        std::fs::write(PAGE, &page).unwrap();
    }
    assert!(
        std::fs::read_to_string(PAGE).unwrap() == page,
        "docs/reference/cli.md is out of date; run this test with TIDEWATER_BLESS=1"
    );
}
