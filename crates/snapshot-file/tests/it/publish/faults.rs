//! Outputs that another run is writing, that a killed run left, or that do not fit.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::Path;

use snapshot_file::publish::{AtomicFile, PublishError, Replace};

use super::child::{self, Running};
use super::{UNFINISHED_NAMES, make_fifo, names, output};

#[test]
fn atomic_file_cleans_up_after_a_killed_run() {
    let (dir, path) = output();
    let mut running = Running::start(child::command(&[], "write and hang", &path));
    assert_eq!(running.next_message().as_deref(), Some("written"));
    running.child.kill().unwrap();
    running.child.wait().unwrap();
    assert_eq!(names(dir.path()).len(), UNFINISHED_NAMES);
    // The next run removes a leftover.
    drop(AtomicFile::create(&path, Replace::Refuse).unwrap());
    assert!(names(dir.path()).is_empty());

    let part = "write under a fixed name and hang";
    let mut running = Running::start(child::command(&[], part, &path));
    assert_eq!(running.next_message().as_deref(), Some("written"));

    // As long as it lives, no other run gets in its way.
    let tmp = dir.path().join("out.bin.tmp");
    let error = AtomicFile::create_as(&path, &tmp, Replace::Allow).unwrap_err();
    assert!(
        matches!(&error, PublishError::Busy { tmp, .. } if tmp.is_file()),
        "{error}"
    );
    let inode = fs::metadata(&tmp).unwrap().ino();

    running.child.kill().unwrap();
    running.child.wait().unwrap();
    assert_eq!(names(dir.path()), ["out.bin.tmp"]);
    assert_eq!(fs::metadata(&tmp).unwrap().len(), 10 << 20);

    // Another inode for as long as the old one is held open here.
    let leftover = fs::File::open(&tmp).unwrap();
    let mut file = AtomicFile::create_as(&path, &tmp, Replace::Refuse).unwrap();
    assert_ne!(fs::metadata(&tmp).unwrap().ino(), inode);
    file.append(b"whole").unwrap();
    file.commit().unwrap();
    assert_eq!(names(dir.path()), ["out.bin"]);
    assert_eq!(fs::read(&path).unwrap(), b"whole");
    assert_eq!(leftover.metadata().unwrap().len(), 10 << 20);
}

#[test]
fn atomic_file_works_without_linkat_and_renameat2() {
    for appears in [false, true] {
        let (dir, path) = output();
        let mut running = Running::start(child::command(&[], "write without links", &path));
        assert_eq!(running.next_message().as_deref(), Some("written"));
        if appears {
            fs::write(&path, "of another").unwrap();
        }
        drop(running.child.stdin.take());
        let said = running.next_message().unwrap();
        assert_eq!(said.contains("already exists"), appears, "{said}");
        running.finish();
        assert_eq!(names(dir.path()), ["out.bin"]);
        let wanted = if appears { "of another" } else { "whole" };
        assert_eq!(fs::read_to_string(&path).unwrap(), wanted);
    }
}

#[cfg(all(target_os = "linux", not(portable_os)))]
#[test]
fn atomic_file_creates_no_directory_entry_until_commit() {
    use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

    let (dir, path) = output();
    let watch = inotify::init(CreateFlags::NONBLOCK).unwrap();
    inotify::add_watch(&watch, dir.path(), WatchFlags::CREATE).unwrap();
    let has_new_name = || rustix::io::read(&watch, &mut [0; 1024]).is_ok();
    let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
    file.append(b"whole").unwrap();
    file.sync().unwrap();
    assert!(!has_new_name());
    file.commit().unwrap();
    assert!(has_new_name());
}

#[cfg(all(target_os = "linux", not(portable_os)))]
#[test]
fn atomic_file_create_fails_in_an_append_only_directory() {
    let (dir, path) = output();
    let chattr = |change| {
        let changed = std::process::Command::new("chattr")
            .arg(change)
            .arg(dir.path())
            .output();
        changed.is_ok_and(|it| it.status.success())
    };
    if !chattr("+a") {
        return test_support::skip("this test needs the right to set file attributes");
    }
    let created = AtomicFile::create(&path, Replace::Allow);
    assert!(chattr("-a"));
    assert!(
        matches!(created, Err(PublishError::Permission { .. })),
        "{created:?}"
    );
    assert!(names(dir.path()).is_empty());
}

#[test]
fn atomic_file_rejects_the_second_of_two_concurrent_commits() {
    let (dir, path) = output();
    let mut first = AtomicFile::create(&path, Replace::Refuse).unwrap();
    first.append(b"first").unwrap();
    let mut second = AtomicFile::create(&path, Replace::Refuse).unwrap();
    second.append(b"second run").unwrap();
    first.append(b" run").unwrap();
    first.commit().unwrap();
    let error = second.commit().unwrap_err();
    assert!(matches!(error, PublishError::Exists { .. }), "{error}");
    assert_eq!(fs::read(&path).unwrap(), b"first run");
    assert_eq!(names(dir.path()), ["out.bin"]);
}

#[test]
fn atomic_file_reports_the_file_size_limit_and_leaves_nothing() {
    let (dir, path) = output();
    let wrapper = ["bash", "-c", "ulimit -f 100 && exec \"$0\" \"$@\""];
    let mut running = Running::start(child::command(&wrapper, "write 1 MiB", &path));
    assert_eq!(
        running.next_message().unwrap(),
        format!(
            "cannot write {}: it is larger than 102400 bytes, the file size limit of this process; \
             raise the limit (ulimit -f)",
            path.display()
        )
    );
    running.finish();
    assert!(names(dir.path()).is_empty());
}

#[test]
fn atomic_file_leaves_one_intact_output_with_concurrent_writers() {
    let (dir, path) = output();
    let runs: Vec<_> = (0..8_u8)
        .map(|run| {
            let path = path.clone();
            std::thread::spawn(move || {
                let mut done = 0;
                for _ in 0..50 {
                    let Ok(mut file) = AtomicFile::create(&path, Replace::Allow) else {
                        continue;
                    };
                    for _ in 0..4 {
                        file.append(&[run; 5000]).unwrap();
                    }
                    file.commit().unwrap();
                    done += 1;
                }
                done
            })
        })
        .collect();
    let done: u32 = runs.into_iter().map(|run| run.join().unwrap()).sum();
    assert!(done > 0);
    let bytes = fs::read(&path).unwrap();
    assert!(bytes.len() == 20_000 && bytes.iter().all(|byte| *byte == bytes[0]));
    assert_eq!(names(dir.path()), ["out.bin"]);
}

#[test]
fn atomic_file_commit_fails_if_its_temporary_file_was_replaced() {
    let (dir, path) = output();
    let tmp = dir.path().join("out.bin.tmp");
    let mut file = AtomicFile::create_as(&path, &tmp, Replace::Refuse).unwrap();
    file.append(b"mine").unwrap();
    fs::remove_file(&tmp).unwrap();
    fs::write(&tmp, "another's").unwrap();
    assert!(matches!(file.commit(), Err(PublishError::Lost { .. })));
    assert_eq!(names(dir.path()), ["out.bin.tmp"]);
}

#[test]
fn atomic_file_rejects_a_directory_fifo_or_symlink_at_its_temporary_path() {
    let (dir, path) = output();
    let tmp = dir.path().join("out.bin.tmp");
    let refused = || {
        let error = AtomicFile::create_as(&path, &tmp, Replace::Refuse).unwrap_err();
        assert!(matches!(error, PublishError::Occupied { .. }), "{error}");
        assert_eq!(names(dir.path()), ["out.bin.tmp"]);
    };
    fs::create_dir(&tmp).unwrap();
    refused();
    fs::remove_dir(&tmp).unwrap();
    make_fifo(&tmp);
    refused();
    fs::remove_file(&tmp).unwrap();
    let other = tempfile::NamedTempFile::new().unwrap();
    symlink(&other, &tmp).unwrap();
    refused();
}

#[test]
fn atomic_file_reports_free_space_when_the_disk_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let script = "mount -t tmpfs -o size=1m none \"$0\" && exec \"$@\"";
    let mount = dir.path().to_str().unwrap();
    let unshare = [
        "unshare",
        "--user",
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        script,
        mount,
    ];
    let probe = std::process::Command::new(unshare[0])
        .args(&unshare[1..])
        .arg("true")
        .output();
    if !probe.is_ok_and(|output| output.status.success()) {
        test_support::skip("mounting is not permitted");
        return;
    }
    let path = dir.path().join("out.bin");
    let mut running = Running::start(child::command(&unshare, "fill the disk", &path));
    let mut said = || running.next_message().unwrap();
    let name = path.display();
    assert_eq!(
        said(),
        format!(
            "{name} needs 3145728 bytes, but its file system has 1048576 free; free some space, or \
             choose a path on another file system"
        )
    );
    assert_eq!(
        said(),
        format!(
            "no space left for {name} after 1048576 bytes, with 0 bytes free on its file system; \
             free some space, or choose a path on another file system: No space left on device (os \
             error 28)"
        )
    );
    let incomplete = format!("{name} is incomplete, because an earlier write to it failed");
    assert_eq!((said(), said()), (incomplete.clone(), incomplete));
    assert_eq!(said(), "0 files left");
    running.finish();
    assert!(names(dir.path()).is_empty());
}

#[test]
fn atomic_file_write_to_a_full_disk_returns_a_storage_full_io_error() {
    let mut full = AtomicFile::create(Path::new("/dev/full"), Replace::Refuse).unwrap();
    let error = full.write(b"x").unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    let inner = error
        .into_inner()
        .unwrap()
        .downcast::<PublishError>()
        .unwrap();
    assert!(
        matches!(*inner, PublishError::DiskFull { written: 0, .. }),
        "{inner}"
    );
    assert!(matches!(
        full.commit(),
        Err(PublishError::Incomplete { .. })
    ));
}

#[test]
fn atomic_file_reports_a_directory_without_write_permission() {
    /// `nobody`, for a run as root, which may write anywhere.
    const NOBODY: u32 = 65_534;

    let dir = tempfile::tempdir().unwrap();
    let mode = |path: &Path, mode| {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    };
    let binary = dir.path().join("test");
    test_support::copy_program(&std::env::current_exe().unwrap(), &binary);
    let path = dir.path().join("out.bin");
    mode(dir.path(), 0o555);
    let mut command = child::command_of(&binary, &[], "create", &path);
    command.current_dir("/");
    if rustix::process::geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    let mut running = Running::start(command);
    let expected = format!(
        "no permission to write {}: Permission denied (os error 13)",
        path.display()
    );
    assert_eq!(running.next_message(), Some(expected));
    running.finish();
    mode(dir.path(), 0o755);
}

#[cfg(target_os = "linux")]
#[test]
fn atomic_file_commit_syncs_data_that_was_written_after_the_last_sync() {
    let (dir, path) = output();
    let part = "write at an offset after a sync";
    let mut running = Running::start(child::command(&[], part, &path));
    // The child's second sync fails, which shows that there is one.
    let result = running.next_message().unwrap();
    assert!(result.starts_with("Err(Sync {"), "{result}");
    running.finish();
    assert!(names(dir.path()).is_empty());
}

#[test]
fn atomic_file_commit_fails_after_a_failed_write_at_an_offset() {
    let (dir, path) = output();
    let file = AtomicFile::create(&path, Replace::Refuse).unwrap();
    file.write_at(b"too far", 1 << 63).unwrap_err();
    let error = file.commit().unwrap_err();
    assert!(matches!(error, PublishError::Incomplete { .. }), "{error}");
    assert!(names(dir.path()).is_empty());
}
