//! Writes the help of all commands as pages for `man`.

use std::path::PathBuf;
use std::{fs, io};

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
        let man = Man::new(command.clone())
            .source(concat!("Ferry ", env!("CARGO_PKG_VERSION")))
            // No date. Without the quotes, the next fields of the title would move up.
            .date(r#""""#)
            .manual("Ferry Manual");
        let mut page = Vec::new();
        man.render_title(&mut page)?;
        man.render_name_section(&mut page)?;
        // The synopsis of `Man` would list every option, without its value.
        let usage = command.clone().render_usage().to_string();
        let usage = usage.lines().map(|line| line.trim_start_matches("Usage:").trim_start());
        verbatim("SYNOPSIS", usage).to_writer(&mut page)?;
        man.render_description_section(&mut page)?;
        if command.has_subcommands() {
            man.render_subcommands_section(&mut page)?;
        }
        man.render_options_section(&mut page)?;
        if let Some(text) = command.get_after_help().map(ToString::to_string) {
            let section = match text.strip_prefix("Examples:\n") {
                Some(examples) => verbatim("EXAMPLES", examples.lines()),
                None => verbatim("NOTES", text.lines()),
            };
            section.to_writer(&mut page)?;
        }
        fs::write(self.folder.join(man.get_filename()), page)?;
        let mut shown = command.get_subcommands().filter(|command| !command.is_hide_set());
        shown.try_for_each(|command| self.write(command))
    }
}

/// Returns a section that keeps its lines and columns, which `man` would join into paragraphs.
fn verbatim<'a>(title: &str, lines: impl Iterator<Item = &'a str>) -> Roff {
    let mut section = Roff::new();
    section.control("SH", [title]).control("EX", []);
    for line in lines {
        section.text([roman(line)]);
    }
    section.control("EE", []);
    section
}
