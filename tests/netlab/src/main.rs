//! The command line of the harness, for scripts in other languages.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use netlab::media::Media;
use netlab::namespace::{Host, Router};
use netlab::{ANY, Name};

const USAGE: &str = "\
netlab media camera|long-gop|no-b-frames|slide|muted
    Print the path of a 1080p FLV file that loops. ffmpeg encodes it on first use.

netlab route [SEED]
    Route IPv4 between namespaces of `ip netns` until standard input ends. Needs root.
    Reads a command from each line and responds with `ok`; an invalid command ends it.

    host NAME NAMESPACE ADDRESS   add the device NAME with ADDRESS/24 to a namespace
    set FROM TO [KEY=NUMBER]...   replace the conditions of one direction; `*` is all other hosts

    Keys: delay_ms jitter_ms loss_percent burst_ms reordered_percent kbit queue_ms mtu";

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let Err(error) = run(&Vec::from_iter(arguments.iter().map(String::as_str))) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("error: {error:#}");
    ExitCode::FAILURE
}

fn run(arguments: &[&str]) -> Result<()> {
    match *arguments {
        [.., "-h" | "--help"] => println!("{USAGE}"),
        ["media", name] => {
            let found = Media::NAMED.into_iter().find(|(known, _)| *known == name);
            let (_, media) = found.with_context(|| format!("unknown media {name:?}\n\n{USAGE}"))?;
            println!("{}", media.file()?.display());
        }
        ["route"] => route(1)?,
        ["route", seed] => route(seed.parse().with_context(|| format!("seed {seed:?}"))?)?,
        _ => bail!("invalid arguments\n\n{USAGE}"),
    }
    Ok(())
}

fn route(seed: u64) -> Result<()> {
    let (router, mut hosts) = (Router::start(seed)?, BTreeMap::new());
    for line in std::io::stdin().lines() {
        let line = line?;
        execute(&router, &mut hosts, &line).with_context(|| format!("{line:?}"))?;
        println!("ok");
    }
    Ok(())
}

fn execute(router: &Router, hosts: &mut BTreeMap<Name, Ipv4Addr>, line: &str) -> Result<()> {
    match Vec::from_iter(line.split_whitespace())[..] {
        [] => {}
        ["host", name, namespace, address] => {
            let (name, address): (Name, _) = (name.to_owned().leak(), address.parse()?);
            ensure!(!hosts.values().any(|taken| *taken == address), "the address is in use");
            ensure!(name != ANY && hosts.insert(name, address).is_none(), "the name is in use");
            router.attach(&Host::named(namespace)?, name, &[address])?;
        }
        ["set", from, to, ref conditions @ ..] if (from, to) != (ANY, ANY) => {
            let find = |name| {
                let found = hosts.keys().copied().chain([ANY]).find(|known| *known == name);
                found.with_context(|| format!("unknown host {name:?}; add it with `host` first"))
            };
            router.network.set(find(from)?, find(to)?, conditions.join(" ").parse()?);
        }
        _ => bail!("invalid command; see netlab --help"),
    }
    Ok(())
}
