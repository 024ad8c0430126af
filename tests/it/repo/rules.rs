//! Rules of the house that no compiler holds: layers, file sizes, links.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// Code lines (tests not counted) over which a file has more than one subject.
const MAX_CODE_LINES: usize = 600;

fn root() -> PathBuf {
    // Without `tests/..` in it, which would make every file a test.
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace").to_owned()
}

fn sources(dir: &Path, out: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let path = entry?.path();
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        if path.is_dir() {
            if !["target", "node_modules", "dist", "fuzz"].contains(&name) && !name.starts_with('.')
            {
                sources(&path, out)?;
            }
        } else if path.extension().is_some_and(|e| e == "rs") {
            out.push(path);
        }
    }
    Ok(())
}

#[test]
fn files_have_a_header_or_fit_their_limit() -> Result<()> {
    let mut files = Vec::new();
    sources(&root(), &mut files)?;
    ensure!(files.len() > 50, "the walk found only {} files", files.len());
    let mut faults = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file)?;
        if !text.starts_with("//!") {
            faults.push(format!("{} does not open with //!", file.display()));
        }
        let code = text.split("\n#[cfg(test)]").next().unwrap_or_default();
        let lines = code.lines().map(str::trim).filter(|l| !l.is_empty() && !l.starts_with("//"));
        let count = lines.count();
        let is_test =
            file.components().any(|c| c.as_os_str() == "tests") || file.ends_with("tests.rs");
        if count > MAX_CODE_LINES && !is_test {
            faults.push(format!("{} has {count} code lines", file.display()));
        }
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}

/// Copies what `ignored` does not name, as paths from `root`.
fn copy(root: &Path, path: &Path, to: &Path, ignored: &dyn Fn(&Path) -> bool) -> Result<()> {
    for entry in fs::read_dir(root.join(path))? {
        let entry = entry?;
        let inner = path.join(entry.file_name());
        if ignored(&inner) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::create_dir(to.join(&inner))?;
            copy(root, &inner, to, ignored)?;
        } else if entry.file_type()?.is_file() {
            fs::copy(entry.path(), to.join(&inner))?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs system tools"]
fn container_context_has_the_whole_workspace() -> Result<()> {
    let rules = fs::read_to_string(root().join("deploy/Dockerfile.dockerignore"))?;
    let rules = rules.lines().filter(|rule| !rule.is_empty() && !rule.starts_with('#'));
    let rules: Vec<_> = rules.collect();
    // The forms that the file has: everything, a path that is back in, a name anywhere, a path.
    let ignored = |path: &Path| {
        rules.iter().fold(false, |ignored, rule| match rule.strip_prefix('!') {
            Some(back) => ignored && !path.starts_with(back),
            None if *rule == "*" => true,
            None => match rule.strip_prefix("**/") {
                Some(name) => ignored || path.iter().any(|part| part == name),
                None => ignored || path.starts_with(rule),
            },
        })
    };
    let context = tempfile::tempdir()?;
    copy(&root(), Path::new(""), context.path(), &ignored)?;
    ensure!(!context.path().join("target").exists(), "the context holds build output");
    let mut metadata = std::process::Command::new(env!("CARGO"));
    metadata.args(["metadata", "--offline", "--locked", "--no-deps", "--format-version", "1"]);
    let output = metadata.current_dir(context.path()).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// The crates of the workspace: the name of each one's folder, and its path.
pub(crate) fn workspace() -> Result<BTreeMap<String, PathBuf>> {
    let mut folders = Vec::new();
    for parent in ["", "crates", "tests"] {
        for entry in fs::read_dir(root().join(parent))? {
            folders.push(entry?.path());
        }
    }
    folders.retain(|folder| folder.join("Cargo.toml").exists());
    let name = |folder: &Path| folder.file_name().unwrap_or_default().display().to_string();
    Ok(folders.into_iter().map(|folder| (name(&folder), folder)).collect())
}

/// The layers of ARCHITECTURE.md, lowest first. A crate may use those of lower layers only.
const LAYERS: [&[&str]; 11] = [
    &["base", "media", "meter", "thumbnail"],
    &["chat-proto", "overload", "rtmp", "srt"],
    &["wire"],
    &["audience", "auth", "events", "replication", "transcode"],
    &["cluster", "transport"],
    &["hooks", "rtc", "store"],
    &["chat", "export", "recording"],
    &["config"],
    &["credentials", "edge", "import", "ledger", "origin", "telemetry"],
    &["api"],
    &["node"],
];

/// Crates that a crate must not know although they are below it.
const BORDERS: [(&str, &[&str]); 9] = [
    ("wire", &["media", "rtmp"]),
    ("auth", &["media", "rtmp"]),
    ("events", &["media", "rtmp"]),
    ("cluster", &["media", "rtmp"]),
    ("transport", &["media", "rtmp", "chat-proto"]),
    ("hooks", &["media", "rtmp", "wire", "auth", "cluster"]),
    ("chat", &["media", "rtmp"]),
    ("overload", &["media"]),
    ("export", &["media", "cluster", "hooks", "recording"]),
];

#[test]
fn crates_depend_downward_only() -> Result<()> {
    let layer = |name: &str| LAYERS.iter().position(|layer| layer.contains(&name));
    let ours = workspace()?;
    for (name, folder) in &ours {
        let Some(own) = layer(name) else {
            ensure!(
                ["bench", "netlab", "testkit", "tests"].contains(&&**name),
                "{name} is in no layer"
            );
            continue;
        };
        let manifest = fs::read_to_string(folder.join("Cargo.toml"))?;
        let normal = manifest.split("[dev-dependencies]").next().unwrap_or_default();
        for other in ours.keys().filter(|other| normal.contains(&format!("\n{other}."))) {
            let is_below = layer(other).is_some_and(|layer| layer < own);
            let is_barred = BORDERS.iter().any(|(of, not)| of == name && not.contains(&&**other));
            ensure!(is_below && !is_barred, "{name} must not use {other}");
        }
    }
    Ok(())
}

#[test]
fn cores_of_the_roles_name_no_protocol() -> Result<()> {
    let origin = ["ingest", "publish", "registry", "room"].map(|name| format!("origin/src/{name}"));
    let edge = ["room", "session", "upstream"].map(|name| format!("edge/src/{name}"));
    for module in origin.iter().chain(&edge).map(|module| root().join(module)) {
        let mut files = vec![module.with_extension("rs")];
        if module.is_dir() {
            sources(&module, &mut files)?;
        }
        for file in
            files.iter().filter(|file| !file.with_extension("").iter().any(|p| p == "tests"))
        {
            let text = fs::read_to_string(file)?;
            let code = text.split("mod tests {").next().unwrap_or_default();
            let found = ["rtmp::", "flv::", "amf0", "hls::"].into_iter().find(|p| code.contains(p));
            ensure!(found.is_none(), "{} names {found:?}", file.display());
        }
    }
    Ok(())
}

#[test]
fn only_cluster_names_raft() -> Result<()> {
    for (name, folder) in workspace()?.iter().filter(|(name, _)| *name != "cluster") {
        let manifest = fs::read_to_string(folder.join("Cargo.toml"))?;
        ensure!(!manifest.lines().any(|l| l.starts_with("raft")), "{name} must not use raft");
    }
    Ok(())
}

#[test]
fn links_between_documents_lead_somewhere() -> Result<()> {
    let mut broken = Vec::new();
    for page in documents()? {
        let text = fs::read_to_string(&page).with_context(|| page.display().to_string())?;
        for target in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            let target = target.split('#').next().unwrap_or_default();
            if target.is_empty() || target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            let base = page.parent().unwrap_or(Path::new("."));
            if !base.join(target).exists() {
                broken.push(format!("{}: {target}", page.display()));
            }
        }
    }
    ensure!(broken.is_empty(), "{}", broken.join("\n"));
    Ok(())
}

/// Files that ARCHITECTURE.md and `docs/design` name exist, by their path or the end of it.
#[test]
fn architecture_names_existing_files() -> Result<()> {
    let mut files = Vec::new();
    sources(&root(), &mut files)?;
    let mut text = fs::read_to_string(root().join("ARCHITECTURE.md"))?;
    for page in fs::read_dir(root().join("docs/design"))? {
        text += &fs::read_to_string(page?.path())?;
    }
    let names = text.split('`').skip(1).step_by(2).filter(|name| name.ends_with(".rs"));
    let exists = |name: &str| files.iter().any(|file| file.ends_with(name));
    let missing: Vec<_> = names.filter(|name| !exists(name)).collect();
    ensure!(missing.is_empty(), "the architecture names files that do not exist: {missing:?}");
    Ok(())
}

/// Words for persons where a comment should describe the code.
const PERSONS: [&str; 5] = ["who", "whoever", "somebody", "nobody", "others"];

/// Comment lines with such a word, of a thousand.
const MAX_PERSONS_PERMILLE: usize = 8;

#[test]
fn comments_describe_code_not_persons() -> Result<()> {
    let mut files = Vec::new();
    sources(&root(), &mut files)?;
    let (mut comments, mut found) = (0, Vec::new());
    for file in files {
        let text = fs::read_to_string(&file)?;
        let lines = text.lines().enumerate();
        for (number, comment) in lines.filter_map(|(n, line)| Some((n, line.split_once("//")?.1))) {
            comments += 1;
            let lower = comment.to_lowercase();
            if lower.split(|c: char| !c.is_alphabetic()).any(|word| PERSONS.contains(&word)) {
                found.push(format!("{}:{}: {comment}", file.display(), number + 1));
            }
        }
    }
    let is_fine = found.len() * 1000 <= comments * MAX_PERSONS_PERMILLE;
    ensure!(is_fine, "{} of {comments} comment lines:\n{}", found.len(), found.join("\n"));
    Ok(())
}

/// Columns of a line in a document, tables and code aside.
const MAX_COLUMNS: usize = 120;

#[test]
fn documents_fit_their_columns() -> Result<()> {
    let mut long = Vec::new();
    for page in documents()? {
        let text = fs::read_to_string(&page).with_context(|| page.display().to_string())?;
        let mut is_code = false;
        for (number, line) in text.lines().enumerate() {
            is_code ^= line.starts_with("```");
            let is_free = is_code || line.starts_with('|') || line.starts_with("    ");
            if !is_free && line.chars().count() > MAX_COLUMNS {
                long.push(format!("{}:{}", page.display(), number + 1));
            }
        }
    }
    ensure!(long.is_empty(), "over {MAX_COLUMNS} columns:\n{}", long.join("\n"));
    Ok(())
}

/// The documents that people read: in the root, in `docs` and in `deploy`.
pub(super) fn documents() -> Result<Vec<PathBuf>> {
    let mut pages = Vec::new();
    let sections = ["start", "publish", "play", "chat", "operate", "reference", "design"];
    let sections = sections.map(|section| format!("docs/{section}"));
    for dir in ["", "docs", "deploy"].into_iter().chain(sections.iter().map(String::as_str)) {
        for entry in fs::read_dir(root().join(dir))? {
            let path = entry?.path();
            if path.extension().is_some_and(|e| e == "md") {
                pages.push(path);
            }
        }
    }
    Ok(pages)
}
