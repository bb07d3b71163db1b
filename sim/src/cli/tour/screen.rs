//! Formats the tour's output for an 80-column terminal.

use core::fmt::Display;
use core::time::Duration;
use std::io::{self, Write};

use crate::Cluster;
use bruit_core::{Node, Phase, Time};
use clap::builder::styling::{AnsiColor, Style};

pub(super) const WIDTH: usize = 80;
/// The width of the text column, which lies between the timestamp and the member counts.
const TEXT_WIDTH: usize = 43;
const BAR_WIDTH: usize = 12;

const DIM: Style = Style::new().dimmed();
const BOLD: Style = Style::new().bold();
pub(super) const GOOD: Style = AnsiColor::Green.on_default();
pub(super) const BAD: Style = AnsiColor::Red.on_default().bold();
const PARTIAL_VIEW_STYLE: Style = AnsiColor::Yellow.on_default();

/// The kind of a line, which determines its style.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// An operation on the cluster.
    Event,
    /// A milestone, shown with the members' view sizes.
    Reached,
    /// An intermediate step.
    Detail,
}

/// Prints the heading of the table.
pub(super) fn heading(out: &mut impl Write) -> io::Result<()> {
    let line = format!("{:>7}  {:<TEXT_WIDTH$} running  each sees", "time", "what happens");
    writeln!(out, "{DIM}{line}{DIM:#}")
}

/// Prints one line of the table.
pub(super) fn line(
    out: &mut impl Write,
    at: Time,
    kind: Kind,
    text: impl Display,
    cluster: &Cluster<Node>,
) -> io::Result<()> {
    let time = format!("{:>7}", seconds(at.since(Time::ZERO)));
    let text = text.to_string();
    match kind {
        Kind::Detail => writeln!(out, "{DIM}{time}{DIM:#}    {text}"),
        Kind::Reached => {
            writeln!(out, "{DIM}{time}{DIM:#}    {text:<width$} {}", views(cluster), width = TEXT_WIDTH - 2)
        }
        Kind::Event => {
            writeln!(out, "{DIM}{time}{DIM:#}  {BOLD}{text:<TEXT_WIDTH$}{BOLD:#} {}", views(cluster))
        }
    }
}

/// Formats the number of running members, and their view sizes as a range and a bar.
fn views(cluster: &Cluster<Node>) -> String {
    let is_gone = |node: &&Node| matches!(node.phase(), Phase::Leaving | Phase::Left | Phase::Ended);
    let members = cluster.running().filter_map(|index| cluster.node(index)).filter(|node| !is_gone(node));
    let view_sizes: Vec<usize> = members.map(Node::member_count).collect();

    let min = view_sizes.iter().min().unwrap_or(&0);
    let max = view_sizes.iter().max().unwrap_or(&0);
    let range = if min == max { max.to_string() } else { format!("{min}-{max}") };
    let eighths = (view_sizes.iter().sum::<usize>() * BAR_WIDTH * 8 / view_sizes.len().pow(2).max(1))
        .min(BAR_WIDTH * 8);
    let style = if eighths == BAR_WIDTH * 8 { GOOD } else { PARTIAL_VIEW_STYLE };
    format!("{:>7}  {range:>5} {style}{}{style:#}", view_sizes.len(), bar(eighths))
}

fn bar(eighths: usize) -> String {
    let partial = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"][eighths % 8];
    let used = eighths / 8 + usize::from(!partial.is_empty());
    format!("{}{partial}{}", "█".repeat(eighths / 8), "·".repeat(BAR_WIDTH - used))
}

/// Formats a duration such as `27 ms` or `5.3 s`.
pub(super) fn span(duration: Duration) -> String {
    if duration < Duration::from_secs(1) { format!("{} ms", duration.as_millis()) } else { seconds(duration) }
}

fn seconds(duration: Duration) -> String {
    format!("{}.{} s", duration.as_secs(), duration.subsec_millis() / 100)
}

/// Prints `text`, wrapped to the terminal width.
pub(super) fn paragraph(out: &mut impl Write, text: &str) -> io::Result<()> {
    let mut used = 0;
    for word in text.split_whitespace() {
        let length = word.chars().count();
        if used > 0 && used + 1 + length > WIDTH {
            writeln!(out)?;
            used = 0;
        }
        write!(out, "{}{word}", if used > 0 { " " } else { "" })?;
        used += length + usize::from(used > 0);
    }
    writeln!(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_has_the_same_width_at_every_fill_level() {
        for eighths in 0..=BAR_WIDTH * 8 {
            assert_eq!(bar(eighths).chars().count(), BAR_WIDTH, "{eighths}");
        }
        assert_eq!(bar(BAR_WIDTH * 4), "██████······");
    }

    #[test]
    fn paragraph_wraps_without_losing_words() {
        let text = "one two three ".repeat(40);
        let mut out = Vec::new();
        paragraph(&mut out, &text).expect("writing to a Vec cannot fail");
        let out = String::from_utf8(out).expect("the text is UTF-8");
        assert!(out.lines().all(|line| line.len() <= WIDTH), "{out}");
        assert!(out.split_whitespace().eq(text.split_whitespace()));
    }
}
