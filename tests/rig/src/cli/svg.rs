//! Renders figures as SVG: vertically stacked panels, each with two axes and several series. The output is
//! deterministic.

use core::fmt::Write as _;

pub(crate) use bruit_sim::report::svg::{Axis, Scale};
use bruit_sim::report::svg::{escaped, opening};

/// A panel of a figure.
#[derive(Clone, Debug)]
pub(crate) struct Panel {
    pub(crate) title: String,
    pub(crate) x: Axis,
    pub(crate) y: Axis,
    pub(crate) series: Vec<Series>,
}

/// A series of points.
#[derive(Clone, Debug)]
pub(crate) struct Series {
    pub(crate) name: String,
    pub(crate) mark: Mark,
    pub(crate) points: Vec<(f64, f64)>,
    /// The confidence interval of each point, or empty if the series has no intervals.
    pub(crate) bands: Vec<(f64, f64)>,
}

/// The way in which the points of a series are drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    Line,
    Dots,
    Both,
}

const WIDTH: f64 = 760.0;
const HEIGHT: f64 = 340.0;
/// The space for labels: left, right, above and below.
const MARGINS: [f64; 4] = [72.0, 200.0, 34.0, 48.0];
/// The Okabe-Ito palette, which remains distinguishable with colour blindness.
const COLOURS: [&str; 7] = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000"];

/// Draws a figure.
pub(crate) fn figure(panels: &[Panel]) -> String {
    let mut svg = opening(WIDTH, HEIGHT * panels.len() as f64, 12);
    svg.push_str("<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n");
    for (number, panel) in panels.iter().enumerate() {
        let _ = writeln!(svg, "<g transform=\"translate(0 {})\">", HEIGHT * number as f64);
        panel.draw(&mut svg);
        svg.push_str("</g>\n");
    }
    svg.push_str("</svg>\n");
    svg
}

impl Panel {
    fn to_pixels(&self, x: f64, y: f64) -> (f64, f64) {
        let [left, right, above, below] = MARGINS;
        let width = WIDTH - left - right;
        let height = HEIGHT - above - below;
        (left + width * self.x.place(x), above + height * (1.0 - self.y.place(y)))
    }

    fn draw(&self, svg: &mut String) {
        let _ = writeln!(
            svg,
            "<text x=\"{}\" y=\"20\" font-weight=\"bold\">{}</text>",
            MARGINS[0],
            escaped(&self.title)
        );
        self.draw_axes(svg);

        for (number, series) in self.series.iter().enumerate() {
            let colour = COLOURS[number % COLOURS.len()];
            self.draw_series(series, colour, svg);

            let y = MARGINS[2] + 14.0 + 18.0 * number as f64;
            let x = WIDTH - MARGINS[1] + 16.0;
            let _ = writeln!(
                svg,
                "<circle cx=\"{x}\" cy=\"{:.1}\" r=\"4\" fill=\"{colour}\"/><text x=\"{}\" y=\"{y}\">{}</text>",
                y - 4.0,
                x + 10.0,
                escaped(&series.name)
            );
        }
    }

    fn draw_axes(&self, svg: &mut String) {
        let (x0, y0) = self.to_pixels(self.x.from, self.y.from);
        let (x1, y1) = self.to_pixels(self.x.to, self.y.to);

        for (value, label) in self.x.ticks() {
            let x = self.to_pixels(value, self.y.from).0;
            let _ = writeln!(
                svg,
                "<path d=\"M{x:.1} {y0:.1}V{y1:.1}\" stroke=\"#ddd\"/><text x=\"{x:.1}\" y=\"{:.1}\" \
                 text-anchor=\"middle\">{label}</text>",
                y0 + 16.0
            );
        }

        for (value, label) in self.y.ticks() {
            let y = self.to_pixels(self.x.from, value).1;
            let _ = writeln!(
                svg,
                "<path d=\"M{x0:.1} {y:.1}H{x1:.1}\" stroke=\"#ddd\"/><text x=\"{:.1}\" y=\"{:.1}\" \
                 text-anchor=\"end\">{label}</text>",
                x0 - 6.0,
                y + 4.0
            );
        }

        let _ = writeln!(
            svg,
            "<path d=\"M{x0:.1} {y1:.1}V{y0:.1}H{x1:.1}\" fill=\"none\" stroke=\"black\"/>\
             <text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{}</text>\
             <text transform=\"translate(16 {:.1}) rotate(-90)\" text-anchor=\"middle\">{}</text>",
            (x0 + x1) / 2.0,
            y0 + 36.0,
            escaped(self.x.label),
            (y0 + y1) / 2.0,
            escaped(self.y.label)
        );
    }

    fn draw_series(&self, series: &Series, colour: &str, svg: &mut String) {
        let pixels: Vec<(f64, f64)> = series.points.iter().map(|(x, y)| self.to_pixels(*x, *y)).collect();
        for ((x, _), (low, high)) in series.points.iter().zip(&series.bands) {
            let (_, high) = self.to_pixels(*x, *high);
            let (x, low) = self.to_pixels(*x, *low);
            let _ = writeln!(svg, "<path d=\"M{x:.1} {low:.1}V{high:.1}\" stroke=\"{colour}\"/>");
        }

        if series.mark != Mark::Dots {
            let points: Vec<String> = pixels.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
            let points = points.join(" ");
            let _ = writeln!(svg, "<polyline points=\"{points}\" fill=\"none\" stroke=\"{colour}\"/>");
        }

        if series.mark != Mark::Line {
            for (x, y) in pixels {
                let _ = writeln!(svg, "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3\" fill=\"{colour}\"/>");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn axis(from: f64, to: f64, scale: Scale) -> Axis {
        Axis { label: "a < b", from, to, scale }
    }

    #[test]
    fn figure_with_special_characters_is_well_formed_svg() {
        let points = vec![(1.0, 1.0), (2.0, 0.0)];
        let series = Series { name: "s & t".into(), mark: Mark::Both, points, bands: vec![(0.1, 1.0)] };
        let x = axis(0.0, 2.0, Scale::Linear);
        let y = axis(1e-6, 1.0, Scale::Logarithmic);
        let svg = figure(&[Panel { title: "t".into(), x, y, series: vec![series] }]);

        assert!(svg.starts_with("<svg") && svg.trim_end().ends_with("</svg>"));
        assert!(svg.contains("s &amp; t") && svg.contains("a &lt; b"));
        assert_eq!(svg.matches("<g ").count(), svg.matches("</g>").count());
        assert!(!svg.contains("NaN") && !svg.contains("inf"), "zero lies at the lower end");
    }
}
