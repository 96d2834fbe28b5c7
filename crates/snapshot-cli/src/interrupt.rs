//! Handles SIGINT and SIGTERM. Both end every command within two seconds, with exit code 130 or
//! 143.
//!
//! A signal ends the process at once, until [`clean_up_on_signals`] is called. From then on, the
//! first signal only cancels the running job, which notices that through its [`Progress`] and
//! removes its temporary files. A second signal, or the end of a grace period, ends the process
//! even if the job is blocked. That is safe, because every command must also be safe to end with
//! SIGKILL.

use std::error::Error;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Once, OnceLock};
use std::time::Duration;
use std::{process, thread};

use signal_hook::consts::{SIGINT, SIGTERM, SIGXFSZ};
use signal_hook::{flag, low_level};
use snapshot_file::{Cancelled, Progress, os};

/// How long a cancelled job may take to stop. The watchdog adds up to one [`TICK`] before this
/// period and one after it, which leaves the kernel 0.4 s of the two seconds to end the process.
const GRACE_PERIOD: Duration = Duration::from_millis(1400);
/// How often the watchdog checks for a signal, and how long it waits for its message to be printed.
const TICK: Duration = Duration::from_millis(100);

/// Whether the next signal ends the process.
static ENDS_AT_ONCE: AtomicBool = AtomicBool::new(true);
/// The signal that has cancelled all jobs, or 0.
static SIGNAL: AtomicUsize = AtomicUsize::new(0);
/// The callback that was passed to [`init`].
static REPORT_TIMEOUT: OnceLock<fn(i32)> = OnceLock::new();

/// Sets up signals. `report_timeout` is called with the signal if a cancelled job does not stop in
/// time.
pub(crate) fn init(report_timeout: fn(i32)) {
    static SIZE_LIMIT_HIT: AtomicBool = AtomicBool::new(false);
    // With a handler, a write beyond `ulimit -f` returns an error instead of ending the process.
    let _ = flag::register(SIGXFSZ, &SIZE_LIMIT_HIT);
    REPORT_TIMEOUT.get_or_init(|| report_timeout);
    if is_init_process() {
        install_handlers();
    }
}

/// Whether this is process 1, as in a container. The default actions of signals do not apply to
/// that process, so it always needs handlers, and cannot end by sending itself a signal.
fn is_init_process() -> bool {
    process::id() == 1
}

/// From now on, a signal cancels the job, so that it can remove its temporary files.
pub(crate) fn clean_up_on_signals() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // If no thread can be spawned, a blocked job needs a second signal.
        let _ = thread::Builder::new().spawn(watchdog);
        ENDS_AT_ONCE.store(false, Ordering::SeqCst);
        // `init` has already installed the handlers of process 1.
        if !is_init_process() {
            install_handlers();
        }
    });
}

fn install_handlers() {
    for signal in [SIGINT, SIGTERM] {
        // A shell starts background commands with SIGINT ignored, and it must stay ignored.
        if os::is_signal_ignored(signal) {
            continue;
        }

        // Handlers run in the order of registration. The first ends the process if `ENDS_AT_ONCE`
        // is set. The second records the signal. The third sets `ENDS_AT_ONCE` for the next signal.
        let registered = if is_init_process() {
            flag::register_conditional_shutdown(signal, 128 + signal, &ENDS_AT_ONCE)
        } else {
            flag::register_conditional_default(signal, &ENDS_AT_ONCE)
        };
        // If registering fails, signals keep their default action.
        let _ = registered
            .and_then(|_| flag::register_usize(signal, &SIGNAL, signal as usize))
            .and_then(|_| flag::register(signal, &ENDS_AT_ONCE));
    }
}

/// Waits for a signal, and ends the process if it is still running after the grace period.
#[expect(
    clippy::disallowed_methods,
    reason = "a signal handler can only set a flag, and the grace period is a time"
)]
fn watchdog() {
    loop {
        thread::sleep(TICK);
        let Some(signal) = received() else { continue };
        thread::sleep(GRACE_PERIOD);

        // Another thread prints, because standard error may be blocked too.
        let _ = thread::Builder::new().spawn(move || {
            if let Some(report_timeout) = REPORT_TIMEOUT.get() {
                report_timeout(signal);
            }
        });
        thread::sleep(TICK);
        end_by(signal);
    }
}

/// The signal that has cancelled all jobs.
pub(crate) fn received() -> Option<i32> {
    let signal = i32::try_from(SIGNAL.load(Ordering::Relaxed)).ok()?;
    (signal != 0).then_some(signal)
}

/// Creates the [`Progress`] of a job that a signal can cancel.
pub(crate) fn cancellable_progress() -> Progress {
    Progress::cancelled_when(|| received().is_some())
}

/// The signal that caused `error`, if one did.
pub(crate) fn causing_signal(error: &(dyn Error + 'static)) -> Option<i32> {
    let signal = received()?;
    Cancelled::is_cause_of(error).then_some(signal)
}

/// Ends the process by the default action of `signal`, so that a shell or service manager sees the
/// reason.
pub(crate) fn end_by(signal: i32) -> ! {
    if !is_init_process() {
        let _ = low_level::emulate_default_handler(signal);
    }
    // This skips the destructors of RocksDB's statics, which other threads may still use.
    low_level::exit(128 + signal)
}
