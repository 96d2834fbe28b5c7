//! Tests that directories for temporary files are tried in order, and that nothing outside a tree
//! is removed with it.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::{env, fs, io};

use snapshot_file::filesystem::{in_temporary_dir, remove_tree};

#[test]
fn candidate_temporary_directories_are_tried_in_order_until_one_works() {
    let others = || ["a", "b", "c"].map(PathBuf::from);
    let full = || io::Error::from(io::ErrorKind::StorageFull);
    let only = |name: &'static str| {
        in_temporary_dir(others(), move |dir| {
            dir.ends_with(name).then_some(1).ok_or_else(full)
        })
    };
    assert_eq!(only("b").expect("taken"), (1, "b".into()));
    let failed = only("none").expect_err("all are full").to_string();
    let usual = [env::temp_dir(), "/var/tmp".into(), ".".into()];
    let tried = usual.into_iter().chain(others());
    let reasons = tried.map(|dir| format!("{}: {}", dir.display(), full()));
    assert_eq!(failed, reasons.collect::<Vec<_>>().join("; "));
}

#[test]
fn remove_tree_does_not_follow_symlinks() {
    let dir = tempfile::tempdir().expect("a directory for the test");
    let (tree, other) = (dir.path().join("tree"), dir.path().join("other"));
    fs::create_dir_all(tree.join("below")).expect("mkdir");
    fs::create_dir(&other).expect("mkdir");
    fs::write(other.join("file"), "").expect("write");
    symlink(&other, tree.join("below/link")).expect("link");
    remove_tree(&tree).expect("removed");
    assert!(!tree.exists() && other.join("file").exists());
}

/// The fallback compares devices, which shows every mount except the bind mounts of Linux.
#[cfg(all(target_os = "linux", not(portable_os)))]
#[test]
fn remove_tree_removes_nothing_if_it_finds_a_mount_point() {
    let dir = tempfile::tempdir().expect("a directory for the test");
    let (tree, other) = (dir.path().join("tree"), dir.path().join("other"));
    fs::create_dir_all(tree.join("below/mount")).expect("mkdir");
    fs::create_dir(&other).expect("mkdir");
    for file in [tree.join("a"), tree.join("below/z"), other.join("file")] {
        fs::write(file, "").expect("write");
    }
    // Of the same file system, with the same device.
    for (from, to) in [("other", "tree/below/mount"), ("other/file", "tree/a")] {
        let (from, to) = (dir.path().join(from), dir.path().join(to));
        let mounted = std::process::Command::new("mount")
            .arg("-B")
            .args([&from, &to])
            .status();
        if !mounted.is_ok_and(|status| status.success()) {
            return test_support::skip("mounting is not permitted here");
        }
        let removed = remove_tree(&tree).map_err(|error| error.to_string());
        let unmounted = std::process::Command::new("umount").arg(&to).status();
        assert!(unmounted.is_ok_and(|status| status.success()));
        let said = removed.expect_err("refused");
        assert!(said.contains(&to.display().to_string()), "{said}");
        assert!(other.join("file").exists() && tree.join("a").exists());
        assert!(tree.join("below/z").exists());
    }
    remove_tree(&tree).expect("nothing is mounted any more");
    assert!(!tree.exists());
}
