//! Writes the help of all commands as pages for `man`.

use std::path::PathBuf;
use std::{fs, io};

use clap::builder::Resettable;
use clap::{Args, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use crate::arguments::Arguments;
use crate::failure::Failure;

/// Write a page for `man` about each command
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry man-pages ~/.local/share/man/man1")]
pub(crate) struct ManPages {
    /// Folder for the pages
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

impl ManPages {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let mut ferry = Arguments::definition(&[]).disable_help_subcommand(true);
        ferry.build();
        fs::create_dir_all(&self.folder).and_then(|()| self.write(&ferry)).map_err(|error| {
            Failure::new(format!("cannot write to {}: {error}", self.folder.display()))
        })
    }

    /// Writes the pages of a command and its subcommands.
    fn write(&self, command: &Command) -> io::Result<()> {
        let man = Man::new(command.clone().after_help(Resettable::Reset))
            .source(concat!("Ferry ", env!("CARGO_PKG_VERSION")))
            .date(r#""""#)
            .manual("Ferry Manual");
        let mut page = Vec::new();
        man.render(&mut page)?;
        if let Some(text) = command.get_after_help() {
            examples(&text.to_string()).to_writer(&mut page)?;
        }
        fs::write(self.folder.join(man.get_filename()), page)?;
        let mut shown = command.get_subcommands().filter(|command| !command.is_hide_set());
        shown.try_for_each(|command| self.write(command))
    }
}

/// Keeps the lines and columns of the text, which `man` would join into paragraphs.
fn examples(text: &str) -> Roff {
    let (title, text) = match text.strip_prefix("Examples:\n") {
        Some(examples) => ("EXAMPLES", examples),
        None => ("NOTES", text),
    };
    let mut section = Roff::new();
    section.control("SH", [title]).control("EX", []);
    for line in text.lines() {
        section.text([roman(line)]);
    }
    section.control("EE", []);
    section
}
