//! Progress of long commands on standard error: a bar on a terminal, periodic lines otherwise.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

/// A progress indicator.
pub struct Progress {
    bar: ProgressBar,
    what: &'static str,
    total: Option<u64>,
    done: u64,
    began: Instant,
    last_line_at: Instant,
}

impl Progress {
    /// Creates an indicator that counts `total` items named `what`. Without a total it shows a
    /// spinner.
    pub fn new(what: &'static str, total: Option<u64>) -> Self {
        let (bar, template) = match total {
            Some(total) => {
                let template =
                    format!("{{bar:40}} {{pos}}/{{len}} {what}, {{per_sec}}, {{msg}}, {{eta}} left");
                (ProgressBar::new(total), template)
            }
            None => (ProgressBar::new_spinner(), format!("{{spinner}} {{pos}} {what}, {{per_sec}}, {{msg}}")),
        };
        let bar = match ProgressStyle::with_template(&template) {
            Ok(style) => bar.with_style(style),
            Err(_) => bar,
        };
        let now = Instant::now();
        Self { bar, what, total, done: 0, began: now, last_line_at: now }
    }

    /// Counts one finished item and shows `how` as the status.
    pub fn advance(&mut self, how: String) {
        self.done += 1;
        if self.bar.is_hidden() {
            if self.last_line_at.elapsed() >= BETWEEN_LINES {
                self.last_line_at = Instant::now();
                let secs = self.began.elapsed().as_secs_f64();
                let of = self.total.map_or_else(String::new, |total| format!("/{total}"));
                eprintln!("{}{of} {} in {secs:.0} s, {how}", self.done, self.what);
            }
            return;
        }
        self.bar.set_message(how);
        self.bar.inc(1);
    }

    /// Shows the current activity, on a terminal only.
    pub fn set_status(&self, what: String) {
        self.bar.set_message(what);
    }

    /// Hides the bar while `print` runs.
    pub fn suspend(&self, print: impl FnOnce()) {
        self.bar.suspend(print);
    }

    /// Removes the bar.
    pub fn finish(&self) {
        self.bar.finish_and_clear();
    }
}

const BETWEEN_LINES: Duration = Duration::from_secs(10);
