//! Tests atomic writes on real file systems, including full disks and killed writers.

mod child;
mod destination;
mod faults;
mod lock;
mod set;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};

use rustix::buffer::spare_capacity;
use rustix::fs::XattrFlags;
use snapshot_file::filesystem::{is_special, sync_dir};
use snapshot_file::publish::{
    AtomicFile, PublishError, PublishStep, PublishWarning, Replace, publish_dir,
    publish_dir_watched,
};
use snapshot_file::space::SpaceError;
use snapshot_file::{space, with_causes};
use tempfile::TempDir;

/// Creates a temporary directory. Returns it with the path of an output that does not exist yet.
fn output() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("out.bin");
    (dir, path)
}

/// The sorted names of the entries in `dir`.
fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

fn make_fifo(path: &Path) {
    let made = std::process::Command::new("mkfifo").arg(path).status();
    assert!(made.unwrap().success());
}

/// The number of directory entries that an uncommitted file has, and that a kill could leave
/// behind. Only Linux has anonymous temporary files (`O_TMPFILE`).
const UNFINISHED_NAMES: usize = if cfg!(all(target_os = "linux", not(portable_os))) {
    0
} else {
    1
};

#[test]
fn atomic_file_commit_creates_the_output_and_leaves_no_temporary_file() {
    let (dir, path) = output();
    let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
    file.append(b"snap").unwrap();
    file.write_all(b"shot").unwrap();
    assert_eq!(names(dir.path()).len(), UNFINISHED_NAMES);
    assert_eq!(file.written(), 8);
    assert!(file.commit().unwrap().is_empty());
    assert_eq!(names(dir.path()), ["out.bin"]);
    assert_eq!(fs::read(&path).unwrap(), b"snapshot");
}

#[test]
fn atomic_file_commit_frees_unused_reserved_space() {
    let (_dir, path) = output();
    let chunk: Vec<u8> = (0..1_000_003_u32)
        .map(|i| u8::try_from(i % 251).unwrap())
        .collect();
    let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
    file.reserve(64 << 20).unwrap();
    for _ in 0..20 {
        file.append(&chunk).unwrap();
    }
    let mut back = Vec::new();
    let mut reader = file.file();
    io::Seek::rewind(&mut reader).unwrap();
    reader.read_to_end(&mut back).unwrap();
    file.commit().unwrap();
    let expected = chunk.repeat(20);
    assert!(back == expected && fs::read(&path).unwrap() == expected);
    let metadata = fs::metadata(&path).unwrap();
    assert_eq!(metadata.len(), 20 * 1_000_003);
    assert!(
        metadata.blocks() * 512 < 21 << 20,
        "{} blocks",
        metadata.blocks()
    );
}

#[test]
fn atomic_file_create_rejects_an_existing_output() {
    let (dir, path) = output();
    fs::write(&path, "old").unwrap();
    let error = AtomicFile::create(&path, Replace::Refuse).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("{} already exists; choose another path", path.display())
    );
    assert_eq!(names(dir.path()), ["out.bin"]);
}

#[test]
fn atomic_file_commit_rejects_a_concurrently_created_output() {
    let (dir, path) = output();
    let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
    file.append(b"new").unwrap();
    fs::write(&path, "other").unwrap();
    assert!(matches!(file.commit(), Err(PublishError::Exists { .. })));
    assert_eq!(fs::read(&path).unwrap(), b"other");
    assert_eq!(names(dir.path()), ["out.bin"]);
}

#[test]
fn atomic_file_with_overwriting_allowed_replaces_an_existing_file_only_at_commit() {
    let (dir, path) = output();
    fs::write(&path, "old").unwrap();
    let mut file = AtomicFile::create(&path, Replace::Allow).unwrap();
    file.append(b"new").unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"old");
    file.commit().unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"new");
    assert_eq!(names(dir.path()), ["out.bin"]);
}

#[test]
fn atomic_file_writes_to_the_target_of_a_symlink() {
    let (dir, path) = output();
    let elsewhere = tempfile::tempdir().unwrap();
    let real = elsewhere.path().join("real.bin");
    fs::write(&real, "old").unwrap();
    symlink(&real, &path).unwrap();
    assert!(matches!(
        AtomicFile::create(&path, Replace::Refuse),
        Err(PublishError::Exists { .. })
    ));
    let mut file = AtomicFile::create(&path, Replace::Allow).unwrap();
    file.append(b"new").unwrap();
    file.commit().unwrap();
    assert_eq!(fs::read_link(&path).unwrap(), real);
    assert_eq!(fs::read(&real).unwrap(), b"new");

    // Where a link leads nowhere yet, the file is made where it leads.
    fs::remove_file(&real).unwrap();
    assert!(matches!(
        AtomicFile::create(&path, Replace::Refuse),
        Err(PublishError::Exists { .. })
    ));
    AtomicFile::create(&path, Replace::Allow)
        .unwrap()
        .commit()
        .unwrap();
    assert_eq!(fs::read_link(&path).unwrap(), real);
    assert_eq!(
        (names(dir.path()), names(elsewhere.path())),
        (vec!["out.bin".to_owned()], vec!["real.bin".to_owned()])
    );
}

#[test]
fn atomic_file_leaves_nothing_when_dropped() {
    let (dir, path) = output();
    fs::write(&path, "old").unwrap();
    let mut file = AtomicFile::create(&path, Replace::Allow).unwrap();
    file.append(b"new").unwrap();
    drop(file);
    assert_eq!(names(dir.path()), ["out.bin"]);
    assert_eq!(fs::read(&path).unwrap(), b"old");
}

#[test]
fn atomic_file_rejects_an_output_path_that_is_a_directory_or_in_a_missing_directory() {
    let (dir, path) = output();
    let below = path.join("file");
    let error = AtomicFile::create(&below, Replace::Refuse).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "cannot write {}: there is no directory {}; create it first",
            below.display(),
            path.display()
        )
    );
    let error = AtomicFile::create(dir.path(), Replace::Allow).unwrap_err();
    assert!(matches!(error, PublishError::IsDirectory { .. }), "{error}");
    fs::write(&path, "a file").unwrap();
    let error = AtomicFile::create(&below, Replace::Refuse).unwrap_err();
    assert!(matches!(error, PublishError::Io { .. }), "{error}");
}

#[test]
fn atomic_file_writes_directly_to_a_device_or_pipe() {
    let (dir, path) = output();
    assert!(!is_special(&path).unwrap() && !is_special(dir.path()).unwrap());
    assert!(is_special(Path::new("/dev/null")).unwrap());
    let mut null = AtomicFile::create(Path::new("/dev/null"), Replace::Refuse).unwrap();
    null.reserve(u64::MAX).unwrap();
    null.append(&vec![1; 10 << 20]).unwrap();
    null.commit().unwrap();

    make_fifo(&path);
    let reader = std::thread::spawn({
        let path = path.clone();
        move || fs::read(path).unwrap()
    });
    let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
    file.append(b"through the pipe").unwrap();
    file.commit().unwrap();
    assert_eq!(reader.join().unwrap(), b"through the pipe");
    assert_eq!(names(dir.path()), ["out.bin"]);
}

#[test]
fn temporary_directory_is_renamed_to_its_final_path_only_if_that_path_is_unused() {
    let dir = tempfile::tempdir().unwrap();
    let (tmp, path) = (
        dir.path().join("checkpoint.tmp"),
        dir.path().join("checkpoint"),
    );
    fs::create_dir(&tmp).unwrap();
    fs::write(tmp.join("CURRENT"), "x").unwrap();

    fs::create_dir(&path).unwrap();
    assert!(matches!(
        publish_dir(&tmp, &path),
        Err(PublishError::Exists { .. })
    ));
    assert_eq!(
        (names(&tmp), names(&path)),
        (vec!["CURRENT".to_owned()], vec![])
    );

    fs::remove_dir(&path).unwrap();
    publish_dir(&tmp, &path).unwrap();
    assert_eq!(
        (names(dir.path()), names(&path)),
        (vec!["checkpoint".into()], vec!["CURRENT".into()])
    );

    assert!(matches!(
        publish_dir(&tmp, &path),
        Err(PublishError::Sync { .. })
    ));
    let below = dir.path().join("no/checkpoint");
    assert!(matches!(
        publish_dir(&path, &below),
        Err(PublishError::Io { .. })
    ));
    sync_dir(&path).unwrap();
    assert!(sync_dir(&tmp).is_err());
}

#[test]
fn free_space_check_uses_the_parent_directory_of_a_file_that_does_not_exist_yet() {
    let (dir, path) = output();
    assert!(space::available(&path).unwrap() > 0);
    space::require(&path, 1).unwrap();
    let error = space::require(&path, u64::MAX).unwrap_err();
    assert!(
        matches!(error, SpaceError::TooLittle { needed: u64::MAX, available, .. } if available > 0),
        "{error}"
    );
    assert!(error.to_string().contains("another file system"), "{error}");
    let missing = dir.path().join("no/such/file");
    assert!(matches!(
        space::require(&missing, 1),
        Err(SpaceError::Io { .. })
    ));
    File::create(&path).unwrap();
    assert!(space::available(&path).unwrap() > 0);
}

/// All steps of publishing, in order.
const STEPS: [PublishStep; 3] = [
    PublishStep::Sync,
    PublishStep::Rename,
    PublishStep::SyncDirectory,
];

#[test]
fn atomic_file_commit_notifies_its_callback_before_each_sync_and_rename() {
    let (dir, path) = output();
    let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
    file.append(b"whole").unwrap();
    let unfinished = names(dir.path());
    assert_eq!(unfinished.len(), UNFINISHED_NAMES);
    let mut told = Vec::new();
    let watched = |step| {
        told.push((step, names(dir.path())));
        Ok(())
    };
    file.commit_watched(watched).unwrap();
    let seen = [unfinished.clone(), unfinished, vec!["out.bin".to_owned()]];
    assert_eq!(told, STEPS.into_iter().zip(seen).collect::<Vec<_>>());

    let (tmp, path) = (dir.path().join("dir.tmp"), dir.path().join("dir"));
    fs::create_dir(&tmp).unwrap();
    let mut told = Vec::new();
    let watched = |step| {
        told.push((step, path.exists()));
        Ok(())
    };
    publish_dir_watched(&tmp, &path, watched).unwrap();
    assert_eq!(
        told,
        STEPS
            .into_iter()
            .zip([false, false, true])
            .collect::<Vec<_>>()
    );
}

/// A callback for `commit_watched` that injects an error at the step `at`.
fn failing(at: PublishStep) -> impl FnMut(PublishStep) -> io::Result<()> {
    move |step| match step == at {
        true => Err(io::Error::other("injected")),
        false => Ok(()),
    }
}

#[test]
fn failed_atomic_file_commit_leaves_a_complete_file_or_none() {
    for (step, left) in STEPS.into_iter().zip([None, None, Some("whole")]) {
        let (dir, path) = output();
        let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
        file.append(b"whole").unwrap();
        let error = file.commit_watched(failing(step)).unwrap_err();
        let expected = match step {
            PublishStep::Sync => matches!(error, PublishError::Sync { .. }),
            PublishStep::Rename => matches!(error, PublishError::Io { .. }),
            PublishStep::SyncDirectory => matches!(error, PublishError::SyncDirectory { .. }),
        };
        assert!(expected, "{step:?}: {error}");
        assert_eq!(fs::read_to_string(&path).ok().as_deref(), left, "{step:?}");
        assert_eq!(names(dir.path()).len(), usize::from(left.is_some()));

        let (tmp, path) = (dir.path().join("dir.tmp"), dir.path().join("dir"));
        fs::create_dir(&tmp).unwrap();
        let error = publish_dir_watched(&tmp, &path, failing(step)).unwrap_err();
        assert!(with_causes(&error).ends_with(": injected"), "{error}");
        assert_eq!(
            (tmp.exists(), path.exists()),
            (left.is_none(), left.is_some())
        );
    }
}

#[test]
fn atomic_file_can_be_told_to_keep_its_temporary_file_when_dropped() {
    let (dir, path) = output();
    let tmp = dir.path().join("out.bin.tmp");
    let mut file = AtomicFile::create_as(&path, &tmp, Replace::Refuse).unwrap();
    file.leave_unfinished();
    file.append(b"half").unwrap();
    drop(file);
    assert_eq!(names(dir.path()), ["out.bin.tmp"]);

    // It is a leftover like any other, and a commit is not affected.
    let mut file = AtomicFile::create_as(&path, &tmp, Replace::Refuse).unwrap();
    file.leave_unfinished();
    file.append(b"whole").unwrap();
    file.commit().unwrap();
    assert_eq!(names(dir.path()), ["out.bin"]);
}

#[test]
fn atomic_file_keeps_unrelated_tmp_files() {
    let (dir, path) = output();
    let others = [
        "out.bin.tmp",
        ".out.bin.tmp",
        ".out.bin.1f-0123456789abcdef.tmp",
    ];
    for name in others {
        fs::write(dir.path().join(name), "precious").unwrap();
    }
    for replace in [Replace::Refuse, Replace::Allow] {
        let mut file = AtomicFile::create(&path, replace).unwrap();
        file.append(b"whole").unwrap();
        file.commit().unwrap();
    }
    for name in others {
        let left = fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!(left, "precious", "{name}");
    }
    assert_eq!(names(dir.path()).len(), 4);
}

#[test]
fn atomic_file_removes_the_temporary_file_of_an_earlier_run_unless_it_is_locked() {
    let (dir, path) = output();
    let made = dir.path().join("made");
    fs::write(&made, "half").unwrap();
    let number = fs::metadata(&made).unwrap().ino();
    let left = dir
        .path()
        .join(format!(".out.bin.{number:x}-0123456789abcdef.tmp"));
    fs::rename(&made, &left).unwrap();

    // As long as the run that made it lives, it stays.
    let open = File::open(&left).unwrap();
    open.lock().unwrap();
    AtomicFile::create(&path, Replace::Refuse).unwrap();
    assert!(left.exists());
    drop(open);
    AtomicFile::create(&path, Replace::Refuse).unwrap();
    assert!(names(dir.path()).is_empty());
}

#[test]
fn atomic_file_inherits_mode_and_owner_of_the_replaced_file() {
    let (_dir, path) = output();
    fs::write(&path, "old").unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o4751)).unwrap();
    let root = test_support::is_root_or_skip();
    if root {
        chown(&path, Some(4711), Some(4712)).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o4751)).unwrap();
    }
    let mut file = AtomicFile::create(&path, Replace::Allow).unwrap();
    file.append(b"new").unwrap();
    assert!(file.commit().unwrap().is_empty());
    let metadata = fs::metadata(&path).unwrap();
    // Not the bit that would run it as its owner.
    assert_eq!(metadata.mode() & 0o7777, 0o751);
    assert_eq!(fs::read(&path).unwrap(), b"new");
    if root {
        assert_eq!((metadata.uid(), metadata.gid()), (4711, 4712));
    }
}

#[test]
fn atomic_file_inherits_acl_and_xattrs_only_from_the_replaced_file() {
    /// That of a directory, which its new files inherit, and that of a file.
    const ACLS: [&str; 2] = ["system.posix_acl_default", "system.posix_acl_access"];
    // The user 4711 may read: version 2, then tag, rights and ID of owner, user, group, mask and
    // others.
    let acl = [
        (1, 6, !0),
        (2, 4, 4711),
        (4, 0, !0),
        (16, 4, !0),
        (32, 0, !0),
    ];
    let acl = acl
        .into_iter()
        .flat_map(|(tag, rights, id): (u8, u8, u32)| {
            let [a, b, c, d] = id.to_le_bytes();
            [tag, 0, rights, 0, a, b, c, d]
        });
    let acl: Vec<u8> = [2, 0, 0, 0].into_iter().chain(acl).collect();
    let set = |path: &Path, name, value: &[u8]| {
        rustix::fs::setxattr(path, name, value, XattrFlags::empty()).unwrap();
    };
    let get = |path: &Path, name| {
        let mut value = Vec::with_capacity(100);
        rustix::fs::getxattr(path, name, spare_capacity(&mut value)).map(|_| value)
    };
    for has_acl in [true, false] {
        let (dir, path) = output();
        fs::write(&path, "old").unwrap();
        set(&path, "user.origin", b"node-b");
        if has_acl {
            set(&path, ACLS[1], &acl);
        } else {
            set(dir.path(), ACLS[0], &acl);
        }
        let mode = fs::metadata(&path).unwrap().mode();
        let mut file = AtomicFile::create(&path, Replace::Allow).unwrap();
        file.append(b"new").unwrap();
        assert!(file.commit().unwrap().is_empty());
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(get(&path, "user.origin").as_deref(), Ok(&b"node-b"[..]));
        assert_eq!(get(&path, ACLS[1]).ok(), has_acl.then(|| acl.clone()));
        assert_eq!(fs::metadata(&path).unwrap().mode(), mode);
    }
}

#[test]
fn atomic_file_is_readable_after_sync_and_before_commit() {
    let (dir, path) = output();
    fs::write(&path, "old").unwrap();
    let mut file = AtomicFile::create(&path, Replace::Allow).unwrap();
    file.append(b"new").unwrap();
    file.sync().unwrap();
    let mut back = Vec::new();
    io::Seek::rewind(&mut file.file()).unwrap();
    file.file().read_to_end(&mut back).unwrap();
    assert_eq!(
        (&*back, &*fs::read(&path).unwrap()),
        (&b"new"[..], &b"old"[..])
    );
    drop(file);
    assert_eq!(fs::read(&path).unwrap(), b"old");
    assert_eq!(names(dir.path()), ["out.bin"]);
}

#[test]
fn atomic_file_commit_succeeds_with_a_warning_if_directory_sync_is_unsupported() {
    // A directory there answers EINVAL.
    assert!(File::open("/proc").unwrap().sync_all().is_err());
    sync_dir(Path::new("/proc")).unwrap();
    let (_dir, path) = output();
    for (code, tolerated) in [(22, true), (95, true), (5, false)] {
        let mut file = AtomicFile::create(&path, Replace::Allow).unwrap();
        file.append(b"whole").unwrap();
        let committed = file.commit_watched(|step| match step {
            PublishStep::SyncDirectory => Err(io::Error::from_raw_os_error(code)),
            _ => Ok(()),
        });
        match committed {
            Ok(warnings) => assert!(
                tolerated && matches!(warnings[..], [PublishWarning::Directory { .. }]),
                "{warnings:?}"
            ),
            Err(error) => assert!(
                !tolerated && matches!(error, PublishError::SyncDirectory { .. }),
                "{error}"
            ),
        }
    }
}

#[test]
fn atomic_file_with_preallocated_space_keeps_bytes_written_at_explicit_offsets() {
    let (_dir, path) = output();
    let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
    file.reserve(1 << 20).unwrap();
    file.write_at(b"shot", 4).unwrap();
    file.write_at(b"snap", 0).unwrap();
    file.commit().unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"snapshot");
    assert!(fs::metadata(&path).unwrap().blocks() * 512 < 1 << 20);
}

#[test]
fn resumed_atomic_file_keeps_its_existing_bytes_when_disk_space_is_preallocated() {
    let (_dir, path) = output();
    fs::write(path.with_extension("bin.part"), "....shot").unwrap();
    let mut file = AtomicFile::resume(&path, ".part", Replace::Refuse).unwrap();
    file.reserve(1 << 20).unwrap();
    file.write_at(b"snap", 0).unwrap();
    file.commit().unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"snapshot");
}
