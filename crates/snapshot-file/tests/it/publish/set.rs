//! Sets of files take the place of others as a whole, whatever fails or is killed in between.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use snapshot_file::publish::{FileSet, PublishError, PublishStep, PublishWarning, Replace};
use snapshot_file::with_causes;

use super::child::{self, Running};
use super::{names, output};

const MEMBERS: [&str; 3] = ["a", "b", "c"];
/// The step that a child stops at, by its number.
const STOP: &str = "SNAPSHOT_STORE_TEST_STOP";

fn begin(whole: &Path, replace: Replace, what: &str) -> Result<FileSet, PublishError> {
    let mut set = FileSet::begin(whole, replace)?;
    for name in MEMBERS {
        let mut file = set.file(&whole.with_file_name(name))?;
        file.append(format!("{what} {name}").as_bytes())?;
        set.add(file)?;
    }
    Ok(set)
}

fn write(whole: &Path, replace: Replace, what: &str) -> Result<Vec<PublishWarning>, PublishError> {
    begin(whole, replace, what)?.publish()
}

/// The files in a directory, and the hidden names in it.
fn state(dir: &Path) -> (BTreeMap<String, String>, Vec<String>) {
    let (hidden, files): (Vec<_>, Vec<_>) = names(dir)
        .into_iter()
        .partition(|name| name.starts_with('.'));
    let read = |name: String| {
        let text = fs::read_to_string(dir.join(&name)).unwrap();
        (name, text)
    };
    (files.into_iter().map(read).collect(), hidden)
}

fn whole_set(what: &str) -> BTreeMap<String, String> {
    let file = |name: &str| (name.to_owned(), format!("{what} {name}"));
    MEMBERS.into_iter().map(file).collect()
}

/// The steps that replace a set: the new files are recorded, the old ones moved aside, the new ones
/// named.
const STEPS: [PublishStep; 10] = [
    PublishStep::Sync,
    PublishStep::Rename,
    PublishStep::Rename,
    PublishStep::Rename,
    PublishStep::Sync,
    PublishStep::Rename,
    PublishStep::Rename,
    PublishStep::Rename,
    PublishStep::SyncDirectory,
    PublishStep::Sync,
];
/// The number of the step that makes the old files' new names durable.
const ASIDE: usize = 4;
/// The number of the step that gives the last new file its name.
const LAST_NAMED: usize = 7;

#[test]
fn atomic_multi_file_write_notifies_its_callback_once_per_commit_step() {
    let (_dir, path) = output();
    write(&path, Replace::Refuse, "old").unwrap();
    let mut steps = Vec::new();
    begin(&path, Replace::Allow, "new")
        .unwrap()
        .publish_watched(|step| {
            steps.push(step);
            Ok(())
        })
        .unwrap();
    assert_eq!(steps, STEPS);
}

#[test]
fn atomic_multi_file_write_replaces_existing_files_only_if_overwriting_is_allowed() {
    let (dir, path) = output();
    let set = begin(&path, Replace::Refuse, "old").unwrap();
    assert_eq!(names(dir.path()), [".out.bin.chunks.tmp"]);
    assert!(set.publish().unwrap().is_empty());
    assert_eq!(state(dir.path()), (whole_set("old"), vec![]));

    let error = write(&path, Replace::Refuse, "new").unwrap_err();
    assert!(matches!(error, PublishError::Exists { .. }), "{error}");
    assert_eq!(state(dir.path()), (whole_set("old"), vec![]));

    drop(begin(&path, Replace::Allow, "new").unwrap());
    assert_eq!(state(dir.path()), (whole_set("old"), vec![]));

    write(&path, Replace::Allow, "new").unwrap();
    assert_eq!(state(dir.path()), (whole_set("new"), vec![]));
}

#[test]
fn atomic_multi_file_write_does_not_replace_a_concurrently_created_file() {
    let (dir, path) = output();
    let set = begin(&path, Replace::Refuse, "new").unwrap();
    fs::write(dir.path().join("b"), "another's").unwrap();
    assert!(matches!(set.publish(), Err(PublishError::Exists { .. })));
    let left = BTreeMap::from([("b".to_owned(), "another's".to_owned())]);
    assert_eq!(state(dir.path()), (left, vec![]));
}

#[test]
fn atomic_multi_file_write_keeps_the_old_files_if_any_commit_step_fails() {
    for at in 0..STEPS.len() {
        let (dir, path) = output();
        write(&path, Replace::Refuse, "old").unwrap();
        let mut told = 0;
        let error = begin(&path, Replace::Allow, "new")
            .unwrap()
            .publish_watched(|_| {
                told += 1;
                match told > at {
                    true => Err(io::Error::other("injected")),
                    false => Ok(()),
                }
            })
            .unwrap_err();
        assert!(with_causes(&error).ends_with(": injected"), "{error}");
        assert_eq!(state(dir.path()), (whole_set("old"), vec![]), "{at}");
    }
}

#[test]
fn recovery_of_a_multi_file_write_restores_the_old_files_after_a_failed_rollback() {
    let (dir, path) = output();
    write(&path, Replace::Refuse, "old").unwrap();
    let obstacle = dir.path().join("a");

    let mut steps = 0;
    let set = begin(&path, Replace::Allow, "new").unwrap();
    let published = set.publish_watched(|_| {
        steps += 1;
        if steps < STEPS.len() {
            return Ok(());
        }
        // The last step creates its marker but cannot sync it. Another program's file then stops
        // the rollback.
        fs::create_dir(dir.path().join(".out.bin.chunks.tmp/done")).unwrap();
        fs::remove_file(&obstacle).unwrap();
        fs::write(&obstacle, "another's").unwrap();
        Err(io::Error::other("injected"))
    });
    let error = published.unwrap_err();
    assert!(matches!(error, PublishError::NotPutBack { .. }), "{error}");

    fs::remove_file(&obstacle).unwrap();
    assert!(FileSet::recover(&path).unwrap());
    assert_eq!(state(dir.path()), (whole_set("old"), vec![]));
}

/// Runs in a child process: replaces a set, but blocks at the step in [`STOP`] until it is killed.
pub(crate) fn exchange(path: &Path) {
    let stop: usize = env::var(STOP).unwrap().parse().unwrap();
    let mut told = 0;
    let set = begin(path, Replace::Allow, "new").unwrap();
    set.publish_watched(|_| {
        if told == stop {
            println!("child says: stopped");
            loop {
                std::thread::park();
            }
        }
        told += 1;
        Ok(())
    })
    .unwrap();
}

fn killed_at(stop: usize, path: &Path) {
    let mut command = child::command(&[], "exchange a set", path);
    command.env(STOP, stop.to_string());
    let mut running = Running::start(command);
    assert_eq!(running.next_message().as_deref(), Some("stopped"));
    running.child.kill().unwrap();
    running.child.wait().unwrap();
}

#[test]
fn recovery_of_a_multi_file_write_leaves_all_old_or_all_new_files_after_a_kill() {
    for stop in 0..STEPS.len() {
        let (dir, path) = output();
        write(&path, Replace::Refuse, "old").unwrap();
        killed_at(stop, &path);
        let (left, _) = state(dir.path());
        let all_of = |what: &str| left.values().all(|text| text.starts_with(what));
        assert!(all_of("old") || all_of("new"), "{stop}: {left:?}");

        let put_back = FileSet::recover(&path).unwrap();
        let is_aside = stop >= ASIDE || left.len() < MEMBERS.len();
        assert_eq!(put_back, is_aside && stop <= LAST_NAMED, "{stop}");
        let what = if stop > LAST_NAMED { "new" } else { "old" };
        assert_eq!(state(dir.path()), (whole_set(what), vec![]), "{stop}");
        assert!(!FileSet::recover(&path).unwrap());
        write(&path, Replace::Allow, "third").unwrap();
        assert_eq!(state(dir.path()), (whole_set("third"), vec![]), "{stop}");
    }
}

#[test]
fn atomic_multi_file_write_succeeds_after_an_earlier_writer_was_killed() {
    let (dir, path) = output();
    // Two of three are in place.
    killed_at(LAST_NAMED, &path);
    assert_eq!(state(dir.path()).0.len(), 2);
    write(&path, Replace::Refuse, "second").unwrap();
    assert_eq!(state(dir.path()), (whole_set("second"), vec![]));
}

#[test]
fn recovery_of_a_multi_file_write_does_not_overwrite_an_unrelated_programs_file() {
    let (dir, path) = output();
    write(&path, Replace::Refuse, "old").unwrap();
    killed_at(LAST_NAMED, &path);
    fs::remove_file(dir.path().join("a")).unwrap();
    fs::write(dir.path().join("a"), "another's").unwrap();
    for replace in [Replace::Refuse, Replace::Allow] {
        let error = write(&path, replace, "new").unwrap_err();
        assert!(matches!(error, PublishError::Foreign { .. }), "{error}");
        let text = fs::read_to_string(dir.path().join("a")).unwrap();
        assert_eq!(text, "another's");
        let old = dir.path().join(".out.bin.chunks.tmp/old/a");
        assert_eq!(fs::read_to_string(old).unwrap(), "old a");
    }
    fs::remove_file(dir.path().join("a")).unwrap();
    assert!(FileSet::recover(&path).unwrap());
    assert_eq!(state(dir.path()), (whole_set("old"), vec![]));
}

#[test]
fn atomic_multi_file_write_rejects_a_second_concurrent_writer() {
    let (dir, path) = output();
    let first = begin(&path, Replace::Refuse, "first").unwrap();
    let error = write(&path, Replace::Allow, "second").unwrap_err();
    assert!(matches!(error, PublishError::Busy { .. }), "{error}");
    first.publish().unwrap();
    assert_eq!(state(dir.path()), (whole_set("first"), vec![]));
}

#[test]
fn atomic_multi_file_write_refuses_to_overwrite_unrelated_data_at_its_temporary_path() {
    let stage = |path: &Path| path.with_file_name(".out.bin.chunks.tmp");
    let make: [fn(PathBuf); 5] = [
        |stage| fs::write(stage, "a file").unwrap(),
        |stage| {
            fs::create_dir(&stage).unwrap();
            fs::write(stage.join("mine"), "precious").unwrap();
        },
        |stage| {
            fs::create_dir(&stage).unwrap();
            fs::write(stage.join("set"), "tennis").unwrap();
        },
        |stage| {
            fs::create_dir_all(stage.join("old")).unwrap();
            fs::write(stage.join("old/a"), "precious").unwrap();
        },
        |stage| {
            fs::create_dir(&stage).unwrap();
            std::os::unix::fs::symlink("..", stage.join("new")).unwrap();
        },
    ];
    for make in make {
        let (dir, path) = output();
        make(stage(&path));
        let error = write(&path, Replace::Allow, "new").unwrap_err();
        assert!(matches!(error, PublishError::NotStage { .. }), "{error}");
        assert_eq!(names(dir.path()), [".out.bin.chunks.tmp"]);
        let left = stage(&path);
        let kept = left.is_file()
            || left.join("mine").exists()
            || left.join("old/a").exists()
            || left.join("new").is_symlink()
            || fs::read_to_string(left.join("set")).unwrap() == "tennis";
        assert!(kept);
    }
}

#[test]
fn atomic_multi_file_write_does_not_replace_a_directory_symlink_or_fifo() {
    let (dir, path) = output();
    let other = tempfile::NamedTempFile::new().unwrap();
    let make: [&dyn Fn(&Path); 3] = [
        &|path| fs::create_dir(path).unwrap(),
        &|path| std::os::unix::fs::symlink(&other, path).unwrap(),
        &super::make_fifo,
    ];
    for make in make {
        make(&dir.path().join("b"));
        assert!(write(&path, Replace::Allow, "new").is_err());
        assert_eq!(names(dir.path()), ["b"]);
        let b = dir.path().join("b");
        let _ = fs::remove_dir(&b).or_else(|_| fs::remove_file(&b));
    }
}

#[test]
fn atomic_multi_file_write_removes_an_obsolete_file_only_if_the_commit_succeeds() {
    let (dir, path) = output();
    write(&path, Replace::Refuse, "old").unwrap();
    let other = dir.path().join("other");
    fs::write(&other, "old other").unwrap();
    let before = state(dir.path());
    let begin = || {
        let mut set = begin(&path, Replace::Allow, "new").unwrap();
        set.replace_too(&other).unwrap();
        set
    };
    // One more file is moved aside.
    for failing in [ASIDE + 1, LAST_NAMED + 1, STEPS.len()] {
        let mut told = 0..;
        let failed = begin().publish_watched(|_| match told.next() {
            Some(step) if step == failing => Err(io::Error::other("told to fail")),
            _ => Ok(()),
        });
        failed.unwrap_err();
        assert_eq!(state(dir.path()), before, "{failing}");
    }
    begin().publish().unwrap();
    assert_eq!(state(dir.path()), (whole_set("new"), vec![]));
}
