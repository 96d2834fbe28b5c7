//! Shows the progress of jobs that take more than a second. It goes to standard error, as a bar on
//! a terminal, or as lines of JSON for programs that ask for them.
//!
//! The job updates a [`Progress`], and another thread displays it. A job has one or more *stages*,
//! such as writing and verifying, each with its own count of rows or bytes.

use std::io::Write;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;
use std::{io, thread};

use clap::ValueEnum;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::json;
use snapshot_file::{Progress, Stage, Unit};
use terminal_size::{Width, terminal_size_of};

use crate::interrupt;

/// Jobs shorter than this show no bar.
const BAR_DELAY: Duration = Duration::from_secs(1);

const BAR_INTERVAL: Duration = Duration::from_millis(100);

/// The width in columns that is assumed if the terminal has no size.
const DEFAULT_WIDTH: u16 = 80;

/// The columns reserved for the bar and its numbers, after the name of the stage.
const RESERVED_WIDTH: usize = 60;

/// The time between two lines of JSON. It must be one second, because `per_second` is simply the
/// progress since the previous line.
const JSON_INTERVAL: Duration = Duration::from_secs(1);

/// How progress is shown. The names are the values of `--progress`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Meter {
    #[value(name = "auto")]
    Bar,
    Json,
    #[value(name = "none")]
    Hidden,
}

impl Meter {
    /// Erases the bar, so that a message can be printed in its line. The bar is drawn again below
    /// the message.
    pub(crate) fn erase_bar(self) {
        if self == Self::Bar {
            // Carriage return, then the control sequence that erases the line.
            let _ = write!(io::stderr(), "\r\x1b[2K");
        }
    }

    /// Like [`Self::stage`], but takes the name and the unit of the stage.
    pub(crate) fn during<T>(
        self,
        name: &'static str,
        unit: Unit,
        job: impl FnOnce(&Progress) -> T,
    ) -> T {
        self.stage(Stage { name, unit }, job)
    }

    /// Runs a job that has a single stage, and shows its progress.
    pub(crate) fn stage<T>(self, stage: Stage, job: impl FnOnce(&Progress) -> T) -> T {
        self.stages(|progress| {
            let unknown_total = 0;
            progress.enter(stage, unknown_total);
            job(progress)
        })
    }

    /// Runs a job that names its stages itself, and shows its progress.
    pub(crate) fn stages<T>(self, job: impl FnOnce(&Progress) -> T) -> T {
        let progress = interrupt::cancellable_progress();
        self.show(&progress, || job(&progress))
    }

    /// Shows `progress` while `job` runs.
    pub(crate) fn show<T>(self, progress: &Progress, job: impl FnOnce() -> T) -> T {
        let display = match self {
            Self::Hidden => return job(),
            Self::Bar => draw_bar,
            Self::Json => print_json_lines,
        };
        thread::scope(|scope| {
            // The displaying thread ends when `running` is dropped: after the job, or when the job
            // panics.
            let (running, ended) = mpsc::channel::<()>();
            // If no thread can be started, no progress is shown.
            let _ = thread::Builder::new().spawn_scoped(scope, move || display(progress, &ended));
            let result = job();
            drop(running);
            result
        })
    }
}

/// A writer that adds the number of written bytes to `progress`, and fails once the job is
/// cancelled.
pub(crate) struct CountingWriter<'a, W> {
    pub(crate) sink: W,
    pub(crate) progress: &'a Progress,
}

impl<W: Write> Write for CountingWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.progress.check()?;
        let written = self.sink.write(bytes)?;
        self.progress.advance(written as u64);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

/// Waits up to `timeout` for the job to end, and returns whether it is still running.
fn is_running_after_wait(ended: &Receiver<()>, timeout: Duration) -> bool {
    ended.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout)
}

fn print_json_lines(progress: &Progress, ended: &Receiver<()>) {
    let mut last_stage = progress.stage();
    let mut last_done = 0;
    while is_running_after_wait(ended, JSON_INTERVAL) {
        let stage = progress.stage();
        let done = progress.done();
        if stage != last_stage {
            // Each stage counts from 0.
            last_done = 0;
        }
        let per_second = done.saturating_sub(last_done);
        last_stage = stage;
        last_done = done;

        let Some(Stage { name, unit }) = stage else {
            continue;
        };
        let total = match progress.total() {
            0 => None,
            total => Some(total),
        };
        let remaining = total.map(|total| total.saturating_sub(done));
        let line = json!({ "progress": {
            "stage": name,
            "detail": progress.detail(),
            "unit": match unit {
                Unit::Rows => "rows",
                Unit::Bytes => "bytes",
            },
            "done": done,
            "total": total,
            "per_second": per_second,
            "seconds_left": remaining.and_then(|remaining| remaining.checked_div(per_second)),
        } });
        // The job goes on if standard error is closed: it does not depend on its progress being
        // read.
        let _ = writeln!(io::stderr(), "{line}");
    }
}

fn draw_bar(progress: &Progress, ended: &Receiver<()>) {
    // The bar is created before the delay, because it measures the speed from its creation.
    let bar = ProgressBar::hidden();
    if !is_running_after_wait(ended, BAR_DELAY) {
        return;
    }

    let mut last_stage = progress.stage();
    loop {
        let width = terminal_size_of(io::stderr()).map_or(DEFAULT_WIDTH, |(Width(width), _)| width);
        let stage = progress.stage();
        if stage != last_stage {
            // The speed of one stage says nothing about the next.
            bar.reset();
            last_stage = stage;
        }
        update(&bar, progress, width);
        if bar.is_hidden() {
            bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        bar.tick();
        if !is_running_after_wait(ended, BAR_INTERVAL) {
            break;
        }
    }
    bar.finish_and_clear();
}

fn update(bar: &ProgressBar, progress: &Progress, width: u16) {
    let Some(Stage { name, unit }) = progress.stage() else {
        return;
    };
    let done = progress.done();
    let total = progress.total();
    let detail = progress.detail();

    // Each setter may draw the bar. The style is set last, so that a new style is never drawn with
    // old figures.
    bar.set_position(done);
    bar.set_length(total.max(done));

    let has_room = name.len() + detail.len() + RESERVED_WIDTH < usize::from(width);
    bar.set_prefix(if has_room && !detail.is_empty() {
        format!("{name} {detail}")
    } else {
        name.to_owned()
    });

    // The percentage and the remaining time need some progress, and a plausible total. The total is
    // 0 if it is unknown. For a database it is an estimate, which `done` can exceed.
    let shows_percentage = 0 < done && done <= total;
    let style = ProgressStyle::with_template(template(unit, shows_percentage, width));
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
    bar.set_style(style.progress_chars("=> "));
}

/// A template that fits into `width` columns. If the line wrapped, the bar could not erase it.
const fn template(unit: Unit, shows_percentage: bool, width: u16) -> &'static str {
    match (shows_percentage, width, unit) {
        (true, ..20, _) => "{percent}%",
        (true, ..40, _) => "{percent}%, {eta} left",
        (true, ..80, _) => "{prefix} [{wide_bar}] {percent}%, {eta} left",
        (true, _, Unit::Rows) => {
            "{prefix} [{wide_bar}] {percent}%, {human_pos}/{human_len} rows, {eta} left"
        }
        (true, _, Unit::Bytes) => {
            "{prefix} [{wide_bar}] {percent}%, {binary_bytes}/{binary_total_bytes}, \
             {binary_bytes_per_sec}, {eta} left"
        }
        (false, ..20, _) => "{elapsed}",
        (false, ..40, Unit::Rows) => "{human_pos} rows",
        (false, ..40, Unit::Bytes) => "{binary_bytes}",
        (false, _, Unit::Rows) => "{prefix} {human_pos} rows",
        (false, _, Unit::Bytes) => "{prefix} {binary_bytes}, {binary_bytes_per_sec}",
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use indicatif::TermLike;

    use super::*;

    /// A terminal that keeps what is written to it.
    #[derive(Clone, Debug)]
    struct FakeTerminal {
        width: u16,
        text: Arc<Mutex<String>>,
    }

    impl TermLike for FakeTerminal {
        fn width(&self) -> u16 {
            self.width
        }
        fn move_cursor_up(&self, _: usize) -> io::Result<()> {
            Ok(())
        }
        fn move_cursor_down(&self, _: usize) -> io::Result<()> {
            Ok(())
        }
        fn move_cursor_right(&self, _: usize) -> io::Result<()> {
            Ok(())
        }
        fn move_cursor_left(&self, _: usize) -> io::Result<()> {
            Ok(())
        }
        fn write_line(&self, text: &str) -> io::Result<()> {
            self.write_str(text)
        }
        fn write_str(&self, text: &str) -> io::Result<()> {
            self.text.lock().expect("no writer panics").push_str(text);
            Ok(())
        }
        fn clear_line(&self) -> io::Result<()> {
            Ok(())
        }
        fn flush(&self) -> io::Result<()> {
            Ok(())
        }
    }

    fn drawn(unit: Unit, done: u64, total: u64, width: u16) -> String {
        let terminal = FakeTerminal {
            width,
            text: Arc::default(),
        };
        let target = ProgressDrawTarget::term_like(Box::new(terminal.clone()));
        let bar = ProgressBar::with_draw_target(None, target);
        let name = "decompressing";
        let progress = Progress::new();
        progress.enter(Stage { name, unit }, total);
        progress.advance(done);
        update(&bar, &progress, width);
        terminal.text.lock().expect("no writer panics").clear();
        bar.force_draw();
        let text = terminal.text.lock().expect("no writer panics");
        text.trim_end().to_owned()
    }

    #[test]
    fn progress_bar_shows_percentage_and_time_left_if_they_fit() {
        for unit in [Unit::Rows, Unit::Bytes] {
            for width in 40..200 {
                let line = drawn(unit, 420_000_000_000, 1_000_000_000_000, width);
                assert!(
                    line.contains("] 42%, ") && line.ends_with("s left"),
                    "{width}: {line}"
                );
            }
            assert_eq!(drawn(unit, 420, 1000, 30), "42%, 0s left");
            assert_eq!(drawn(unit, 420, 1000, 10), "42%");
        }
    }

    #[test]
    fn progress_bar_is_never_wider_than_the_terminal() {
        for (done, total) in [
            (0, 0),
            (0, 10),
            (999_999_999_999, 0),
            (1 << 40, 1 << 40),
            (9, 8),
        ] {
            for width in 4..200 {
                for unit in [Unit::Rows, Unit::Bytes] {
                    let line = drawn(unit, done, total, width);
                    assert!(line.len() <= usize::from(width), "{width}: {line}");
                }
            }
        }
    }
}
