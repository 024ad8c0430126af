//! The headline's ratios as an SVG bar chart: a bar for the median, a dot for each run, a mark for the target.

use std::fmt::Write as _;

use super::record::{Row, short};
use crate::measure::cases::Promise::{AtLeast, AtMost};

const WIDTH: u32 = 900;
const LINE_HEIGHT: u32 = 28;
/// Horizontal positions of zero and of the largest value.
const AXIS: (f64, f64) = (400.0, 740.0);
const BLUE: &str = "#7db4e6";
const ORANGE: &str = "#f0b060";

/// A labelled ratio, or the reason why there is none.
pub(super) struct Bar<'a> {
    pub(super) label: &'static str,
    pub(super) row: Result<&'a Row, &'static str>,
}

pub(super) fn svg(groups: &[(&str, Vec<Bar<'_>>)]) -> String {
    let rows = groups.iter().flat_map(|(_, bars)| bars).filter_map(|bar| bar.row.ok());
    let largest =
        rows.flat_map(|row| row.runs.iter().copied().chain(target(row))).fold(1.0, f64::max);
    let x = |value: f64| (AXIS.0 + value.max(0.0) / largest * (AXIS.1 - AXIS.0)).round();
    let (mut body, mut y) = (String::new(), LINE_HEIGHT);
    for (title, bars) in groups {
        let _ = writeln!(body, r#"<text x="16" y="{y}" font-weight="bold">{title}</text>"#);
        let top = y + 8;
        for bar in bars {
            y += LINE_HEIGHT;
            let shapes = match bar.row {
                Ok(row) => shapes(row, x),
                Err(reason) => {
                    format!(r#"<text x="{}" font-style="italic">{reason}</text>"#, AXIS.0)
                }
            };
            let _ = writeln!(
                body,
                r#"<g transform="translate(0 {y})"><text x="16">{}</text>{shapes}</g>"#,
                bar.label
            );
        }
        let _ = writeln!(
            body,
            r#"<path d="M{} {top}V{}" stroke="gray" stroke-dasharray="3"/>"#,
            x(1.0),
            y + 10
        );
        y += LINE_HEIGHT * 3 / 2;
    }
    let height = y + 16;
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" font-family="Helvetica, Arial, sans-serif" font-size="13">
<title>Headline ratios and their targets</title>
<rect width="100%" height="100%" fill="white"/>
{body}<text x="16" y="{y}" fill="dimgray">Bar: median. Dots: runs. Solid line: target. Dashed line: ratio 1.</text>
</svg>
"#
    )
}

fn shapes(row: &Row, x: impl Fn(f64) -> f64) -> String {
    let is_met = row.target.is_none_or(|target| target.holds(row.median));
    let (colour, note) = if is_met { (BLUE, "") } else { (ORANGE, ", target missed") };
    let mut out = format!(
        r#"<path d="M{} -4H{}" stroke="{colour}" stroke-width="16"/>"#,
        AXIS.0,
        x(row.median)
    );
    for run in &row.runs {
        let _ = write!(out, r#"<circle cx="{}" cy="-4" r="2"/>"#, x(*run));
    }
    if let Some(target) = target(row) {
        let _ = write!(out, r#"<path d="M{} -15v22" stroke="black" stroke-width="2"/>"#, x(target));
    }
    out + &format!(r#"<text x="{}">{}{note}</text>"#, AXIS.1 + 12.0, short(row.median))
}

fn target(row: &Row) -> Option<f64> {
    row.target.map(|(AtLeast(bound) | AtMost(bound))| bound)
}
