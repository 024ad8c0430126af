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
    `#` starts a comment.

    host NAME NAMESPACE ADDRESS...  add the device NAME with each ADDRESS/24 to a namespace
    set FROM TO [KEY=NUMBER]...     replace the conditions of one direction; `*` is all other hosts

    delay_ms           delay of this direction
    jitter_ms          greatest extra delay; packets keep their order
    loss_percent       share of lost packets; 100 cuts the direction
    burst_ms           lose that share in outages of this length, not at random
    reordered_percent  share of packets that arrive 5 ms late
    kbit               rate, IP headers included (default: unlimited)
    queue_ms           depth of the queue before that rate (default: 150)
    mtu                larger packets are dropped without ICMP (default: 1500)";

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

fn execute(router: &Router, hosts: &mut BTreeMap<Name, Vec<Ipv4Addr>>, line: &str) -> Result<()> {
    match Vec::from_iter(line.split_whitespace().take_while(|word| !word.starts_with('#')))[..] {
        [] => {}
        ["host", name, namespace, ref addresses @ ..] if !addresses.is_empty() => {
            let name: Name = name.to_owned().leak();
            let addresses: Vec<_> =
                addresses.iter().map(|address| address.parse()).collect::<Result<_, _>>()?;
            let is_taken = hosts.values().flatten().any(|taken| addresses.contains(taken));
            ensure!(!is_taken, "the address is in use");
            ensure!(name != ANY && !hosts.contains_key(name), "the name is in use");
            router.attach(&Host::named(namespace)?, name, &addresses)?;
            hosts.insert(name, addresses);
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
