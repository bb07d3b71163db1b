//! Generates shell completions and manual pages from the clap definition.

use std::path::Path;

use clap::{Command, CommandFactory};
use clap_complete::Shell;
use clap_mangen::Man;

use crate::base::failure::Failure;
use crate::base::output::{print, print_bytes};
use crate::cli::Cli;

/// Prints the completions for a shell.
pub(crate) fn completions(shell: Shell) {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "bruit", &mut text);
    print_bytes(&text);
}

/// Prints the manual page of a subcommand, such as `["kv", "put"]`.
pub(crate) fn page(path: &[String]) -> Result<(), Failure> {
    let mut root = Cli::command();
    root.build();
    let found = path.iter().try_fold(&root, |command: &Command, name| command.find_subcommand(name));
    let command = found.ok_or_else(|| {
        Failure::Usage(format!("unknown command `bruit {}`; `bruit help` lists the commands", path.join(" ")))
    })?;

    let mut text = Vec::new();
    Man::new(command.clone()).render(&mut text).map_err(Failure::refused)?;
    print_bytes(&text);
    Ok(())
}

/// Writes all manual pages into a directory, which is created if necessary.
pub(crate) fn pages(dir: &Path) -> Result<(), Failure> {
    let written = std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(Cli::command(), dir));
    written.map_err(|error| Failure::Refused(format!("cannot write to {}: {error}", dir.display())))?;
    print(format_args!(
        "wrote the manual pages to {}; start with `man {}/bruit.1`",
        dir.display(),
        dir.display()
    ));
    Ok(())
}
