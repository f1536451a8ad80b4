//! The tables of means and of differences on a page.

use maud::{Html, html};

use super::comparison::{Comparison, Finding};
use super::samples::{Quantity, Sample};

/// The most columns of one table. More get another table.
const COLUMNS_MAX: usize = 6;
/// The most comparisons on a page.
const COMPARISONS_MAX: usize = 48;

pub(super) fn means(samples: &[Sample], quantities: &[Quantity]) -> Html {
    html! {
        section #means {
            h2 { "Mean and 95% interval of each measure" }
            p.muted { "A row with “> 0” is the share of the runs in which that count is above 0." }
            @for samples in samples.chunks(COLUMNS_MAX) {
                div.scrolls tabindex="0" {
                    table.results {
                        thead { tr { th { "Measure" } @for sample in samples { th.number { (heading(sample)) } } } }
                        tbody {
                            @for &quantity in quantities {
                                tr { (row_heading(quantity)) @for sample in samples { (mean(sample, quantity)) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Names a point with a line for each swept key.
pub(super) fn heading(sample: &Sample) -> Html {
    html! {
        @if sample.settings.is_empty() { "All seeds" }
        @for part in sample.name_parts() { div { (part) } }
    }
}

fn row_heading(quantity: Quantity) -> Html {
    html! { th scope="row" title=(quantity.measure.about()) { (quantity.name()) } }
}

fn mean(sample: &Sample, quantity: Quantity) -> Html {
    html! {
        td.number {
            @if let Some(estimate) = sample.mean(quantity) {
                (quantity.describe(estimate))
                @if estimate.count < sample.runs.len() {
                    div.muted { "in " (estimate.count) " of " (sample.runs.len()) " runs" }
                }
            }
        }
    }
}

pub(super) fn differences(comparisons: &[Comparison]) -> Html {
    if comparisons.is_empty() {
        return html! {};
    }
    html! {
        section #differences {
            h2 { "Mean difference and 95% interval, paired by seed" }
            p.muted {
                "A measure that is equal in every pair has no row. "
                "Of 20 measures that do not really differ, about one is marked as higher or lower by chance."
            }
            @for shown in comparisons[..comparisons.len().min(COMPARISONS_MAX)].chunks(COLUMNS_MAX) {
                div.scrolls tabindex="0" { (difference_table(shown)) }
            }
            @if comparisons.len() > COMPARISONS_MAX { p.muted { "The other pairs are in the CSV file." } }
        }
    }
}

fn difference_table(comparisons: &[Comparison]) -> Html {
    let differs = |row: usize| comparisons.iter().any(|it| it.differences[row].finding != Finding::Equal);
    let rows = &comparisons[0].differences;
    html! {
        table.results {
            thead {
                tr {
                    th { "Measure" }
                    @for comparison in comparisons {
                        th.number {
                            @for part in &comparison.point { div { (part) } }
                            div.baseline { "against " (comparison.short_baseline()) }
                        }
                    }
                }
            }
            tbody {
                @for (row, first) in rows.iter().enumerate() {
                    @if differs(row) {
                        tr { (row_heading(first.quantity)) @for it in comparisons { (difference(it, row)) } }
                    }
                }
                @if !(0..rows.len()).any(differs) {
                    tr { td colspan=(comparisons.len() + 1) { "The seeds cannot tell them apart in any measure." } }
                }
            }
        }
    }
}

fn difference(comparison: &Comparison, row: usize) -> Html {
    let difference = &comparison.differences[row];
    html! {
        td.number {
            @match difference.finding {
                Finding::Higher | Finding::Lower => {
                    b { (difference.describe()) } " " span.badge.info { (difference.conclusion()) }
                }
                Finding::Unclear => { (difference.describe()) div.muted { (difference.conclusion()) } }
                Finding::Equal | Finding::Unpaired => { span.muted { (difference.conclusion()) } }
            }
            span.muted { (comparison.shortfall(difference)) }
        }
    }
}
