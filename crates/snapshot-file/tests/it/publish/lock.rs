//! Who holds a database, asked with real processes.

use std::os::unix::fs::PermissionsExt as _;
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use snapshot_file::lock::{LockState, hold, holder};

use super::child::{self, Running};
use super::{make_fifo, names};

#[test]
fn database_lock_check_distinguishes_a_missing_lock_file_from_an_unlocked_one() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(holder(dir.path()).unwrap(), LockState::Absent);
    assert!(names(dir.path()).is_empty(), "nothing is created");

    let path = dir.path().join("LOCK");
    fs::write(&path, "").unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o444)).unwrap();
    assert_eq!(holder(dir.path()).unwrap(), LockState::Free);

    let error = holder(&dir.path().join("no")).unwrap_err();
    assert!(
        error.to_string().contains("a node may be running"),
        "{error}"
    );
}

#[test]
fn database_lock_check_reports_the_pid_of_the_locking_process_until_it_exits() {
    let dir = tempfile::tempdir().unwrap();
    let lock = dir.path().join("LOCK");
    for killed in [false, true] {
        let mut running = Running::start(child::command(&[], "hold the lock", &lock));
        assert_eq!(running.next_message().as_deref(), Some("locked"));
        let pid = Some(running.child.id());
        // Asking does not take it away.
        for _ in 0..2 {
            assert_eq!(holder(dir.path()).unwrap(), LockState::Held { pid });
        }
        if killed {
            running.child.kill().unwrap();
            running.child.wait().unwrap();
        } else {
            running.finish();
        }
        assert_eq!(holder(dir.path()).unwrap(), LockState::Free);
    }
}

#[test]
fn database_lock_check_does_not_release_a_lock_that_the_calling_process_holds() {
    let dir = tempfile::tempdir().unwrap();
    let file = child::lock(&dir.path().join("LOCK"));
    let own = LockState::Held {
        pid: Some(std::process::id()),
    };
    assert_eq!(holder(dir.path()).unwrap(), own);

    let ask = || {
        let mut running = Running::start(child::command(&[], "ask for the holder", dir.path()));
        let said = running.next_message().unwrap();
        running.finish();
        said
    };
    assert_eq!(ask(), format!("Ok({own:?})"));
    drop(file);
    assert_eq!(ask(), "Ok(Free)");
}

#[test]
fn attempt_to_lock_a_database_does_not_hang_if_the_lock_file_is_a_fifo() {
    let dir = tempfile::tempdir().unwrap();
    let lock = dir.path().join("LOCK");
    make_fifo(&lock);

    let (sender, receiver) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| sender.send(hold(dir.path())).unwrap());
        let returned = receiver.recv_timeout(Duration::from_secs(30));

        // A reader releases the thread if it is blocked.
        let _reader = fs::File::options().read(true).write(true).open(&lock);
        assert!(returned.is_ok(), "`hold` is blocked");
    });
}
