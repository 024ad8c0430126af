//! The usual recipe for ABR: `exec ffmpeg` publishes renditions to a second app, which has the HLS.

use super::App;
use super::http::Site;
use crate::output::{Output, local_port};
use crate::syntax::Directive;

/// Gives the HLS of each such second app to the first, whose renditions become `transcode.ladder`.
pub(super) fn move_sites<'a>(apps: &[App<'a>], sites: &mut [Vec<Site<'a>>], out: &mut Output) {
    for (source, app) in apps.iter().enumerate() {
        let commands =
            app.levels[0].children().iter().filter(|it| ["exec", "exec_push"].contains(&&*it.name));
        for command in commands.filter(|command| command.arg(0).contains("ffmpeg")) {
            let outputs = outputs(command);
            let is_target = |other: &App<'_>| outputs.iter().any(|(name, _)| *name == other.name());
            let Some(target) = apps.iter().position(is_target).filter(|at| *at != source) else {
                continue;
            };
            // Its back-end would no longer decide which streams are served.
            if sites[target].is_empty() || apps[target].get("on_publish").is_some() {
                continue;
            }
            let mut rungs = Vec::from_iter(outputs.into_iter().filter_map(|(_, rung)| rung));
            rungs.sort_by_key(|rung| std::cmp::Reverse(*rung));
            rungs.dedup_by_key(|(lines, _)| *lines);
            let is_adaptive = !rungs.is_empty();
            let moved = std::mem::take(&mut sites[target]);
            sites[source]
                .extend(moved.into_iter().map(|site| Site { is_ts: !is_adaptive, ..site }));
            let variants = is_adaptive.then(|| apps[target].levels[0].all("hls_variant"));
            for variant in variants.into_iter().flatten() {
                out.note(
                    variant,
                    "not carried over: renditions are listed in NAME.m3u8, and have other URLs",
                );
            }
            let (name, other) = (app.name(), apps[target].name());
            out.note(
                command,
                format!("not run: the HLS paths of the app {other} serve the app {name}"),
            );
            if is_adaptive && !out.has("transcode.ladder") {
                for (lines, kbps) in rungs.into_iter().take(MAX_RUNGS) {
                    out.add(
                        "transcode.ladder",
                        kbps.map_or(format!("{lines}p"), |it| format!("{lines}p@{it}k")),
                    );
                }
                out.set("transcode.viewers", 0);
                out.note(
                    command,
                    "renditions have fMP4 segments, and need a node with the transcode role",
                );
            }
        }
    }
}

const MAX_RUNGS: usize = 8;

/// The height and the bitrate of a rendition.
type Rung = (u16, Option<u32>);

/// The local app of each output, with its size if it is scaled.
fn outputs(command: &Directive) -> Vec<(&str, Option<Rung>)> {
    let (mut outputs, mut lines, mut kbps) = (Vec::new(), None, None);
    for pair in command.args.windows(2) {
        let (option, value) = (&*pair[0], &*pair[1]);
        match option {
            "-s" | "-s:v" => lines = height(value),
            "-vf" | "-filter:v" => {
                lines = value.split_once("scale=").and_then(|(_, size)| height(size));
            }
            "-b:v" | "-maxrate" => {
                kbps = kbps.or(value.strip_suffix(['k', 'K']).and_then(|it| it.parse().ok()));
            }
            _ if option != "-i" && local_port(value).is_some() => {
                let rung = lines
                    .take()
                    .filter(|it: &u16| (90..=2160).contains(it) && it.is_multiple_of(2));
                let kbps = kbps.take().filter(|it| (50..=50_000).contains(it));
                let app = value
                    .split('/')
                    .nth(3)
                    .filter(|_| value.contains("$name") || value.contains("${name}"));
                outputs.extend(app.map(|app| (app, rung.map(|lines| (lines, kbps)))));
            }
            _ => {}
        }
    }
    outputs
}

/// The height in `1280x720` or `-2:720`. For a width alone, as in `1280:-2`, that of a 16:9 frame.
fn height(size: &str) -> Option<u16> {
    let mut sides = size.split([':', 'x', ',']);
    let mut next = |name: &str| sides.next()?.trim_start_matches(name).parse::<u16>().ok();
    let (width, height) = (next("w="), next("h="));
    height.or(width.map(|width| (u32::from(width) * 9 / 32 * 2) as u16))
}
