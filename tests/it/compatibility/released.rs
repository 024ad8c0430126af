//! The data of each release opens whole, and nothing that a release declared is lost.
//!
//! The scripts in the archives listen on fixed loopback addresses, so `.config/nextest.toml` runs them one at a time.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use testkit::{process, tool};

use super::fixture;

/// Unpacks a release's archive.
fn unpack(release: &str) -> Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--strip-components=1", "--no-same-owner", "--file"]);
    let status = tar.arg(fixture(&format!("{release}.tar.gz"))).current_dir(&dir).status()?;
    ensure!(status.success(), "tar: {status}");
    Ok(dir)
}

/// Runs a script of a release's archive against this build, and compares its output with a file of that archive.
///
/// There is no time limit here: that of the test runner also ends the nodes that the script has started.
fn check_data(release: &str, script: &str, expected: &str) -> Result<()> {
    let dir = unpack(release)?;

    // The scripts look for PostgreSQL where Debian installs it, but it may only be unpacked.
    let postgres = tool::postgres_bin()?.display().to_string();
    for entry in fs::read_dir(&dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "sh") {
            fs::write(
                &path,
                fs::read_to_string(&path)?.replace("/usr/lib/postgresql/*/bin", &postgres),
            )?;
        }
    }

    let seen = tempfile::NamedTempFile::new()?;
    let mut check = Command::new("bash");
    check.arg(dir.path().join(script)).arg(process::binary()).stdin(Stdio::null());
    let status = check.env_remove("REAL_CLOCK").stdout(seen.reopen()?).status()?;
    same_text(&dir.path().join(expected), seen.path())?;
    ensure!(status.success(), "{script}: {status}");
    Ok(())
}

fn same_text(expected: &Path, seen: &Path) -> Result<()> {
    let diff = Command::new("diff").arg("-u").args([expected, seen]).output()?;
    ensure!(diff.status.success(), "{}", String::from_utf8_lossy(&diff.stdout));
    Ok(())
}

#[test]
#[ignore = "needs libfaketime"]
fn data_of_ee0f98a_opens_whole() -> Result<()> {
    // Its script would fall back to the real clock, by which the fixture's tokens have expired.
    let faketime = Command::new("faketime").arg("--version").output();
    faketime.context("faketime is needed: run make setup")?;
    check_data("ee0f98a", "check.sh", "expected.txt")
}

#[test]
#[ignore = "needs libfaketime"]
fn data_of_6562e98_opens_whole() -> Result<()> {
    check_data("6562e98", "check.sh", "expected.txt")
}

#[test]
#[ignore = "needs PostgreSQL"]
fn data_of_6562e98_opens_whole_in_postgres() -> Result<()> {
    check_data("6562e98", "check-postgres.sh", "expected-postgres.txt")
}

#[test]
#[ignore = "needs libfaketime"]
fn data_of_393b417f_opens_whole() -> Result<()> {
    check_data("393b417f", "check.sh", "expected.txt")
}

#[test]
#[ignore = "needs PostgreSQL"]
fn data_of_393b417f_opens_whole_in_postgres() -> Result<()> {
    check_data("393b417f", "check-postgres.sh", "expected-postgres.txt")
}

#[test]
#[ignore = "needs libfaketime"]
fn data_of_each_release_keeps_its_behaviour() -> Result<()> {
    for (release, expected) in [("6562e98", "0.1 ok"), ("393b417f", "0.2 forbidden")] {
        let (dir, mut script) = (unpack(release)?, Command::new("bash"));
        script.arg(fixture("behaviour.sh")).arg(process::binary()).arg(release).current_dir(&dir);
        let output = script.stdin(Stdio::null()).stderr(Stdio::inherit()).output()?;
        let seen = String::from_utf8(output.stdout)?;
        ensure!(Vec::from_iter(seen.lines()) == [expected; 2], "{release}: {seen}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Python"]
fn surfaces_of_the_releases_are_kept() -> Result<()> {
    let surfaces = ["6562e98.surface.txt", "393b417f.surface.txt"].map(fixture);
    let mut python = Command::new("python3");
    let output = python.arg(fixture("surface.py")).arg(process::binary()).args(surfaces).output();
    let output = output.context("python3 is needed: run make setup")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
