//! The package's `postinst` keeps the timers' settings private, because they can have secrets.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use super::repository;
use crate::outputs::unwritable::set_mode;
use crate::support::{run, temp_dir};

const EXAMPLES: [&str; 2] = ["publish.env", "status.env"];

/// Runs `postinst` with the directory `root/etc` in place of `/etc/blob-snapshot`.
fn configure(root: &Path) {
    let ops = repository().join("ops");
    fs::create_dir(root.join("examples")).expect("created");
    for name in EXAMPLES {
        fs::copy(ops.join(name), root.join("examples").join(name)).expect("copied");
    }

    let script = fs::read_to_string(ops.join("debian/postinst"))
        .expect("a script")
        .replace("/etc/blob-snapshot", "etc")
        .replace("/usr/share/blob-snapshot", "examples");
    let arguments = ["-c", &script, "postinst", "configure"];
    run(Command::new("sh").args(arguments).current_dir(root)).exits(0);
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("a file").permissions().mode() & 0o777
}

#[test]
fn settings_of_a_new_installation_are_private() {
    let root = temp_dir();
    configure(root.path());
    for name in EXAMPLES {
        assert_eq!(mode(&root.path().join("etc").join(name)), 0o600, "{name}");
    }
}

#[test]
fn settings_that_everyone_can_read_become_private_in_an_upgrade() {
    let root = temp_dir();
    let etc = root.path().join("etc");
    fs::create_dir(&etc).expect("created");
    let modes_before_and_after = [
        ("publish.env", 0o644, 0o600),
        ("publish.env.dpkg-old", 0o644, 0o600),
        ("watch.env", 0o644, 0o600),
        ("verify.env", 0o644, 0o600),
        // The operator has chosen who may read these files.
        ("status.env.shared", 0o640, 0o640),
        ("linked", 0o644, 0o644),
        // The node's user reads this file.
        ("reference", 0o644, 0o644),
    ];
    for (name, before, _) in modes_before_and_after {
        fs::write(etc.join(name), "edited").expect("written");
        set_mode(&etc.join(name), before);
    }
    symlink("linked", etc.join("status.env")).expect("linked");

    configure(root.path());
    for (name, _, after) in modes_before_and_after {
        assert_eq!(mode(&etc.join(name)), after, "{name}");
        assert_eq!(fs::read(etc.join(name)).expect("read"), b"edited");
    }
}
