//! A heat map with one row per member and time on the x-axis. The colour shows how much of the member's view
//! is correct.

use core::fmt::Write as _;
use core::ops::Range;

use bruit_core::Time;

use super::reach::Reach;
use super::svg::{Axis, Scale, escaped, opening};

/// The input for drawing a heat map.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeatMap<'a> {
    pub(crate) title: &'a str,
    /// Instructions for reproducing the image.
    pub(crate) note: &'a str,
    /// The time at which the run ended.
    pub(crate) end: Time,
    /// For each process, the changes of its member count (including itself). The count is 0 while the process
    /// is not a member.
    pub(crate) rows: &'a [Vec<(Time, usize)>],
    pub(crate) events: &'a [(Time, String)],
    pub(crate) splits: &'a [Split],
}

/// An interval during which the network is partitioned.
#[derive(Clone, Debug)]
pub(crate) struct Split {
    pub(crate) from: Time,
    /// The time at which the partition healed, if it did.
    pub(crate) until: Option<Time>,
    /// The rows of each group. Empty if any group's rows are not contiguous.
    pub(crate) groups: Vec<Range<usize>>,
}

const WIDTH: usize = 760;
const LEFT: usize = 44;
/// The columns of the map, each a pixel wide.
const COLUMNS: usize = WIDTH - LEFT - 20;
const TOP: usize = 92;
/// The total height of all rows.
const ROWS_HEIGHT: usize = 272;
/// The approximate width of a character, for detecting overlapping labels.
const CHAR_WIDTH: usize = 7;
/// The width and height of the caption on an isolated group.
const CAPTION_SIZE: (usize, usize) = (116, 40);

const BACKGROUND: &str = "#10161f";
const TEXT_COLOUR: &str = "#f0f3f6";
const FAINT_TEXT_COLOUR: &str = "#a9b4c0";
/// The number of accuracy levels that a cell can show.
pub(super) const LEVELS: usize = 9;
/// A special accuracy level for a member whose view contains exactly its own side of a partition.
pub(super) const OWN_SIDE_ONLY_LEVEL: usize = LEVELS;
/// The colour of each level, from an entirely wrong view to a correct view. Orange and blue remain
/// distinguishable with colour blindness.
const COLOURS: [&str; LEVELS] =
    ["#6b2c12", "#944010", "#bd5a0c", "#de7c12", "#f0a030", "#f3c26b", "#d9dcc0", "#8cc8e8", "#2f8fd0"];

impl HeatMap<'_> {
    /// Renders the heat map as SVG. The output is deterministic.
    pub(crate) fn draw(&self) -> String {
        let row_height = (ROWS_HEIGHT / self.rows.len().max(1)).clamp(1, 24);
        let bottom = TOP + row_height * self.rows.len();

        let mut svg = opening(WIDTH, bottom + 58, 13);
        let _ = writeln!(
            svg,
            "<title>{title}</title>\n<rect width=\"100%\" height=\"100%\" rx=\"8\" fill=\"{BACKGROUND}\"/>\n\
             <g fill=\"{TEXT_COLOUR}\">\n\
             <text x=\"{LEFT}\" y=\"30\" font-size=\"{size}\" font-weight=\"bold\">{title}</text>\n\
             <text x=\"{LEFT}\" y=\"51\" fill=\"{FAINT_TEXT_COLOUR}\">{} members, one per row. Blue: correct view of \
             all members. Orange: of only half of them.</text>",
            self.rows.len(),
            title = escaped(self.title),
            // A bold letter is about 0.55 times as wide as it is high.
            size = (COLUMNS * 100 / 55 / self.title.chars().count().max(1)).clamp(10, 19),
        );

        self.draw_axes(row_height, bottom, &mut svg);
        self.draw_events(&mut svg);
        svg.push_str("</g>\n");

        // The picture shows how much of the whole cluster a member sees, so it ignores partitions.
        let levels = levels(self.rows, &Reach::default(), self.end, COLUMNS);
        draw_cells(&levels, row_height, &mut svg);
        self.draw_splits(row_height, &mut svg);
        self.draw_legend(bottom + 44, &mut svg);
        svg.push_str("</svg>\n");
        svg
    }

    fn column(&self, at: Time) -> usize {
        column(at, self.end, COLUMNS)
    }

    fn draw_axes(&self, row_height: usize, bottom: usize, svg: &mut String) {
        let seconds = self.end.as_nanos() as f64 / 1e9;
        let axis = Axis { label: "", from: 0.0, to: seconds, scale: Scale::Linear };
        for (value, label) in axis.ticks() {
            let x = LEFT as f64 + COLUMNS as f64 * axis.place(value);
            let _ = writeln!(
                svg,
                "<text x=\"{x:.0}\" y=\"{}\" text-anchor=\"middle\" fill=\"{FAINT_TEXT_COLOUR}\">{label} s</text>",
                bottom + 17
            );
        }

        let stride =
            [1, 2, 4, 8, 16, 32, 64, 128].into_iter().find(|stride| stride * row_height >= 40).unwrap_or(256);
        let labelled = (1..=self.rows.len()).filter(|number| number % stride == 0 || *number == 1);
        for number in labelled {
            let y = TOP + number * row_height - row_height / 2 + 5;
            let _ = writeln!(
                svg,
                "<text x=\"{}\" y=\"{y}\" text-anchor=\"end\" fill=\"{FAINT_TEXT_COLOUR}\">n{number}</text>",
                LEFT - 7
            );
        }
    }

    /// Marks each event above the map, with its text if there is room.
    fn draw_events(&self, svg: &mut String) {
        let mut next_free_x = 0;
        for (at, text) in self.events {
            let x = LEFT + self.column(*at);
            let _ = writeln!(svg, "<path d=\"M{x} {}v8\" stroke=\"{TEXT_COLOUR}\"/>", TOP - 9);
            if x >= next_free_x {
                let _ = writeln!(svg, "<text x=\"{x}\" y=\"{}\">{}</text>", TOP - 13, escaped(text));
                next_free_x = x + (text.chars().count() + 1) * CHAR_WIDTH;
            }
        }
    }

    /// Draws lines between the sides of each partition, and adds their captions.
    fn draw_splits(&self, row_height: usize, svg: &mut String) {
        for split in self.splits {
            let left = LEFT + self.column(split.from);
            let right = LEFT + self.column(split.until.unwrap_or(self.end));
            for group in &split.groups {
                let top = TOP + group.start * row_height;
                if group.start > 0 {
                    let line = format!("M{left} {top}H{right}");
                    draw_partition_line(&line, svg);
                }

                let rows = group.len() * row_height;
                let has_room = rows >= CAPTION_SIZE.1 && right - left >= CAPTION_SIZE.0;
                if has_room && self.sees_only_itself(split, group) {
                    draw_caption(group, right - CAPTION_SIZE.0 / 2, top + rows / 2, svg);
                }
            }
        }
    }

    /// Returns whether every member of `group` counts exactly `group.len()` members when the partition ends.
    fn sees_only_itself(&self, split: &Split, group: &Range<usize>) -> bool {
        let until = split.until.unwrap_or(self.end);
        let last =
            |row: &Vec<(Time, usize)>| row.iter().rev().find(|(at, _)| *at < until).map(|(_, seen)| *seen);
        self.rows[group.clone()].iter().all(|row| last(row) == Some(group.len()))
    }

    fn draw_legend(&self, y: usize, svg: &mut String) {
        let _ = write!(svg, "<g fill=\"{FAINT_TEXT_COLOUR}\"><text x=\"{LEFT}\" y=\"{y}\">none</text>");
        let mut x = LEFT + 38;
        for colour in COLOURS {
            let _ = write!(
                svg,
                "<rect x=\"{x}\" y=\"{}\" width=\"18\" height=\"11\" fill=\"{colour}\"/>",
                y - 10
            );
            x += 18;
        }

        let _ = write!(svg, "<text x=\"{}\" y=\"{y}\">all</text>", x + 6);

        // A member that is not running has no colour, so the background shows.
        x += 48;
        let _ = write!(
            svg,
            "<rect x=\"{x}\" y=\"{}\" width=\"18\" height=\"11\" fill=\"none\" stroke=\"{FAINT_TEXT_COLOUR}\"/>\
             <text x=\"{}\" y=\"{y}\">not running</text>",
            y - 10,
            x + 24
        );

        if !self.splits.is_empty() {
            x += 116;
            draw_partition_line(&format!("M{x} {}h18", y - 4), svg);
            let _ = write!(svg, "<text x=\"{}\" y=\"{y}\">partition</text>", x + 24);
        }

        let _ = writeln!(
            svg,
            "<text x=\"{}\" y=\"{y}\" text-anchor=\"end\">{}</text></g>",
            LEFT + COLUMNS,
            escaped(self.note)
        );
    }
}

fn draw_partition_line(path: &str, svg: &mut String) {
    let _ = writeln!(
        svg,
        "<path d=\"{path}\" stroke=\"{TEXT_COLOUR}\" stroke-width=\"3\" stroke-dasharray=\"7 4\"/>"
    );
}

fn draw_caption(group: &Range<usize>, x: usize, y: usize, svg: &mut String) {
    let _ = writeln!(
        svg,
        "<g fill=\"{BACKGROUND}\" font-weight=\"bold\" text-anchor=\"middle\">\
         <text x=\"{x}\" y=\"{}\">n{} to n{} see</text>\
         <text x=\"{x}\" y=\"{}\">only each other</text></g>",
        y - 3,
        group.start + 1,
        group.end,
        y + 13
    );
}

/// Returns the column of `at`, on an axis where `columns` columns span the time up to `end`.
fn column(at: Time, end: Time, columns: usize) -> usize {
    let at = u128::from(at.as_nanos());
    let end = u128::from(end.as_nanos().max(1));
    usize::try_from(at * columns as u128 / end).unwrap_or(columns).min(columns)
}

/// Returns a process's member count at the end of each column.
fn by_column(row: &[(Time, usize)], end: Time, columns: usize) -> Vec<usize> {
    let mut counts = Vec::with_capacity(columns);
    let mut current = 0;
    for (at, seen) in row {
        counts.resize(column(*at, end, columns).min(columns - 1), current);
        current = *seen;
    }
    counts.resize(columns, current);
    counts
}

/// Returns the [`level`] of each row in each column, or `None` while the process is not a member.
pub(super) fn levels(
    rows: &[Vec<(Time, usize)>],
    reach: &Reach,
    end: Time,
    columns: usize,
) -> Vec<Vec<Option<usize>>> {
    let seen: Vec<Vec<usize>> = rows.iter().map(|row| by_column(row, end, columns)).collect();
    let mut levels = vec![vec![None; columns]; rows.len()];

    for column in 0..columns {
        let sides = reach.sides_at(Time::from_nanos(end.as_nanos() / columns as u64 * (column as u64 + 1)));
        let side = |row: usize| sides.get(row).copied().unwrap_or(0);
        let members: Vec<usize> = (0..rows.len()).filter(|row| seen[*row][column] > 0).collect();

        let mut side_sizes = vec![0; sides.len() + 1];
        for &row in &members {
            side_sizes[side(row)] += 1;
        }
        for &row in &members {
            levels[row][column] = Some(level(seen[row][column], side_sizes[side(row)], members.len()));
        }
    }
    levels
}

/// Rates a member's view from 0 (entirely wrong) to 8 (correct), based on how many members it sees. Returns
/// [`OWN_SIDE_ONLY_LEVEL`] if it sees exactly its own side of a partition.
fn level(seen: usize, reachable: usize, running: usize) -> usize {
    if seen == reachable && reachable < running {
        return OWN_SIDE_ONLY_LEVEL;
    }

    // Seeing one member too many (after a crash) is rated the same as seeing one too few.
    let others = running.saturating_sub(1).max(1);
    let outdated = seen.abs_diff(running).min(seen.abs_diff(reachable)).min(others);
    (others - outdated) * (LEVELS - 1) / others
}

/// Appends each cell of a row to the SVG path for its colour. Equal adjacent cells become one rectangle.
pub(super) fn draw_row(
    row: &[Option<usize>],
    (left, top): (usize, usize),
    row_height: usize,
    paths: &mut [String],
) {
    let mut x = left;
    for run in row.chunk_by(|previous, next| previous == next) {
        if let Some(level) = run[0] {
            let width = run.len();
            let _ = write!(paths[level], "M{x} {top}h{width}v{row_height}h-{width}z");
        }
        x += run.len();
    }
}

/// Draws the cells, with one path per colour.
fn draw_cells(levels: &[Vec<Option<usize>>], row_height: usize, svg: &mut String) {
    let mut paths = [const { String::new() }; LEVELS];
    for (row, levels) in levels.iter().enumerate() {
        draw_row(levels, (LEFT, TOP + row * row_height), row_height, &mut paths);
    }
    svg.push_str("<g shape-rendering=\"crispEdges\">\n");
    for (path, colour) in paths.iter().zip(COLOURS).filter(|(path, _)| !path.is_empty()) {
        let _ = writeln!(svg, "<path fill=\"{colour}\" d=\"{path}\"/>");
    }
    svg.push_str("</g>\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map<'a>(rows: &'a [Vec<(Time, usize)>], splits: &'a [Split]) -> HeatMap<'a> {
        HeatMap { title: "a < b", note: "n", end: Time::from_secs(10), rows, events: &[], splits }
    }

    #[test]
    fn view_is_shown_as_inaccurate_until_a_crash_is_detected() {
        let start = Time::ZERO;
        let crash = Time::from_secs(4);
        let noticed = Time::from_secs(6);
        let rows = [vec![(start, 2), (noticed, 1)], vec![(start, 2), (crash, 0)]];
        let levels = levels(&rows, &Reach::default(), Time::from_secs(10), COLUMNS);

        let row: Vec<Option<usize>> =
            levels[0].chunk_by(|previous, next| previous == next).map(|run| run[0]).collect();
        assert_eq!(row, [Some(8), Some(0), Some(8)]);
        assert_eq!(levels[1].last(), Some(&None), "a crashed member has no colour");
    }

    #[test]
    fn partition_caption_is_omitted_when_it_would_be_wrong_or_too_large() {
        let draw = |seen: usize| {
            let rows = vec![vec![(Time::ZERO, 2), (Time::from_secs(2), seen)]; 2];
            let groups = vec![0..1, 1..2];
            let split = Split { from: Time::from_secs(1), until: Some(Time::from_secs(9)), groups };
            map(&rows, &[split]).draw()
        };

        assert!(!draw(2).contains("only each other"));
        assert!(!draw(1).contains("only each other"), "two rows have no room for it");
        assert!(draw(1).contains("a &lt; b"));
    }
}
