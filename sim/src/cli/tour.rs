//! The tour: one cluster goes through several faults, under all checks.

mod recorder;
mod screen;
mod steps;

use std::io::{self, Write};
use std::path::PathBuf;

use crate::Violation;
use crate::checks;
use crate::faults::trial::hash_text;
use crate::report::Views;

use super::output::OutputFile;
use super::{Exit, Failure};
use screen::{BAD, GOOD, paragraph};
use steps::{NODES, Tour};

#[derive(Debug, clap::Args)]
#[group(id = "tour")]
pub(super) struct Arguments {
    /// The seed of the tour
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Write an SVG image to this file that shows which members see each other over time
    #[arg(long, value_name = "FILE")]
    pub(super) svg: Option<PathBuf>,
    /// List each check of the tour and its result
    #[arg(long)]
    pub(super) checks: bool,
}

pub(super) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let Arguments { seed, svg, checks } = arguments;
    let svg_file = svg.as_deref().map(OutputFile::open).transpose()?;
    let views = Views::default();
    let mut tour = Tour::new(*seed, views.clone());

    let intro = format!(
        "A cluster of {NODES} members runs in this process, in virtual time. Links have a delay of 1 \
         to 10 ms and lose 5 % of all datagrams. The last column shows how many members each member \
         considers alive."
    );
    paragraph(out, &intro)?;
    writeln!(out)?;
    screen::heading(out)?;

    let violation = tour.run(out)?;
    if let Some(svg_file) = svg_file {
        let title = "A network partition splits the cluster, which recovers when it heals.";
        svg_file.write(&views.picture(title, &format!("bruit-sim, seed {seed}"), tour.sim().now()))?;
    }

    writeln!(out)?;
    print_verdict(violation.as_ref(), out)?;
    if *checks {
        list_checks(violation.as_ref(), out)?;
    }

    writeln!(out)?;
    print_summary(&tour, *seed, out)?;
    writeln!(out)?;
    if let Some(path) = svg {
        paragraph(out, &format!("The image was written to {}.", path.display()))?;
        writeln!(out)?;
    }
    print_next_steps(*seed, out)?;
    Ok(if violation.is_some() { Exit::Violated } else { Exit::Passed })
}

/// Prints one line for all checks, and the violation if there is one.
fn print_verdict(violation: Option<&Violation>, out: &mut impl Write) -> io::Result<()> {
    let count = checks::promises().len();
    let Some(violation) = violation else {
        return writeln!(out, "{GOOD}✓{GOOD:#} {count} checks ran at every step, and all passed.");
    };
    writeln!(out, "{BAD}✗{BAD:#} {count} checks ran at every step, and one FAILED:")?;
    paragraph(out, &format!("VIOLATION {violation}"))
}

/// Prints each check and its result, in two columns.
fn list_checks(violation: Option<&Violation>, out: &mut impl Write) -> io::Result<()> {
    let promises: Vec<(&str, &str)> = checks::promises().collect();
    let (left, right) = promises.split_at(promises.len().div_ceil(2));
    let width = left.iter().map(|(_, promise)| promise.chars().count()).max().unwrap_or(0);

    let mark = |id: &str| {
        let failed = violation.is_some_and(|violation| violation.check == id);
        let (style, mark) = if failed { (BAD, "✗") } else { (GOOD, "✓") };
        format!("{style}{mark}{style:#}")
    };

    for (row, (id, promise)) in left.iter().enumerate() {
        match right.get(row) {
            Some((other, second)) => {
                writeln!(out, "{} {promise:<width$} {} {second}", mark(id), mark(other))?;
            }
            None => writeln!(out, "{} {promise}", mark(id))?,
        }
    }
    Ok(())
}

fn print_summary(tour: &Tour, seed: u64, out: &mut impl Write) -> io::Result<()> {
    let sim = tour.sim();
    let counters = tour.sim().cluster().counters();
    let seconds = (sim.now().as_millis() / 1_000).max(1);
    let rate = counters.sent_bytes / u64::from(NODES) / seconds;
    let text = format!(
        "In these {seconds} s each member sent {rate} bytes per second on average. {} of {} datagrams \
         were lost, including those dropped by the partition.",
        counters.dropped_all(),
        counters.sent,
    );
    paragraph(out, &text)?;

    let hash = hash_text(sim.trace_hash());
    paragraph(out, &format!("Seed {seed} reproduces this run on any machine. Its trace hash is {hash}."))
}

fn print_next_steps(seed: u64, out: &mut impl Write) -> io::Result<()> {
    let another = format!("--seed {}", seed.wrapping_add(1));
    writeln!(out, "Try next:")?;
    for (command, description) in [
        (another.as_str(), "a different run"),
        ("--checks", "the list of checks"),
        ("--svg cut.svg", "this run as an image"),
        ("run partition-heals", "a three-way partition"),
    ] {
        writeln!(out, "  cargo run --bin bruit-sim -- {command:<21} {description}")?;
    }
    writeln!(out, "  cargo run --release -p bruit-rig -- sweep          random faults, optimised")?;
    writeln!(out, "  open docs/playground.html in a browser             inject faults by hand")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_check_is_marked_in_the_tour_output() {
        let text = "a reason of many words ".repeat(10);
        let violation = Violation::new("CM7", bruit_core::Time::ZERO, text);
        let mut out = anstream::StripStream::new(Vec::new());
        print_verdict(Some(&violation), &mut out).expect("writing to a Vec cannot fail");
        list_checks(Some(&violation), &mut out).expect("writing to a Vec cannot fail");

        let out = String::from_utf8(out.into_inner()).expect("the text is UTF-8");
        assert!(out.contains("✗ connected members agree") && out.matches('✗').count() == 2, "{out}");
        assert!(out.contains("VIOLATION CM7 at 0.000s"), "{out}");
        assert!(out.lines().all(|line| line.chars().count() <= screen::WIDTH), "{out}");
    }
}
