//! The system calls that are file operations, what they do, and which arguments are paths.
//!
//! The module `supervise` uses this table to choose the calls at which it can inject a fault.

use nix::libc;

/// What a system call does to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Writes bytes; may be cut short.
    Write,
    /// Changes the content or length of a file in another way.
    Change,
    /// Syncs a file or directory.
    Sync,
    /// Creates a file, directory or link.
    Make,
    /// Renames or removes a file, or changes its attributes.
    Name,
    /// Opens an existing file for writing. The table lists every `open` with this class, and
    /// [`Call::class`] determines the actual class from its flags.
    Open,
    /// Reads a file, a directory or their metadata, or locks a file.
    Read,
}

/// The indexes of the arguments that identify a file.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FileArgument {
    Descriptor(usize),
    Path(usize),
    /// A directory's descriptor, and a path relative to that directory.
    At(usize, usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) number: i64,
    pub(crate) name: &'static str,
    pub(crate) class: Class,
    pub(crate) files: &'static [FileArgument],
    /// The index of the argument that holds the flags of an `open`. Other calls do not use it.
    pub(crate) flags: usize,
}

/// Builds a table of [`Call`]s. Each row has the constant from `libc`, the [`Class`], a
/// [`FileArgument`] for each file, and for an `open` the index of its flags.
macro_rules! calls {
    (
        $(
            $number:ident $class:ident $(
                $file:ident($($argument:literal),+)
            )+ $(, flags $flags:literal)?;
        )+
    ) => {
        &[$(Call {
            number: libc::$number,
            name: stringify!($number),
            class: Class::$class,
            files: &[$(FileArgument::$file($($argument),+)),+],
            flags: 0 $(+ $flags)?,
        },)+]
    };
}

#[rustfmt::skip]
const CALLS: &[Call] = calls! {
    SYS_open Open Path(0), flags 1;
    SYS_openat Open At(0, 1), flags 2;
    SYS_creat Make Path(0);
    SYS_write Write Descriptor(0);
    SYS_pwrite64 Write Descriptor(0);
    SYS_writev Change Descriptor(0);
    SYS_pwritev Change Descriptor(0);
    SYS_pwritev2 Change Descriptor(0);
    SYS_ftruncate Change Descriptor(0);
    SYS_truncate Change Path(0);
    SYS_fallocate Change Descriptor(0);
    SYS_copy_file_range Change Descriptor(2);
    SYS_sendfile Change Descriptor(0);
    SYS_fsync Sync Descriptor(0);
    SYS_fdatasync Sync Descriptor(0);
    SYS_sync_file_range Sync Descriptor(0);
    SYS_syncfs Sync Descriptor(0);
    SYS_mkdir Make Path(0);
    SYS_mkdirat Make At(0, 1);
    SYS_link Make Path(0) Path(1);
    SYS_linkat Make At(0, 1) At(2, 3);
    SYS_symlink Make Path(1);
    SYS_symlinkat Make At(1, 2);
    SYS_rename Name Path(0) Path(1);
    SYS_renameat Name At(0, 1) At(2, 3);
    SYS_renameat2 Name At(0, 1) At(2, 3);
    SYS_unlink Name Path(0);
    SYS_unlinkat Name At(0, 1);
    SYS_rmdir Name Path(0);
    SYS_chmod Name Path(0);
    SYS_fchmod Name Descriptor(0);
    SYS_fchmodat Name At(0, 1);
    SYS_chown Name Path(0);
    SYS_lchown Name Path(0);
    SYS_fchown Name Descriptor(0);
    SYS_fchownat Name At(0, 1);
    SYS_utimensat Name At(0, 1);
    SYS_read Read Descriptor(0);
    SYS_pread64 Read Descriptor(0);
    SYS_readv Read Descriptor(0);
    SYS_preadv Read Descriptor(0);
    SYS_getdents64 Read Descriptor(0);
    SYS_fstat Read Descriptor(0);
    SYS_fcntl Read Descriptor(0);
    SYS_flock Read Descriptor(0);
    SYS_stat Read Path(0);
    SYS_lstat Read Path(0);
    SYS_access Read Path(0);
    SYS_readlink Read Path(0);
    SYS_newfstatat Read At(0, 1);
    SYS_statx Read At(0, 1);
    SYS_faccessat Read At(0, 1);
    SYS_readlinkat Read At(0, 1);
};

/// The numbers of the system calls that can belong to these classes. An `open` is included for any
/// class, because its class depends on its flags.
pub(crate) fn numbers(classes: &[Class]) -> impl Iterator<Item = i64> {
    let can_match = move |call: &&Call| match call.class {
        Class::Open => !classes.is_empty(),
        class => classes.contains(&class),
    };
    CALLS.iter().filter(can_match).map(|call| call.number)
}

pub(crate) fn find(number: i64) -> Option<&'static Call> {
    CALLS.iter().find(|call| call.number == number)
}

impl Call {
    /// The class of this system call with the given arguments. A read-only `open` is a `Read`, and
    /// an `open` with `O_CREAT` is a `Make`.
    pub(crate) fn class(&self, arguments: &[u64; 6]) -> Class {
        if self.class != Class::Open {
            return self.class;
        }
        let flags = arguments.get(self.flags).copied().unwrap_or(0);
        let has = |flag: libc::c_int| flags & u64::from(flag.unsigned_abs()) != 0;
        if has(libc::O_CREAT) && !has(libc::O_DIRECTORY) {
            Class::Make
        } else if has(libc::O_TRUNC | libc::O_WRONLY | libc::O_RDWR) {
            Class::Open
        } else {
            Class::Read
        }
    }
}

impl Class {
    pub(crate) const ALL: &[Self] = &[
        Self::Write,
        Self::Change,
        Self::Sync,
        Self::Make,
        Self::Name,
        Self::Open,
        Self::Read,
    ];

    pub(crate) const fn needs_space(self) -> bool {
        matches!(self, Self::Write | Self::Change | Self::Make)
    }
}
