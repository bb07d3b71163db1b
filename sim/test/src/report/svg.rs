//! SVG helpers that all figures share: axes and text escaping.

use core::fmt::Display;

/// An axis from one value to another.
#[derive(Clone, Copy, Debug)]
pub struct Axis {
    pub label: &'static str,
    pub from: f64,
    pub to: f64,
    pub scale: Scale,
}

/// The scale of an axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scale {
    Linear,
    /// A base-10 logarithmic scale. Zero and negative values are placed at the lower end.
    Logarithmic,
}

/// The powers of ten that axes can show.
const AXIS_EXPONENTS: core::ops::RangeInclusive<i32> = -40..=12;

impl Axis {
    /// Returns the position of a value on the axis, from 0 to 1.
    #[must_use]
    pub fn place(self, value: f64) -> f64 {
        let scaled = |value: f64| match self.scale {
            Scale::Linear => value,
            Scale::Logarithmic => value.max(f64::MIN_POSITIVE).log10(),
        };
        let from = scaled(self.from);
        let to = scaled(self.to);
        ((scaled(value) - from) / (to - from)).clamp(0.0, 1.0)
    }

    /// Returns the values to label: about six values on a linear axis, or the powers of ten on a logarithmic
    /// axis.
    #[must_use]
    pub fn ticks(self) -> Vec<(f64, String)> {
        match self.scale {
            Scale::Linear => {
                let step = step((self.to - self.from) / 6.0);
                let first = (self.from / step).ceil();
                let values = (0..20).map(|number| (first + f64::from(number)) * step);
                values
                    .take_while(|value| *value <= self.to + step / 1e6)
                    .map(|v| (v, format_tick(v)))
                    .collect()
            }
            Scale::Logarithmic => {
                let powers = AXIS_EXPONENTS.map(|power| (power, 10_f64.powi(power)));
                let within = |value: f64| value > self.from * 0.999 && value < self.to * 1.001;
                let powers: Vec<(i32, f64)> = powers.filter(|(_, value)| within(*value)).collect();
                let stride = (powers.len() / 8).max(1);
                let labelled = powers.iter().rev().step_by(stride);
                labelled.map(|(power, value)| (*value, format!("1e{power}"))).collect()
            }
        }
    }
}

/// The smallest step of 1, 2 or 5 times a power of ten that is at least `min`.
fn step(min: f64) -> f64 {
    let power =
        AXIS_EXPONENTS.rev().map(|power| 10_f64.powi(power)).find(|power| *power <= min).unwrap_or(1.0);
    let fitting = [1.0, 2.0, 5.0].iter().map(|factor| factor * power).find(|step| *step >= min);
    fitting.unwrap_or(10.0 * power)
}

fn format_tick(value: f64) -> String {
    let text = format!("{value:.3}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Escapes text for SVG and HTML.
#[must_use]
pub fn escaped(text: &str) -> String {
    // XML cannot represent control characters or these two noncharacters.
    let text = bruit_core::text::escaped_lines(text).replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Returns the opening of an SVG file.
pub fn opening(width: impl Display, height: impl Display, font_size: u32) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         viewBox=\"0 0 {width} {height}\" font-family=\"Arial, Helvetica, sans-serif\" \
         font-size=\"{font_size}\">\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn axis(from: f64, to: f64, scale: Scale) -> Axis {
        Axis { label: "a < b", from, to, scale }
    }

    #[test]
    fn ticks_are_round_numbers_within_the_axis() {
        let labels = |axis: Axis| axis.ticks().into_iter().map(|tick| tick.1).collect::<Vec<_>>().join(" ");
        assert_eq!(labels(axis(0.0, 100.0, Scale::Linear)), "0 20 40 60 80 100");
        assert_eq!(labels(axis(0.0, 0.1, Scale::Linear)), "0 0.02 0.04 0.06 0.08 0.1");
        assert_eq!(labels(axis(1e-3, 1.0, Scale::Logarithmic)), "1e0 1e-1 1e-2 1e-3");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escaped("<\u{1b}[31m"), "&lt;\\u{1b}[31m");
    }
}
