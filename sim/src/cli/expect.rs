//! `--expect`: the situations and faults that must occur in a campaign.
//!
//! The file is either an earlier campaign report, or a list with one name per line. In a list, `#` starts a comment.

use std::collections::BTreeSet;
use std::path::Path;

use tidelog_sim::Tally;

use super::campaign::Campaign;
use super::{near, out};

/// The contents of an `--expect` file.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Expected {
    /// Every situation that is common in this report must occur.
    Report(Box<Campaign>),
    /// Each of these situations and faults must occur in at least one seed.
    Names(BTreeSet<String>),
}

impl Expected {
    /// Reads a report or a list. Fails if a list is empty or contains an unknown name.
    pub(crate) fn load(file: &Path) -> Result<Self, String> {
        let text = out::read(file).map_err(|error| error.to_string());
        text.and_then(|text| Self::parse(&text)).map_err(|reason| format!("{}: {reason}", file.display()))
    }

    fn parse(text: &str) -> Result<Self, String> {
        if tidelog_text::json::strict(text).trim_start().starts_with('{') {
            return Ok(Self::Report(Box::new(Campaign::parse(text)?)));
        }
        let known = || Tally::situation_names().chain(Tally::fault_names());
        let mut names = BTreeSet::new();
        for (line, number) in tidelog_text::content_lines(text) {
            let name = line.split_once('#').map_or(line, |(name, _)| name).trim();
            if !known().any(|known| known == name) {
                let similar = near::nearest(name, known(), 3).join(", ");
                return Err(format!("line {number}: unknown situation or fault `{name}`; similar names: {similar}"));
            }
            names.insert(name.to_owned());
        }
        // An empty file is more likely a truncated report than a deliberately empty list.
        if names.is_empty() {
            return Err("expected a campaign report, or a list with at least one situation or fault".to_owned());
        }
        Ok(Self::Names(names))
    }

    /// The expected names that never occurred in `campaign`.
    pub(crate) fn missing_in(&self, campaign: &Campaign) -> Vec<String> {
        match self {
            Self::Report(earlier) => campaign.vanished(earlier),
            Self::Names(names) => names.iter().filter(|name| !campaign.occurred(name)).cloned().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use tidelog_sim::{Outcome, Verdict};

    use super::*;

    /// A campaign of one seed, with one kill and one compaction.
    fn campaign() -> Campaign {
        let (faults, marks) = ([("kill".to_owned(), 1)].into(), [("compacted".to_owned(), 1)].into());
        let mut campaign = Campaign::new("build".to_owned(), None);
        campaign.add(&Outcome {
            seed: 1,
            verdict: Verdict::Pass,
            trace_hash: 0,
            sim_micros: 1,
            steps: 1,
            tally: Tally { faults, marks, ..Tally::default() },
            findings: Vec::new(),
            chain: Vec::new(),
        });
        campaign
    }

    #[test]
    fn listed_names_that_never_occurred_are_missing() {
        let expected = Expected::parse("kill\nwipe\ncompacted\njournal-cut\nexam_passed\n").unwrap();
        assert_eq!(expected.missing_in(&campaign()), ["exam_passed", "journal-cut", "wipe"]);
    }

    #[test]
    fn list_may_have_a_bom_crlf_blank_lines_and_comments() {
        let expected = Expected::parse("\u{feff}kill\r\n\r\n# wipe\r\n  compacted # why\r\nkill");
        assert_eq!(expected, Ok(Expected::Names(["compacted".to_owned(), "kill".to_owned()].into())));
    }

    #[test]
    fn unknown_name_is_rejected_with_its_line_and_suggestions() {
        let error = Expected::parse("kill\n\ncompactd\n").unwrap_err();
        assert!(error.starts_with("line 3: unknown situation or fault `compactd`"), "{error}");
        assert!(error.contains("similar names: compacted, "), "{error}");
    }

    #[test]
    fn list_without_names_is_rejected() {
        assert!(Expected::parse("").is_err() && Expected::parse("# kill\n\n").is_err());
    }

    #[test]
    fn report_is_accepted_unless_truncated() {
        let text = campaign().text();
        assert_eq!(Expected::parse(&text), Ok(Expected::Report(Box::new(campaign()))));
        assert!(Expected::parse(&text[..text.len() / 2]).unwrap_err().contains("not a complete campaign report"));
    }

    #[test]
    fn required_situations_are_all_known() {
        Expected::parse(include_str!("../../required-situations.txt")).unwrap();
    }
}
