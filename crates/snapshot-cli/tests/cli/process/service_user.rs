//! A service user after a run with sudo, and in a sandbox. These tests need root.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::Path;
use std::process::Command;

use crate::outputs::unwritable::as_nobody;
use crate::support::{
    Outcome, TempDir, checkpoint, cleaned, content_digest, fixture, names, run, temp_dir,
};

const NOBODY: u32 = 65534;

/// A directory of the service user with the snapshot `s.bin`; `None` unless the test runs as root
/// and may mount.
fn home() -> Option<TempDir> {
    let dir = temp_dir();
    let probe = Command::new("unshare").args(["--mount", "true"]).output();
    if chown(&dir, Some(NOBODY), Some(NOBODY)).is_err()
        || !probe.is_ok_and(|it| it.status.success())
    {
        test_support::skip("this test needs root");
        return None;
    }
    fs::copy(fixture("sealed.bin"), dir.path().join("s.bin")).expect("copied");
    Some(dir)
}

/// Runs `script` as root. `$0` is the binary.
fn as_root(dir: &Path, script: &str) -> Outcome {
    let mut command = cleaned(Command::new("unshare"));
    command.args([
        "--mount",
        "sh",
        "-ec",
        script,
        env!("CARGO_BIN_EXE_blob-snapshot"),
    ]);
    run(command.current_dir(dir))
}

fn as_service(dir: &Path, line: &str) -> Outcome {
    run(as_nobody(dir).current_dir(dir).args(line.split(' ')))
}

/// Runs the `chown` that the error suggests, with this test's service user.
fn follow_chown(dir: &Path, outcome: &Outcome) {
    let mut commands = outcome.stderr.split('`');
    let command = commands.find_map(|it| it.strip_prefix("sudo chown "));
    let arguments = command
        .expect(&outcome.stderr)
        .replace("walrus:walrus", "65534:65534");
    as_root(dir, &format!("chown {arguments}")).exits(0);
}

#[test]
fn restore_dry_run_suggests_chown_if_a_killed_restore_left_a_directory_owned_by_root() {
    let Some(dir) = home() else { return };
    let dir = dir.path();
    as_service(dir, "restore s.bin --db db --without-cursor").exits(0);
    as_root(
        dir,
        "mkdir db/.blob-snapshot-restore; echo 99999 > db/.blob-snapshot-restore/restore",
    )
    .exits(0);
    let line = "restore s.bin --db db --replace-tables --without-cursor";
    let dry_run = as_service(dir, &format!("{line} --dry-run")).exits(3);
    assert!(
        dry_run
            .stderr
            .contains(".blob-snapshot-restore is not writable"),
        "{}",
        dry_run.stderr
    );
    follow_chown(dir, &dry_run);
    as_service(dir, line).exits(0);
}

#[test]
fn restore_cleans_up_after_a_killed_restore_even_if_that_one_ran_as_root() {
    let Some(dir) = home() else { return };
    let dir = dir.path();
    as_service(dir, "restore s.bin --db db --without-cursor").exits(0);

    // The restore waits for the end of its snapshot, because the shell keeps the pipe open.
    let options = "--db db --replace-tables --without-cursor --keep-old";
    let killed = format!(
        "umask 077; mkfifo pipe
        \"$0\" restore - {options} < pipe &
        exec 3> pipe; cat s.bin >&3
        until [ -e db/.blob-snapshot-restore/old/CURRENT ]; do kill -0 $!; done
        kill -9 $!; wait"
    );
    as_root(dir, &killed).exits(0);

    as_service(dir, &format!("restore s.bin {options}")).exits(0);
    let left = names(&dir.join("db"));
    assert!(!left.iter().any(|name| name.starts_with('.')), "{left:?}");
}

#[test]
fn restore_to_a_group_writable_volume_does_not_suggest_chown() {
    let Some(dir) = home() else { return };
    let dir = dir.path();
    let restore = "./bin restore s.bin --without-cursor --db volume/db";
    let as_user = |user: u32, options: &str| {
        let user = format!("setpriv --reuid {user} --regid {user} --groups 52000");
        let outcome = as_root(dir, &format!("{user} {restore} {options}")).exits(0);
        outcome.text() + &outcome.stderr
    };
    // This is what Kubernetes does for `fsGroup` at each mount.
    let mount = "chgrp -R 52000 volume; chmod -R g+rwX volume; chmod g+s volume";
    as_root(
        dir,
        &format!("chmod 755 .; cp \"$0\" bin; mkdir volume; {mount}"),
    )
    .exits(0);
    for (user, options) in [
        (51000, "--dry-run"),
        (51000, ""),
        (51001, "--replace-tables"),
    ] {
        let printed = as_user(user, options);
        assert!(!printed.contains("chown"), "{printed}");
    }
    let current = fs::metadata(dir.join("volume/db/CURRENT")).expect("restored");
    assert_eq!((current.gid(), current.mode() & 0o60), (52000, 0o60));

    // This owner is not in the group, and would lose its access.
    as_root(dir, &format!("rm -r volume/db; chown {NOBODY} volume")).exits(0);
    assert!(as_user(51000, "").contains("chown"));
}

#[test]
fn fetch_refuses_an_unverified_download_that_would_nearly_fill_the_disk() {
    use test_support::scripted::{Answer, Scripted};

    let Some(dir) = home() else { return };
    let mut body = fs::read(fixture("counted.bin")).expect("a fixture");
    body.resize(900 << 10, 0);
    let aggregator = Scripted::start(move |_| Answer(200, String::new(), body.clone()));
    let script = format!(
        "mkdir disk; mount -t tmpfs -o size=1m tmpfs disk
        \"$0\" fetch --from walrus+{} --expect-blob-id {} -o disk/s.bin",
        aggregator.url(),
        "A".repeat(43)
    );
    as_root(dir.path(), &script).refused(3, &["needs 1843200 bytes"]);
}

#[test]
fn output_files_written_by_root_belong_to_the_owner_of_their_directory() {
    let Some(dir) = home() else { return };
    let script = "umask 077; \"$0\" dump s.bin -o out.csv
        \"$0\" convert s.bin --framing sealed -o out.bin.zst
        \"$0\" split s.bin --max-chunk-size 20KiB -o out.bin; \"$0\" report s.bin -o out.html";
    as_root(dir.path(), script).exits(0);
    let outputs = fs::read_dir(&dir)
        .expect("a directory")
        .flatten()
        .filter(|it| it.file_name() != "s.bin");
    let owners = outputs.map(|it| {
        it.metadata()
            .map(|it| (it.uid(), it.gid(), it.mode() & 0o777))
            .expect("a file")
    });
    let owners = Vec::from_iter(owners);
    assert!(
        owners.len() >= 5 && owners.iter().all(|it| *it == (NOBODY, NOBODY, 0o600)),
        "{owners:?}"
    );
}

#[test]
fn status_works_for_the_service_user_even_after_root_created_its_state_file() {
    let Some(dir) = home() else { return };
    let dir = dir.path();
    fs::write(dir.join("ids"), format!("11 {}", content_digest())).expect("written");
    as_root(dir, "mkdir node; cp s.bin node/snapshot_epoch_11.bin").exits(0);
    let line = "status --snapshot-dir node --reference ids --state var/state \
        --textfile status.prom --n-shards 10";
    as_root(dir, &format!("umask 077; \"$0\" {line}")).exits(0);
    assert_eq!(as_service(dir, line).exits(0).stderr, "");

    as_root(dir, "chown -R root var/state; chmod 755 var/state").exits(0);
    follow_chown(dir, &as_service(dir, line));
    assert_eq!(as_service(dir, line).exits(0).stderr, "");
}

#[test]
fn status_keeps_its_state_file_in_var_tmp_if_the_user_has_no_home_directory() {
    let Some(dir) = home() else { return };
    let script = format!(
        "mkdir node tmp; chmod 1777 tmp; cp s.bin node/snapshot_epoch_11.bin; cp \"$0\" bin
        echo 11 \
        {} > ids
        mount --bind tmp /var/tmp; unset XDG_STATE_HOME STATE_DIRECTORY
        HOME=/nonexistent setpriv --reuid {NOBODY} ./bin status --snapshot-dir node --reference \
        ids",
        content_digest()
    );
    assert_eq!(as_root(dir.path(), &script).exits(0).stderr, "");
    assert!(
        dir.path()
            .join("tmp/blob-snapshot-65534/status.json")
            .is_file()
    );
}

#[test]
fn permission_error_for_files_owned_by_root_suggests_a_chown_command_that_works() {
    let Some(dir) = home() else { return };
    let dir = dir.path();
    as_root(
        dir,
        "mkdir out .out.bin.chunks.tmp; touch .out.bin.chunks.tmp/set; install -m 600 s.bin \
         secret.bin",
    )
    .exits(0);
    for line in [
        "dump s.bin -o out/rows.csv",
        "split s.bin --max-chunk-size 20KiB -o out.bin",
        "verify secret.bin",
    ] {
        follow_chown(dir, &as_service(dir, line).exits(3));
        as_service(dir, line).exits(0);
    }
    let foreign = temp_dir();
    fs::set_permissions(&foreign, fs::Permissions::from_mode(0o755)).expect("changed");
    let foreign = foreign.path().display();
    let outcome = as_service(dir, &format!("dump s.bin -o {foreign}/rows.csv"))
        .refused(3, &[&format!("{foreign} belongs to root")]);
    assert!(!outcome.stderr.contains("chown"), "{}", outcome.stderr);
}

#[test]
fn permission_error_suggests_a_working_chown_command_for_a_symlinked_database() {
    let Some(dir) = home() else { return };
    let dir = dir.path();
    let db = checkpoint(dir);
    symlink(&db, dir.join("db")).expect("linked");
    fs::write(db.join("LOCK"), "").expect("written");
    for closed in ["LOCK", "CURRENT", ""] {
        as_root(dir, "chown -R root db/").exits(0);
        fs::set_permissions(db.join(closed), Permissions::from_mode(0o700)).expect("changed");
        follow_chown(dir, &as_service(dir, "digest db").exits(3));
        as_service(dir, "digest db").exits(0);
    }
    as_root(dir, "chown root .; chmod 755 .; mkdir -m 700 private").exits(0);
    for line in ["digest private", "restore s.bin --db private/db"] {
        let stderr = as_service(dir, line).exits(3).stderr;
        assert!(!stderr.contains("chown -R"), "{stderr}");
    }
}

#[test]
fn commands_explain_whether_a_sandbox_or_the_disk_makes_the_output_path_read_only() {
    let Some(dir) = home() else { return };
    let dir = dir.path();
    fs::create_dir(dir.join("ro")).expect("created");
    for line in ["restore s.bin --db ro/db", "dump s.bin -o ro/rows.csv"] {
        let sandbox = as_root(dir, &format!("mount --bind -o ro ro ro; \"$0\" {line}"));
        let sandbox = sandbox.refused(
            3,
            &[
                "ProtectSystem",
                &format!("ReadWritePaths={}/ro", dir.display()),
                ":ro",
            ],
        );
        assert!(!sandbox.stderr.contains("dmesg"), "{}", sandbox.stderr);
        let disk = as_root(
            dir,
            &format!("mount -t tmpfs -o ro tmpfs ro; \"$0\" {line}"),
        )
        .refused(3, &["dmesg"]);
        assert!(!disk.stderr.contains("ProtectSystem"), "{}", disk.stderr);
    }
}

#[test]
fn restore_dry_run_suggests_chown_if_root_owns_the_database_directory_or_lock_file() {
    let Some(dir) = home() else { return };
    let dry_run = "cp \"$0\" bin; setpriv --reuid 65534 --regid 65534 --clear-groups \
                   ./bin restore s.bin --db db --without-cursor --dry-run";

    let new_disk = "chown 0 .; chmod 755 .; mkdir db; mount -t tmpfs -o mode=755 none db";
    as_root(dir.path(), &format!("{new_disk}; {dry_run}")).refused(3, &["sudo chown", "/db`"]);

    let lock = "chown 65534 db; touch db/LOCK";
    as_root(dir.path(), &format!("{lock}; {dry_run}")).refused(3, &["sudo chown", "/db/LOCK`"]);
}
