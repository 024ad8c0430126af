//! The recorded results, and the pages that are generated from them.
//!
//! `RESULTS.jsonl` has the latest [`Record`] of each measurement, newest last. `RESULTS.md` (the headline),
//! `RESULTS.svg` and `RESULTS-all.md` are functions of that file.

pub(super) mod headline;
mod plot;
mod record;
mod setup;
#[cfg(test)]
mod tests;

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};

use super::list::CASES;
pub(super) use record::{Record, short};
pub(super) use setup::Setup;

#[derive(Debug, Default)]
pub(super) struct Results(Vec<Record>);

impl Results {
    /// Reads the records that belong to `page`, if there are any.
    pub(super) fn read(page: &Path) -> Result<Self> {
        let path = page.with_extension("jsonl");
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            read => read.with_context(|| path.display().to_string())?,
        };
        let records: Result<_, _> = serde_json::Deserializer::from_str(&text).into_iter().collect();
        records.map(Self).with_context(|| path.display().to_string())
    }

    /// Replaces the earlier record of the same measurement.
    pub(super) fn replace(&mut self, record: Record) {
        self.0.retain(|old| old.name != record.name);
        self.0.push(record);
    }

    /// Writes `page` and the files beside it.
    pub(super) fn write(&self, page: &Path) -> Result<()> {
        for (path, text) in self.files(page)? {
            std::fs::write(&path, text).with_context(|| path.display().to_string())?;
        }
        Ok(())
    }

    fn files(&self, page: &Path) -> Result<[(std::path::PathBuf, String); 4]> {
        let stem = page.file_stem().context("--out needs a file name")?.to_string_lossy();
        let mut records = String::new();
        for record in &self.0 {
            writeln!(records, "{}", serde_json::to_string(record)?)?;
        }
        let sound = Self(self.0.iter().filter(|record| !record.is_doubtful).cloned().collect());
        let all = format!(
            include_str!("../../pages/all.md"),
            stem = stem,
            tables = sound.tables().trim_end()
        );
        Ok([
            (page.with_extension("jsonl"), records),
            (page.to_owned(), headline::page(&self.0, &stem)),
            (page.with_extension("svg"), plot::svg(&headline::bars(&self.0))),
            (page.with_file_name(format!("{stem}-all.md")), all),
        ])
    }

    /// All figures, in a section for each set-up, newest first.
    pub(super) fn tables(&self) -> String {
        let mut remaining: Vec<&Record> = self.0.iter().collect();
        let mut out = String::new();
        while let Some(setup) = remaining.last().map(|record| &record.setup) {
            let mut section: Vec<_> =
                remaining.extract_if(.., |record| record.setup == *setup).collect();
            section.sort_by_key(|record| CASES.iter().position(|case| case.name == record.name));
            let _ = writeln!(out, "## {}\n\n{}", setup.build, setup.table());
            out += "| measurement | figure | median | runs | target | met | load |\n|---|---|---|---|---|---|---|\n";
            for record in section {
                for row in &record.rows {
                    let (name, cells) = (&record.name, record.cells(row));
                    let _ =
                        writeln!(out, "| {name} | {} | {cells} | {:.1} |", row.figure, record.load);
                }
            }
            out.push('\n');
        }
        out
    }
}
