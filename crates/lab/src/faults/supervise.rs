//! Runs a program, counts its file operations in all threads, and lets one of them fail or kills
//! the program there.
//!
//! `syscalls` defines which calls count as operations, and `judge` checks the results. Running code
//! between fork and exec needs `unsafe`, so the supervisor spawns itself instead, and the child
//! executes the program in [`launch`].

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::IoSliceMut;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace::{self, Options};
use nix::sys::signal::{Signal, kill, raise};
use nix::sys::uio::{RemoteIoVec, process_vm_readv};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

use super::syscalls::{self, Call, Class, Place};

/// This binary, which spawns itself for its hidden subcommands.
pub(crate) const ITSELF: &str = "/proc/self/exe";

/// A program that runs longer than this counts as hanging.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(60);

/// What happens at the chosen operation.
pub(crate) enum Fault<'a> {
    Error(Errno),
    /// The disk fills up: a write stores only half of its bytes, and all later operations that need
    /// space fail with ENOSPC.
    DiskFull,
    /// The write stores half of its bytes, and then the program is killed.
    Torn,
    /// The program is killed before the operation.
    Kill,
    /// The program gets SIGTERM, and the operation proceeds normally.
    Terminate,
    /// Every sync reports success without being done, whichever operation was chosen.
    NoSyncs,
    /// The callback runs while the calling thread is stopped, and then the operation proceeds
    /// normally.
    Meanwhile(&'a mut dyn FnMut() -> Result<()>),
}

pub(crate) struct Plan<'a> {
    /// The program and its arguments.
    pub(crate) program: &'a [OsString],
    pub(crate) dir: &'a Path,
    /// Only operations on this path and below it count.
    pub(crate) watched: &'a Path,
    /// Only operations of these classes count.
    pub(crate) classes: &'a [Class],
    /// The directory for the program's standard output and error. It must be outside `watched`.
    pub(crate) output: &'a Path,
    /// The time after which the program is killed.
    pub(crate) limit: Duration,
}

#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) name: &'static str,
    pub(crate) class: Class,
    pub(crate) path: PathBuf,
    /// The inode of a synced file, which identifies the file even after a rename.
    pub(crate) inode: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    Code(i32),
    Signal(Signal),
    /// The program did not end in time, and the supervisor killed it.
    Hangs,
}

#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) ended: Exit,
    /// The operations that counted.
    pub(crate) operations: Vec<Operation>,
    /// The operation that got the fault, if the program reached it.
    pub(crate) hit: Option<Operation>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Run {
    pub(crate) fn last_line(&self) -> String {
        let mut lines = self.stderr.lines().rev();
        let line = lines.find(|line| !line.trim().is_empty()).unwrap_or("");
        let line: String = line.chars().take(300).collect();
        format!("{:?}, {line}", self.ended)
    }
}

/// Runs a program, with the fault at the operation with this number, from 1.
pub(crate) fn run(plan: &Plan<'_>, fault: Option<(usize, Fault<'_>)>) -> Result<Run> {
    let [out, err] = ["out", "err"].map(|name| plan.output.join(name));
    let mut launcher = Command::new(ITSELF);
    // Stopping at operations that are not counted would only take time.
    let calls = syscalls::numbers(plan.classes).map(|number| number.to_string());
    launcher.arg("launch").args(calls).arg("--");
    launcher.args(plan.program).current_dir(plan.dir);
    launcher
        .stdout(File::create(&out)?)
        .stderr(File::create(&err)?);
    let child = launcher.spawn().context("cannot run the launcher")?;
    let pid = Pid::from_raw(child.id().try_into()?);
    let (done, waiting) = mpsc::channel::<()>();
    let limit = plan.limit;
    let guard = thread::spawn(move || {
        let late = waiting.recv_timeout(limit) == Err(mpsc::RecvTimeoutError::Timeout);
        late && kill(pid, Signal::SIGKILL).is_ok()
    });
    let mut watch = Watch {
        plan,
        pid,
        fault,
        full: false,
        operations: Vec::new(),
        hit: None,
    };
    let ended = watch.until_end();
    let _ = done.send(());
    let late = guard.join().unwrap_or(false);
    let text =
        |path: &Path| fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Ok(Run {
        ended: if late { Exit::Hangs } else { ended? },
        operations: watch.operations,
        hit: watch.hit,
        stdout: text(&out)?,
        stderr: text(&err)?,
    })
}

/// Replaces this process with `program`, which the kernel then stops at each of these system calls.
pub(crate) fn launch(calls: &[i64], program: &[OsString]) -> Result<()> {
    let [name, arguments @ ..] = program else {
        bail!("no program to launch");
    };
    let filter = SeccompFilter::new(
        calls.iter().map(|&call| (call, Vec::new())).collect(),
        SeccompAction::Allow,
        SeccompAction::Trace(0),
        std::env::consts::ARCH.try_into()?,
    )?;
    let filter: BpfProgram = filter.try_into()?;
    ptrace::traceme().context("cannot be traced")?;
    // While this process is stopped here, the supervisor sets the options of the trace.
    raise(Signal::SIGSTOP)?;
    seccompiler::apply_filter(&filter)?;
    let mut program = Command::new(name);
    // `report` writes the date on its page, which has to be the same in each run.
    program.args(arguments).env("SOURCE_DATE_EPOCH", "0");
    Err(program.exec()).context("cannot run the program")
}

struct Watch<'a, 'b> {
    plan: &'a Plan<'a>,
    pid: Pid,
    fault: Option<(usize, Fault<'b>)>,
    full: bool,
    operations: Vec<Operation>,
    hit: Option<Operation>,
}

impl Watch<'_, '_> {
    fn until_end(&mut self) -> Result<Exit> {
        let mut started = false;
        loop {
            // Without `__WNOTHREAD` this would also receive events of the programs that other
            // threads supervise.
            match waitpid(None, Some(WaitPidFlag::__WALL | WaitPidFlag::__WNOTHREAD)) {
                Ok(WaitStatus::Exited(pid, code)) if pid == self.pid => {
                    return Ok(Exit::Code(code));
                }
                Ok(WaitStatus::Signaled(pid, signal, _)) if pid == self.pid => {
                    return Ok(Exit::Signal(signal));
                }
                Ok(WaitStatus::Stopped(pid, Signal::SIGSTOP)) => {
                    if pid == self.pid && !started {
                        started = true;
                        let options = Options::PTRACE_O_EXITKILL
                            | Options::PTRACE_O_TRACESECCOMP
                            | Options::PTRACE_O_TRACESYSGOOD
                            | Options::PTRACE_O_TRACEEXEC
                            | Options::PTRACE_O_TRACECLONE
                            | Options::PTRACE_O_TRACEFORK
                            | Options::PTRACE_O_TRACEVFORK;
                        ptrace::setoptions(pid, options)?;
                    }
                    go_on(ptrace::cont(pid, None))?;
                }
                Ok(WaitStatus::Stopped(pid, signal)) => go_on(ptrace::cont(pid, signal))?,
                Ok(WaitStatus::PtraceEvent(pid, _, libc::PTRACE_EVENT_SECCOMP)) => {
                    go_on(self.operation(pid))?;
                }
                Ok(WaitStatus::PtraceEvent(pid, ..)) => go_on(ptrace::cont(pid, None))?,
                // The write that was cut short for `Fault::Torn` has ended.
                Ok(WaitStatus::PtraceSyscall(_)) => kill(self.pid, Signal::SIGKILL)?,
                Ok(_) | Err(Errno::EINTR) => {}
                Err(error) => return Err(error).context("cannot wait for the program"),
            }
        }
    }

    /// Handles a system call that is about to begin: counts it, and injects the fault that is
    /// planned there.
    fn operation(&mut self, thread: Pid) -> nix::Result<()> {
        let mut registers = ptrace::getregs(thread)?;
        let number = registers.orig_rax.cast_signed();
        let arguments = [
            registers.rdi,
            registers.rsi,
            registers.rdx,
            registers.r10,
            registers.r8,
            registers.r9,
        ];
        let Some(operation) =
            syscalls::find(number).and_then(|call| self.counted(thread, call, &arguments))
        else {
            return ptrace::cont(thread, None);
        };
        let class = operation.class;
        self.operations.push(operation.clone());
        let count = self.operations.len();
        let errno = match &mut self.fault {
            // A skipped call returns the negated number, which is 0 here.
            Some((_, Fault::NoSyncs)) => (class == Class::Sync).then_some(Errno::UnknownErrno),
            Some((at, fault)) if *at == count => {
                self.hit = Some(operation);
                let halved = class == Class::Write && arguments[2] > 1;
                match fault {
                    Fault::Error(errno) => Some(*errno),
                    Fault::NoSyncs => None,
                    Fault::DiskFull => {
                        self.full = true;
                        registers.rdx /= 2;
                        (!halved).then_some(Errno::ENOSPC)
                    }
                    Fault::Torn if halved => {
                        registers.rdx /= 2;
                        ptrace::setregs(thread, registers)?;
                        return ptrace::syscall(thread, None);
                    }
                    Fault::Torn | Fault::Kill => return kill(self.pid, Signal::SIGKILL),
                    Fault::Terminate => {
                        kill(self.pid, Signal::SIGTERM)?;
                        return ptrace::cont(thread, None);
                    }
                    Fault::Meanwhile(act) => {
                        if let Err(error) = act() {
                            eprintln!("error: what was to happen meanwhile: {error:#}");
                        }
                        return ptrace::cont(thread, None);
                    }
                }
            }
            _ if self.full && class.needs_space() => Some(Errno::ENOSPC),
            _ => return ptrace::cont(thread, None),
        };
        if let Some(errno) = errno {
            // With an invalid call number, the kernel skips the call and returns the value in
            // `rax`.
            registers.orig_rax = u64::MAX;
            registers.rax = i64::from(errno as i32).wrapping_neg().cast_unsigned();
        }
        ptrace::setregs(thread, registers)?;
        ptrace::cont(thread, None)
    }

    fn counted(&self, thread: Pid, call: &Call, arguments: &[u64; 6]) -> Option<Operation> {
        let class = call.class(arguments);
        if !self.plan.classes.contains(&class) {
            return None;
        }
        let argument = |number: usize| arguments.get(number).copied().unwrap_or(0);
        let mut paths = call.places.iter().filter_map(|place| match *place {
            Place::Descriptor(file) => descriptor(thread, argument(file)),
            Place::Path(path) => self.path(thread, None, argument(path)),
            Place::At(at, path) => self.path(thread, Some(argument(at)), argument(path)),
        });
        let path = paths.rfind(|path| path.starts_with(self.plan.watched))?;
        let name = call.name.strip_prefix("SYS_").unwrap_or(call.name);
        let inode = match *call.places {
            [Place::Descriptor(file)] if class == Class::Sync => {
                let file = format!("/proc/{thread}/fd/{}", argument(file) as i32);
                fs::metadata(file).ok().map(|metadata| metadata.ino())
            }
            _ => None,
        };
        Some(Operation {
            name,
            class,
            path,
            inode,
        })
    }

    fn path(&self, thread: Pid, at: Option<u64>, address: u64) -> Option<PathBuf> {
        let path = string(thread, address)?;
        if path.is_absolute() {
            return Some(path);
        }
        let dir = match at {
            Some(at) if at as i32 != libc::AT_FDCWD => descriptor(thread, at)?,
            _ => self.plan.dir.to_path_buf(),
        };
        Some(if path.as_os_str().is_empty() {
            dir
        } else {
            dir.join(path)
        })
    }
}

/// Ignores ESRCH, because a stopped thread disappears when its program is killed.
fn go_on(result: nix::Result<()>) -> Result<()> {
    match result {
        Err(Errno::ESRCH) | Ok(()) => Ok(()),
        Err(error) => Err(error).context("cannot let the program go on"),
    }
}

fn descriptor(thread: Pid, file: u64) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{thread}/fd/{}", file as i32)).ok()
}

/// Reads a NUL-terminated path from the traced thread's memory.
fn string(thread: Pid, address: u64) -> Option<PathBuf> {
    const PAGE: usize = 4096;
    let (mut text, mut from) = (Vec::new(), usize::try_from(address).ok()?);
    while from != 0 && text.len() <= PAGE {
        // Reads up to the end of a page: the next page may not be mapped.
        let mut bytes = vec![0; PAGE - from % PAGE];
        let remote = RemoteIoVec {
            base: from,
            len: bytes.len(),
        };
        let read = process_vm_readv(thread, &mut [IoSliceMut::new(&mut bytes)], &[remote]).ok()?;
        let bytes = bytes.get(..read)?;
        if let Some(end) = bytes.iter().position(|&byte| byte == 0) {
            text.extend_from_slice(bytes.get(..end)?);
            return Some(PathBuf::from(OsString::from(String::from_utf8(text).ok()?)));
        }
        text.extend_from_slice(bytes);
        from += read;
    }
    None
}
