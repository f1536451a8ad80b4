//! A warning about something that may happen to every record.

/// Counts occurrences, and has a warning ready after the 1st, the 10th, the 100th and so on.
#[derive(Default, Debug)]
pub(crate) struct Notice {
    count: u64,
    warning: Option<String>,
}

impl Notice {
    pub(crate) fn raise(&mut self, text: impl FnOnce() -> String) {
        self.count += 1;
        if self.count == 1 {
            self.warning = Some(text());
        } else if self.count == 10_u64.pow(self.count.ilog10()) {
            self.warning = Some(format!("{} ({} times so far)", text(), self.count));
        }
    }

    pub(crate) fn take(&mut self) -> Option<String> {
        self.warning.take()
    }
}
