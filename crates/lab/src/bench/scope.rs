//! The sizes and the commands whose growth is measured, as the command line chooses them.

/// The sizes, in halves of `--rows`: 1 to 20 million rows by default.
const HALVES: [u64; 5] = [1, 2, 5, 10, 20];

/// The usual size, and ten times that size.
pub(super) const USUAL: u64 = 2;
pub(super) const TEN_TIMES: u64 = 20;

/// The part of the growth that is measured. By default it is all of it, which takes about an hour.
#[derive(Debug, Default, clap::Args)]
pub struct Scope {
    /// Measure the growth of this command only (may be given several times)
    #[arg(long, value_name = "COMMAND", value_parser = ["create", "digest", "verify", "diff", "restore", "check"])]
    growth_of: Vec<String>,
    /// Measure growth only from the usual size to ten times that size
    #[arg(long)]
    pub(super) ten_times: bool,
}

impl Scope {
    /// Whether a part was asked for.
    pub fn is_given(&self) -> bool {
        self.ten_times || !self.growth_of.is_empty()
    }

    pub(super) fn halves(&self) -> &'static [u64] {
        match self.ten_times {
            true => &[USUAL, TEN_TIMES],
            false => &HALVES,
        }
    }

    pub(super) fn has_task(&self, task: &str) -> bool {
        self.growth_of.is_empty() || self.growth_of.iter().any(|name| task.starts_with(name))
    }
}
