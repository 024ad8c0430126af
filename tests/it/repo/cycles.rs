//! No import cycles between the folders of a crate.
//!
//! A module stands for itself and everything below it. Siblings may not import each other in a cycle if one of them
//! has a folder. A parent and its children form one unit, and tests and simulations do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

/// A path from the root of a crate.
type Name = Vec<String>;

/// The paths that each module of a crate mentions.
struct Crate(BTreeMap<Name, Vec<Name>>);

impl Crate {
    fn new(sources: &BTreeMap<Name, String>) -> Self {
        let paths_of = |module: &Name, source: &str| {
            let absolute = |path: Name| {
                let supers = path.iter().take_while(|part| *part == "super").count();
                let first = path.first()?;
                match first.as_str() {
                    "crate" => Some(path[1..].to_vec()),
                    "self" => Some([module, &path[1..]].concat()),
                    "super" => Some(
                        [&module[..module.len().checked_sub(supers)?], &path[supers..]].concat(),
                    ),
                    _ => Some([&module[..], &path].concat())
                        .filter(|child| sources.contains_key(&child[..=module.len()])),
                }
            };
            paths(source).into_iter().filter_map(absolute).collect()
        };
        Self(sources.iter().map(|(name, source)| (name.clone(), paths_of(name, source))).collect())
    }

    /// The module that declares an item, behind up to `depth` re-exports.
    fn owner<'a>(&'a self, path: &'a [String], depth: u8) -> &'a [String] {
        let length = (0..=path.len()).rfind(|&n| self.0.contains_key(&path[..n])).unwrap_or(0);
        let (module, rest) = path.split_at(length);
        let is_source = |other: &&Name| other.last() == rest.first() && !path.starts_with(other);
        match self.0[module].iter().find(is_source) {
            Some(source) if depth > 0 => self.owner(source, depth - 1),
            _ => module,
        }
    }

    /// Each set of siblings that import each other.
    fn cycles(&self) -> BTreeSet<Vec<String>> {
        let mut imports: BTreeMap<&[String], BTreeSet<&[String]>> = BTreeMap::new();
        for (module, paths) in &self.0 {
            for owner in paths.iter().map(|path| self.owner(path, 4)) {
                if let Some(fork) = module.iter().zip(owner).position(|(a, b)| a != b) {
                    imports.entry(&module[..=fork]).or_default().insert(&owner[..=fork]);
                }
            }
        }
        // The transitive closure, by Warshall's algorithm.
        for via in Vec::from_iter(imports.keys().copied()) {
            let further = imports[via].clone();
            let importers = imports.values_mut().filter(|reached| reached.contains(via));
            importers.for_each(|reached| reached.extend(&further));
        }
        let has_folder =
            |name: &&[String]| self.0.keys().any(|m| m.len() > name.len() && m.starts_with(name));
        let cycles = imports.iter().map(|(name, reached)| {
            let leads_back =
                |other: &&[String]| imports.get(other).is_some_and(|r| r.contains(name));
            reached.iter().copied().filter(leads_back).collect::<Vec<_>>()
        });
        cycles
            .filter(|cycle| cycle.iter().any(has_folder))
            .map(|cycle| cycle.iter().map(|name| name.join("::")).collect())
            .collect()
    }
}

/// The paths of `use` declarations, and all others that begin with `crate` or `super`.
fn paths(source: &str) -> Vec<Name> {
    let code = source.split("mod tests {").next().unwrap_or_default();
    let mut code =
        Vec::from_iter(code.lines().filter_map(|line| line.split("//").next())).join(" ");
    code = code.replace("::", " \0 ");
    for mark in "{}()[]<>,;&!:=|.*?".chars() {
        code = code.replace(mark, &format!(" {mark} "));
    }
    let (tokens, mut paths) = (Vec::from_iter(code.split_whitespace()), Vec::new());
    let mut rest = &tokens[..];
    while !rest.is_empty() {
        rest = match rest {
            ["use", tree @ ..] => read_tree(tree, Vec::new(), &mut paths),
            ["crate" | "super", "\0", ..] => read_tree(rest, Vec::new(), &mut paths),
            _ => &rest[1..],
        };
    }
    paths
}

/// Adds the paths of a tree such as `a::{b, c::d as e}`, where `::` is a NUL, and returns the tokens after it.
fn read_tree<'a>(tokens: &'a [&'a str], mut prefix: Name, paths: &mut Vec<Name>) -> &'a [&'a str] {
    match tokens {
        ["{", ..] => {
            let mut rest = tokens;
            while let ["{" | ",", next, ..] = rest {
                rest = if *next == "}" {
                    &rest[1..]
                } else {
                    read_tree(&rest[1..], prefix.clone(), paths)
                };
            }
            rest.get(1..).unwrap_or_default()
        }
        [name, "\0", rest @ ..] => {
            prefix.push((*name).to_owned());
            read_tree(rest, prefix, paths)
        }
        [name, "as", _, rest @ ..] | [name, rest @ ..] => {
            prefix.push((*name).to_owned());
            paths.push(prefix);
            rest
        }
        [] => tokens,
    }
}

fn read_sources(dir: &Path, parent: &[String], out: &mut BTreeMap<Name, String>) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let name = match stem.as_str() {
            "tests" | "sim" | "main" => continue,
            "lib" => Vec::new(),
            _ => [parent, &[stem]].concat(),
        };
        if path.is_dir() {
            read_sources(&path, &name, out)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            out.insert(name, fs::read_to_string(path)?);
        }
    }
    Ok(())
}

#[test]
fn folders_of_a_crate_have_no_import_cycle() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let (mut crates, mut faults) = (0, Vec::new());
    for entry in fs::read_dir(&root)?.chain(fs::read_dir(root.join("crates"))?) {
        let dir = entry?.path();
        if dir.join("src/lib.rs").exists() {
            let mut sources = BTreeMap::new();
            read_sources(&dir.join("src"), &[], &mut sources)?;
            let (name, cycles) =
                (dir.strip_prefix(&root)?.display(), Crate::new(&sources).cycles());
            faults.extend(cycles.iter().map(|cycle| format!("{name}: {}", cycle.join(", "))));
            crates += 1;
        }
    }
    ensure!(crates > 20, "found only {crates} crates");
    ensure!(faults.is_empty(), "modules that import each other:\n{}", faults.join("\n"));
    Ok(())
}

#[test]
fn cycle_is_found_through_folders_or_re_exports() {
    let cycles = |room: &str| {
        let sources = [
            ("", "pub use http::Server;"),
            ("http", "use crate::{flv::{self, Tag as T}, room::Room};"),
            ("http/route", "use super::Server;"),
            ("flv", "fn write(room: &crate::room::Room) {}"),
            ("room", room),
            ("a", "use crate::b::B;"),
            ("b", "use super::a::A;"),
        ];
        let name = |path: &str| path.split_terminator('/').map(str::to_owned).collect();
        let sources = sources.map(|(path, source)| (name(path), source.to_owned()));
        Vec::from_iter(Crate::new(&sources.into()).cycles())
    };
    for room in ["use super::http::route::*;", "use crate::Server;", "fn f() { crate::http::g() }"]
    {
        assert_eq!(cycles(room), [["flv", "http", "room"]], "{room}");
    }
    for room in ["", "// crate::http", "#[cfg(test)]\nmod tests {\n    use crate::http;\n}"] {
        assert!(cycles(room).is_empty(), "{room}");
    }
}
