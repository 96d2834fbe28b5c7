//! Mounts: RocksDB copies where it cannot link, so a checkpoint is refused where no link can be
//! made.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use crate::common::{Node, build, config, names};
use node_hook::{Mode, Outcome, Stage};
use snapshot_file::with_causes;

/// A directory over which itself is mounted.
struct Bound<'a>(&'a Path);

impl<'a> Bound<'a> {
    fn new(path: &'a Path) -> Option<Self> {
        let mut mount = Command::new("mount");
        let output = mount.arg("--bind").args([path, path]).output();
        if !output.is_ok_and(|output| output.status.success()) {
            return None;
        }
        Some(Self(path))
    }
}

impl Drop for Bound<'_> {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()));
    }
}

#[tokio::test]
async fn hook_refuses_to_create_a_checkpoint_in_a_bind_mounted_directory() {
    let node = Node::new();
    let directory = node.directory();
    fs::create_dir(&directory).expect("made");
    let hooks = [Mode::Checkpoint, Mode::Snapshot].map(|mode| (mode, node.hook(mode)));
    let Some(bound) = Bound::new(&directory) else {
        test_support::skip("mounting is not permitted");
        return;
    };
    let device = |path: &Path| fs::metadata(path).expect("there").dev();
    assert_eq!(device(&directory), device(node.storage()));
    for (mode, hook) in hooks {
        let outcome = hook.boundary(7).await;
        assert_eq!(outcome, Outcome::Failed(Stage::Checkpoint), "{mode:?}");
        assert_eq!(hook.failures_in("checkpoint"), 1.0);
        assert!(names(&directory).is_empty(), "{:?}", names(&directory));
    }
    // One that is made now says so at once.
    let error = build(config(Mode::Snapshot), node.storage(), node.store()).expect_err("elsewhere");
    let text = with_causes(&error);
    assert!(text.contains("would be copied"), "{text}");
    let checkpoint = directory.join("checkpoint");
    let error = node
        .store()
        .create_checkpoint(&checkpoint)
        .expect_err("elsewhere");
    let cause = std::error::Error::source(&error)
        .expect("a cause")
        .to_string();
    let mount = format!("the directory is on the mount {}", directory.display());
    assert!(cause.contains(&mount), "{cause}");
    drop(bound);
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(7).await,
        Outcome::Taken
    );
}
