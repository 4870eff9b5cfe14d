//! Plots as SVG. They are as wide as the page, with text that can be read on a phone.

use std::fmt::Write as _;

use vaultaire_proto::prices::calendar::Date;

use crate::text::{escaped, grouped};

/// In units of the drawing, which is scaled to the width of the page.
const WIDTH: f64 = 480.0;
const HEIGHT: f64 = 270.0;
const LEFT: f64 = 62.0;
const RIGHT: f64 = 12.0;
const TOP: f64 = 10.0;
const BOTTOM: f64 = 28.0;

/// The approximate number of marks on an axis.
const MARKS: f64 = 5.0;

/// A line over days, or a dot if there is only one point.
#[derive(Clone, Debug)]
pub struct Line {
    pub name: String,
    pub colour: usize,
    /// Days since the first one, and dollars.
    pub points: Vec<(f64, f64)>,
}

/// A predicted probability and the share that came true.
#[derive(Clone, Debug)]
pub struct Dot {
    pub at: (f64, f64),
    /// Relative to the largest dot.
    pub size: f64,
    pub title: String,
}

/// The ranges of values that the axes cover.
struct Frame {
    x: (f64, f64),
    y: (f64, f64),
}

impl Frame {
    fn x(&self, value: f64) -> f64 {
        LEFT + (value - self.x.0) / (self.x.1 - self.x.0) * (WIDTH - LEFT - RIGHT)
    }

    fn y(&self, value: f64) -> f64 {
        HEIGHT - BOTTOM - (value - self.y.0) / (self.y.1 - self.y.0) * (HEIGHT - TOP - BOTTOM)
    }

    fn draw_grid_line(&self, text: &mut String, value: f64, label: &str) {
        let y = self.y(value);
        let class = if value == 0.0 { "zero" } else { "grid" };
        let _ = writeln!(
            text,
            "<line class=\"{class}\" x1=\"{LEFT}\" x2=\"{}\" y1=\"{y:.1}\" y2=\"{y:.1}\"/><text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{label}</text>",
            WIDTH - RIGHT,
            LEFT - 6.0,
            y + 4.0,
        );
    }

    fn draw_x_label(&self, text: &mut String, value: f64, label: &str) {
        let _ = writeln!(
            text,
            "<text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{label}</text>",
            self.x(value),
            HEIGHT - 8.0
        );
    }

    fn draw_line(&self, line: &Line) -> String {
        let (colour, title) = (line.colour, escaped(&line.name));
        let place = |(x, y): &(f64, f64)| (self.x(*x), self.y(*y));
        if let [only] = &line.points[..] {
            let (x, y) = place(only);
            return format!(
                "<circle class=\"c{colour}\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"4\"><title>{title}</title></circle>\n"
            );
        }
        let points = line.points.iter().map(place).map(|(x, y)| format!("{x:.1},{y:.1}"));
        let points = points.collect::<Vec<_>>().join(" ");
        format!(
            "<polyline class=\"c{colour}\" points=\"{points}\"><title>{title}</title></polyline>\n"
        )
    }
}

/// Plots dollars over days, starting with `first_day`.
pub fn over_days(first_day: u64, lines: &[Line], what: &str) -> String {
    let points = || lines.iter().flat_map(|line| &line.points);
    let last = points().map(|point| point.0).fold(1.0, f64::max);
    let most = points().map(|point| point.1).fold(0.0, f64::max);
    let least = points().map(|point| point.1).fold(0.0, f64::min);
    let step = step(most - least);
    let (bottom, top) = ((least / step).floor(), (most / step).ceil().max(1.0));
    let frame = Frame { x: (0.0, last), y: (bottom * step, top * step) };
    let names: Vec<&str> = lines.iter().map(|line| line.name.as_str()).collect();
    let mut text = begin(&format!("{what} over time, of {}", names.join(", ")));
    let mut mark = bottom;
    while mark <= top {
        frame.draw_grid_line(&mut text, mark * step, &amount(mark * step, step));
        mark += 1.0;
    }
    // Labels at the edges would be cut off.
    let mut days = [0.1, 0.37, 0.64, 0.91].map(|part| (last * part).floor()).to_vec();
    days.dedup();
    for day in days {
        frame.draw_x_label(&mut text, day, &Date::of_day(first_day + day as u64).to_string());
    }
    for line in lines {
        text += &frame.draw_line(line);
    }
    text + "</svg>\n"
}

/// Smaller probabilities are drawn here.
const CHANCE_MIN: f64 = 1e-4;

/// Plots predicted probabilities against the shares that came true, on logarithmic axes.
pub fn chances(dots: &[Dot]) -> String {
    let place = |chance: f64| chance.max(CHANCE_MIN).log10();
    let frame = Frame { x: (place(0.0), 0.0), y: (place(0.0), 0.0) };
    let mut text = begin("predicted probability and observed frequency of reads");
    for (chance, label) in
        [(1e-4, "0.01 %"), (1e-3, "0.1 %"), (1e-2, "1 %"), (0.1, "10 %"), (1.0, "100 %")]
    {
        frame.draw_grid_line(&mut text, place(chance), label);
        if chance > 1e-4 && chance < 1.0 {
            frame.draw_x_label(&mut text, place(chance), label);
        }
    }
    let (low, high) = (place(0.0), 0.0);
    let _ = writeln!(
        text,
        "<line class=\"zero\" x1=\"{:.1}\" y1=\"{:.1}\" x2=\"{:.1}\" y2=\"{:.1}\"/>",
        frame.x(low),
        frame.y(low),
        frame.x(high),
        frame.y(high)
    );
    for dot in dots {
        let _ = writeln!(
            text,
            "<circle cx=\"{:.1}\" cy=\"{:.1}\" r=\"{:.1}\"><title>{}</title></circle>",
            frame.x(place(dot.at.0)),
            frame.y(place(dot.at.1)),
            3.0 + 7.0 * dot.size,
            escaped(&dot.title)
        );
    }
    text + "</svg>\n"
}

fn begin(what: &str) -> String {
    let what = escaped(what);
    format!("<svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" aria-label=\"{what}\">\n")
}

/// One, two or five times a power of ten.
fn step(range: f64) -> f64 {
    let about = (range / MARKS).max(1e-9);
    let power = 10.0_f64.powf(about.log10().floor());
    let times = [1.0, 2.0, 5.0].into_iter().find(|times| times * power >= about);
    times.unwrap_or(10.0) * power
}

/// Dollars, with as many digits as the distance of the marks requires.
fn amount(value: f64, step: f64) -> String {
    let digits = (-step.log10().floor()).clamp(0.0, 9.0) as usize;
    let sign = if value < 0.0 { "-" } else { "" };
    match value.abs() {
        value if step >= 1e6 => format!("{sign}${:.0}M", value / 1e6),
        value if step >= 1e3 => format!("{sign}${:.0}k", value / 1e3),
        value if step >= 1.0 => format!("{sign}${}", grouped(value.round() as i128)),
        value => format!("{sign}${value:.digits$}"),
    }
}
