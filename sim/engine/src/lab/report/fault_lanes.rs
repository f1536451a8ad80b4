//! Draws the faults of one point as they happened: a shade behind the plot, and below it a lane for each fault.

use maud::{Html, html};
use tidelog_html::escape;

use super::RunResult;
use super::axis::LEFT;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::faults::LabTarget;
use crate::scenario::lab::values::show_duration;
use crate::world::lab::measurements::FaultPeriod;

/// The most lanes of a chart, and the most seeds that get a row in each.
const LANES_MAX: usize = 12;
pub(super) const ROWS_MAX: usize = 10;
/// The heights of a lane, of its caption and of all its rows, in pixels.
const LANE_HEIGHT: u64 = 29;
const CAPTION_HEIGHT: u64 = 17;
const ROWS_HEIGHT: u64 = 10;
/// The most characters of a caption that fit.
const CAPTION_MAX: usize = 56;
/// The most victims that the tooltip of a mark names.
const VICTIMS_MAX: usize = 16;
/// The least width of a mark in a lane, in pixels.
const MARK_WIDTH_MIN: u64 = 2;

/// The faults of one point, on a horizontal axis that is `width` pixels wide and `duration` long.
pub(super) struct FaultLanes<'a> {
    runs: &'a [RunResult],
    /// The label of each lane, and whether the run chooses its victims.
    lanes: Vec<(&'a str, bool)>,
    width: u64,
    duration: u64,
}

impl<'a> FaultLanes<'a> {
    pub(super) fn new(spec: &'a LabSpec, runs: &'a [RunResult], width: u64, duration: u64) -> Self {
        let mut lanes = Vec::new();
        for fault in &spec.faults {
            let lane = (fault.label.as_str(), !matches!(fault.target, None | Some(LabTarget::Broker(_))));
            if !lanes.contains(&lane) {
                lanes.push(lane);
            }
        }
        Self { runs, lanes, width, duration }
    }

    pub(super) fn height(&self) -> u64 {
        self.lanes.len().min(LANES_MAX) as u64 * LANE_HEIGHT + u64::from(self.lanes.len() > LANES_MAX) * CAPTION_HEIGHT
    }

    /// Returns the pixels that a period covers, which are at least one.
    fn pixels(&self, period: &FaultPeriod) -> (u64, u64) {
        let pixel = |time: u64| (time * self.width + self.duration / 2) / self.duration;
        let left = pixel(period.from).min(self.width - 1);
        (left, pixel(period.to).clamp(left + 1, self.width))
    }

    /// Returns the opacity of each pixel, in percent. It is 50 with one fault in every seed, and 100 with more.
    fn opacities(&self) -> Vec<u64> {
        let mut sums = vec![0; self.width as usize];
        let mut seeds = 0;
        for run in self.runs.iter().filter(|run| run.is_valid()) {
            // The position of the only fault in each pixel, or `None` in place of it if there are several.
            let mut active: Vec<Option<Option<usize>>> = vec![None; sums.len()];
            for (position, fault) in run.measurements.faults.iter().enumerate() {
                for period in &fault.periods {
                    let (left, right) = self.pixels(period);
                    for pixel in &mut active[left as usize..right as usize] {
                        *pixel = Some(pixel.is_none_or(|only| only == Some(position)).then_some(position));
                    }
                }
            }
            for (sum, pixel) in sums.iter_mut().zip(active) {
                *sum += pixel.map_or(0_u64, |only| if only.is_some() { 50 } else { 100 });
            }
            seeds += 1;
        }
        sums.iter_mut().for_each(|sum| *sum = sum.div_ceil(seeds.max(1)));
        sums
    }

    /// Shades a plot from `top` to `bottom`.
    pub(super) fn shade(&self, top: u64, bottom: u64) -> Html {
        let opacities = self.opacities();
        let mut stretches = Vec::new();
        let mut left = LEFT;
        for same in opacities.chunk_by(u64::eq) {
            if same[0] > 0 {
                stretches.push([left, same.len() as u64, same[0]]);
            }
            left += same.len() as u64;
        }
        html! {
            @for [left, width, opacity] in stretches {
                rect.shade x=(left) width=(width) y=(top) height=(bottom - top) opacity=(format!("{opacity}%")) {}
            }
        }
    }

    /// Draws the lanes, from `top` downwards.
    pub(super) fn render(&self, top: u64) -> Html {
        html! {
            @for (number, &(label, is_chosen)) in (0..).zip(self.lanes.iter().take(LANES_MAX)) {
                @let rows_top = top + number * LANE_HEIGHT + CAPTION_HEIGHT;
                @let caption = escape(&self.caption(label, is_chosen)).into_owned();
                @let short: String = caption.chars().take(CAPTION_MAX).collect();
                text.fault x=(LEFT) y=(rows_top - 3) {
                    (short) @if short != caption { "…" title { (caption) } }
                }
                rect.lane x=(LEFT) width=(self.width) y=(rows_top) height=(ROWS_HEIGHT) {}
                (self.rows(label, rows_top))
            }
            @if self.lanes.len() > LANES_MAX {
                text x=(LEFT) y=(top + self.height() - 3) { (self.lanes.len() - LANES_MAX) " more have only a shade" }
            }
        }
    }

    /// Names a fault, the victims that it had, and the number of runs in which it never fired.
    fn caption(&self, label: &str, is_chosen: bool) -> String {
        let mut victims: Vec<&str> = Vec::new();
        let mut unfired = 0;
        for run in self.runs {
            let periods = periods_of(run, label);
            unfired += usize::from(periods.is_empty());
            for victim in periods.iter().filter_map(|period| period.victim.as_deref()) {
                // The label names a client that has only one instance.
                let is_named = label.ends_with(&format!(":{}", victim.trim_start_matches("producer ")));
                if is_chosen && !is_named && run.is_valid() && !victims.contains(&victim) {
                    victims.push(victim);
                }
            }
        }
        victims.sort_unstable();
        let mut caption = label.to_owned();
        if unfired > 0 {
            caption += &format!(", never fired in {unfired} of {} runs", self.runs.len());
        }
        if !victims.is_empty() {
            caption += &format!(" ({})", victims.join(", ").replace(", broker ", ", "));
        }
        caption
    }

    /// Draws a row for each seed.
    fn rows(&self, label: &str, top: u64) -> Html {
        let runs: Vec<&RunResult> = self.runs.iter().filter(|run| run.is_valid()).take(ROWS_MAX).collect();
        let y = |row: usize| top + row as u64 * ROWS_HEIGHT / runs.len() as u64;
        html! {
            @for (row, run) in runs.iter().enumerate() {
                // Periods with the same pixels share a mark, which bounds the size of the page.
                @let periods = periods_of(run, label);
                @for same in periods.chunk_by(|one, next| self.pixels(one) == self.pixels(next)) {
                    @let period = same[0];
                    @let (left, right) = self.pixels(period);
                    rect.period x=(LEFT + left) width=(MARK_WIDTH_MIN.max(right - left)) y=(y(row))
                        height=(y(row + 1) - y(row)) {
                        title {
                            "Seed " (run.outcome.seed) ": "
                            @for period in same.iter().take(VICTIMS_MAX) {
                                @if let Some(victim) = &period.victim { (escape(victim)) ", " }
                            }
                            (show_duration(period.from))
                            @if period.to > period.from { " to " (show_duration(period.to)) }
                        }
                    }
                }
            }
        }
    }
}

fn periods_of<'a>(run: &'a RunResult, label: &str) -> Vec<&'a FaultPeriod> {
    let mut periods = Vec::new();
    for fault in &run.measurements.faults {
        if fault.label == label {
            periods.extend(&fault.periods);
        }
    }
    periods
}
