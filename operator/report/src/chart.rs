//! Draws SVG charts over the time of a run, with axes, a band for each fault, and a line for each series.

use std::fmt::Write as _;

use maud::{Markup, html};

/// The chart's size and margins in SVG units. The page scales the chart.
const WIDTH: f64 = 760.0;
const HEIGHT: f64 = 240.0;
const LEFT: f64 = 56.0;
const RIGHT: f64 = 12.0;
const TOP: f64 = 22.0;
const BOTTOM: f64 = 28.0;
/// The maximum number of lines for which a legend is shown.
const NAMED: usize = 12;

/// The maximum width of a character in the name of a band.
const LETTER: f64 = 7.0;

/// One line of a chart. A point without a value is a gap.
pub struct Line {
    pub name: String,
    /// The points, each with the seconds since the start and the value.
    pub points: Vec<(f64, Option<f64>)>,
}

/// The period of a fault in seconds, which is drawn behind the lines.
pub struct Band {
    pub name: String,
    pub from: f64,
    pub to: f64,
}

pub struct Chart<'a> {
    pub title: &'a str,
    pub unit: &'a str,
    /// The duration of the run in seconds.
    pub lasts: f64,
    /// Whether the axis begins at 0. Otherwise it begins at a round number below the lowest value.
    pub is_from_zero: bool,
    pub lines: Vec<Line>,
    /// A second line for each of `lines`, in the same colour, or nothing.
    pub dashed: Vec<Line>,
    pub bands: &'a [Band],
}

impl Chart<'_> {
    /// Renders the chart. The result is empty if no line has a value.
    pub fn render(&self) -> Markup {
        let values = || {
            self.lines
                .iter()
                .chain(&self.dashed)
                .flat_map(|line| &line.points)
                .filter_map(|(_, value)| *value)
        };
        if values().next().is_none() {
            return html! {};
        }
        let highest = values().fold(0.0, f64::max);
        let bottom = if self.is_from_zero { 0.0 } else { floor(values().fold(highest, f64::min), highest) };
        // The steps of an axis of heights are whole numbers.
        let axis = round((highest - bottom).max(if self.is_from_zero { 0.0 } else { 3.0 }));
        let lasts = self.lasts.max(1.0);
        let x = |seconds: f64| LEFT + (WIDTH - LEFT - RIGHT) * (seconds / lasts).clamp(0.0, 1.0);
        let y = |value: f64| {
            HEIGHT - BOTTOM - (HEIGHT - TOP - BOTTOM) * ((value - bottom) / axis.0).clamp(0.0, 1.0)
        };
        let (named, unnamed) = named(self.bands, x);
        html! {
            figure {
                figcaption { (self.title) @if !self.unit.is_empty() { span.unit { " " (self.unit) } } }
                svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } width=(WIDTH) font-size="12" role="img" aria-label=(self.title) {
                    @for band in self.bands {
                        rect.band x=(x(band.from)) y=(TOP) width=((x(band.to) - x(band.from)).max(1.0))
                            height=(HEIGHT - TOP - BOTTOM) fill="#f3b23c40" { title { (band.name) } }
                    }
                    @for (left, band) in named {
                        text.bandname x=(left) y=(TOP - 6.0) { (band.name) }
                    }
                    @for tick in ticks(axis).into_iter().map(|tick| bottom + tick) {
                        line.grid x1=(LEFT) x2=(WIDTH - RIGHT) y1=(y(tick)) y2=(y(tick)) stroke="#d9dfe7" {}
                        text.tick x=(LEFT - 6.0) y=(y(tick) + 4.0) text-anchor="end" { (number(tick)) }
                    }
                    @for tick in ticks(round(lasts)).into_iter().filter(|tick| *tick <= lasts) {
                        text.tick x=(x(tick)) y=(HEIGHT - BOTTOM + 18.0) text-anchor="middle" { (number(tick)) " s" }
                    }
                    @for (place, line) in self.dashed.iter().enumerate() {
                        path.line d=(path(&line.points, x, y)) fill="none" stroke=(colour(place, self.lines.len()))
                            stroke-dasharray="3 5" { title { (line.name) } }
                    }
                    @for (place, line) in self.lines.iter().enumerate() {
                        path.line d=(path(&line.points, x, y)) fill="none" stroke=(colour(place, self.lines.len())) {
                            title { (line.name) }
                        }
                    }
                }
                @if !unnamed.is_empty() {
                    small {
                        "Also shaded:"
                        @for band in unnamed.iter().take(NAMED) { " " (band.name) " from " (number(band.from)) " s." }
                        @if unnamed.len() > NAMED { " The timeline has " (unnamed.len() - NAMED) " more." }
                    }
                }
                @if self.lines.len() > 1 && self.lines.len() <= NAMED {
                    p.legend {
                        @for (place, line) in self.lines.iter().enumerate() {
                            span {
                                svg width="16" height="8" { rect width="12" height="3" y="2" fill=(colour(place, self.lines.len())) {} }
                                (line.name)
                            }
                            " "
                        }
                    }
                }
            }
        }
    }
}

/// Returns the bands that have room for their names, each with the place of its name, and then the others. The names
/// of repeated or overlapping faults would otherwise cover each other.
fn named(bands: &[Band], x: impl Fn(f64) -> f64) -> (Vec<(f64, &Band)>, Vec<&Band>) {
    let mut sorted: Vec<&Band> = bands.iter().collect();
    sorted.sort_by(|a, b| a.from.total_cmp(&b.from));
    let (mut named, mut unnamed, mut free) = (Vec::new(), Vec::new(), 0.0);
    for band in sorted {
        let width = LETTER * (band.name.len() + 1) as f64;
        let left = (x(band.from) + 4.0).min(WIDTH - width);
        if left >= free {
            named.push((left, band));
            free = left + width;
        } else {
            unnamed.push(band);
        }
    }
    (named, unnamed)
}

/// Returns the round number at which an axis for these values begins.
fn floor(lowest: f64, highest: f64) -> f64 {
    let power = 10f64.powf((highest - lowest).max(1.0).log10().floor());
    (lowest / power).floor() * power
}

fn path(points: &[(f64, Option<f64>)], x: impl Fn(f64) -> f64, y: impl Fn(f64) -> f64) -> String {
    let mut d = String::new();
    let mut pen_is_down = false;
    for (at, value) in points {
        let Some(value) = value else {
            pen_is_down = false;
            continue;
        };
        let (verb, dot) = if pen_is_down { ('L', "") } else { ('M', "h0") };
        write!(d, "{verb}{:.1} {:.1}{dot}", x(*at), y(*value)).expect("writing to a String succeeds");
        pen_is_down = true;
    }
    d
}

/// Round numbers between 1 and 10, each with the number of steps of its axis.
const ROUND: [(f64, u32); 8] =
    [(1.0, 5), (2.0, 4), (3.0, 3), (4.0, 4), (5.0, 5), (6.0, 3), (8.0, 4), (10.0, 5)];

/// Returns the smallest round number that is not below `value`, and the number of steps of its axis.
fn round(value: f64) -> (f64, u32) {
    if value <= 0.0 {
        return (1.0, 5);
    }
    let power = 10f64.powf(value.log10().floor());
    let found =
        ROUND.into_iter().map(|(round, steps)| (round * power, steps)).find(|(round, _)| *round >= value);
    found.unwrap_or((value, 5))
}

fn ticks((top, steps): (f64, u32)) -> Vec<f64> {
    (0..=steps).map(|step| top * f64::from(step) / f64::from(steps)).collect()
}

fn number(value: f64) -> String {
    if value >= 10.0 || value.fract() == 0.0 { format!("{value:.0}") } else { format!("{value:.1}") }
}

/// Returns the colour of one line. The colours are spread around the colour wheel, and are readable on light
/// and dark backgrounds.
fn colour(place: usize, of: usize) -> String {
    let hue = (210 + place * 360 / of.max(1)) % 360;
    format!("hsl({hue} 65% 48%)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axes_end_at_round_numbers() {
        for (value, end) in [(0.0, 1.0), (0.25, 0.3), (7.0, 8.0), (10.0, 10.0), (11.0, 20.0), (270.0, 300.0)]
        {
            assert!((round(value).0 - end).abs() < 1e-9, "{value} in an axis up to {}", round(value).0);
        }
        assert_eq!(ticks(round(15.0)), [0.0, 5.0, 10.0, 15.0, 20.0]);
        assert_eq!(ticks(round(54.0)), [0.0, 20.0, 40.0, 60.0]);
    }

    #[test]
    fn a_gap_lifts_the_pen_and_a_lone_point_is_a_dot() {
        let points = [(0.0, Some(1.0)), (1.0, None), (2.0, Some(2.0)), (3.0, Some(3.0))];
        assert_eq!(path(&points, |x| x, |y| y), "M0.0 1.0h0M2.0 2.0h0L3.0 3.0");
    }

    #[test]
    fn names_of_bands_do_not_cover_each_other() {
        let bands = [50.0, 0.0, 10.0].map(|from| Band { name: "crash".to_owned(), from, to: 60.0 });
        let (named, unnamed) = named(&bands, |x| x);
        assert_eq!(named.iter().map(|(_, band)| band.from).collect::<Vec<_>>(), [0.0, 50.0]);
        assert_eq!(unnamed.iter().map(|band| band.from).collect::<Vec<_>>(), [10.0]);
    }

    #[test]
    fn heights_of_an_old_chain_fill_the_axis() {
        let lines = vec![Line { name: "a".into(), points: vec![(0.0, Some(623.0)), (1.0, Some(640.0))] }];
        let chart = Chart {
            title: "t",
            unit: "",
            lasts: 1.0,
            is_from_zero: false,
            lines,
            dashed: Vec::new(),
            bands: &[],
        };
        let svg = chart.render().into_string();
        assert!(
            svg.contains(">620</text>") && svg.contains(">640</text>") && !svg.contains(">0</text>"),
            "{svg}"
        );
    }

    #[test]
    fn a_chart_without_a_value_is_left_out() {
        let lines = vec![Line { name: "a".into(), points: vec![(0.0, None)] }];
        let chart = Chart {
            title: "t",
            unit: "",
            lasts: 1.0,
            is_from_zero: true,
            lines,
            dashed: Vec::new(),
            bands: &[],
        };
        assert_eq!(chart.render().into_string(), "");
    }
}
