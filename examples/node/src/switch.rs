//! Tests the key `blob_info_snapshot.hook` as an operator uses it: edit the configuration, restart
//! the node, wait for a boundary, and look at the log, the metrics and the files.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use tempfile::TempDir;

use crate::node::Result;

/// What a configuration must lead to.
#[derive(Clone, Copy, PartialEq)]
enum Expected {
    Off,
    OffWithWarning,
    Live,
    Checkpoint,
}

/// The content of the section `blob_info_snapshot`, and its effect.
type Setting = (&'static str, Expected);

const ABSENT: Setting = ("enabled: true", Expected::Off);
const OFF: Setting = ("hook: off", Expected::Off);
const CHECKPOINT: Setting = ("hook: checkpoint", Expected::Checkpoint);

/// The test changes each of these settings to each other one.
const MAIN_SETTINGS: [Setting; 6] = [
    ABSENT,
    OFF,
    ("hook: false", Expected::Off),
    ("hook: live", Expected::Live),
    CHECKPOINT,
    ("hook: chekpoint", Expected::OffWithWarning),
];

const OTHER_SETTINGS: [Setting; 11] = [
    ("hook:", Expected::Off),
    ("hook: 'false'", Expected::Off),
    ("{ enabled: false, hook: live }", Expected::Off),
    ("hook: 'live' # with a comment", Expected::Live),
    ("hook: true", Expected::OffWithWarning),
    ("hook: Live", Expected::OffWithWarning),
    ("hook: snapshot", Expected::OffWithWarning),
    ("hook: 1", Expected::OffWithWarning),
    ("hook: [live]", Expected::OffWithWarning),
    ("hook: { mode: live }", Expected::OffWithWarning),
    ("hook: !live", Expected::OffWithWarning),
];

pub(super) fn test(blob_snapshot: &str) -> Result<()> {
    let mut host = Host {
        directory: tempfile::tempdir()?,
        epoch: 0,
    };
    take_and_compare_checkpoint(&mut host, blob_snapshot)?;

    for (index, &first) in MAIN_SETTINGS.iter().enumerate() {
        host.restart_with(first)?;
        for &second in &MAIN_SETTINGS[index + 1..] {
            host.restart_with(second)?;
            host.restart_with(first)?;
        }
    }
    for setting in OTHER_SETTINGS {
        host.restart_with(setting)?;
    }
    println!("the hook followed its key through {} restarts", host.epoch);
    Ok(())
}

/// Follows "Get a checkpoint" in `docs/checkpoints.md`.
fn take_and_compare_checkpoint(host: &mut Host, blob_snapshot: &str) -> Result<()> {
    host.restart_with(ABSENT)?;
    host.restart_with(CHECKPOINT)?;

    let checkpoint = host.snapshots().join("checkpoint_epoch_2");
    let own_file = host.snapshots().join("snapshot_epoch_2.bin");
    let mut digest = Command::new(blob_snapshot);
    let printed = output_of(
        digest
            .args(["digest", "--files"])
            .args([&checkpoint, &own_file]),
    )?;
    print!("{printed}");
    let digests: Vec<_> = printed.lines().map(|line| line.split(' ').next()).collect();
    assert_eq!(digests, [digests[0]; 2]);

    host.restart_with(OFF)?;
    fs::remove_dir_all(checkpoint)?;
    host.restart_with(OFF)?;
    assert_eq!(host.names()?, ["snapshot_epoch_4.bin"]);
    Ok(())
}

/// A node's configuration and database.
struct Host {
    directory: TempDir,
    /// The latest epoch whose boundary the node has handled.
    epoch: u8,
}

impl Host {
    /// Runs the node until after its next boundary, and checks the effect of the setting.
    fn restart_with(&mut self, (section, expected): Setting) -> Result<()> {
        let names_before = self.names()?;
        self.epoch += 1;
        let epoch = self.epoch;

        let config = format!("storage_path: db\nblob_info_snapshot:\n  {section}\n");
        fs::write(self.directory.path().join("node.yaml"), config)?;
        let mut node = Command::new(env::current_exe()?);
        node.args(["node", "node.yaml", &epoch.to_string()]);
        let output = output_of(node.current_dir(&self.directory))?;
        let context = format!("`{section}` after {names_before:?}:\n{output}");

        let is_on = matches!(expected, Expected::Live | Expected::Checkpoint);
        assert_eq!(output.contains("added metrics: 0"), !is_on, "{context}");
        assert!(
            is_on || !output.contains("thread snapshot-hook"),
            "{context}"
        );
        let has_hook_written = output.contains("serialized blob info snapshot");
        assert_eq!(has_hook_written, expected == Expected::Live, "{context}");
        let has_hook_encoded = output.contains("the hook has encoded the snapshot for the node");
        assert_eq!(has_hook_encoded, expected == Expected::Live, "{context}");

        let mut expected_names = match expected {
            Expected::Live => vec![format!("snapshot_epoch_{epoch}.invalid-blobs")],
            Expected::Checkpoint => vec![format!("checkpoint_epoch_{epoch}")],
            // A hook that is off neither creates nor removes a file.
            Expected::Off | Expected::OffWithWarning => names_before.clone(),
        };
        expected_names.retain(|name| !name.ends_with(".bin"));
        expected_names.push(format!("snapshot_epoch_{epoch}.bin"));
        expected_names.sort();
        assert_eq!(self.names()?, expected_names, "{context}");

        let mut expected_warnings = Vec::new();
        if expected == Expected::OffWithWarning {
            expected_warnings.push("must be live, checkpoint or off");
        }
        if !is_on {
            let names = names_before.iter().map(String::as_str);
            expected_warnings.extend(names.filter(|name| name.starts_with("checkpoint")));
        }
        // When the hook is turned on, it finds a file of the node's writer. It can add that file's
        // list of invalid blobs only from a checkpoint of the same epoch.
        let previous = epoch - 1;
        let can_have_list = names_before.contains(&format!("checkpoint_epoch_{previous}"))
            || names_before.contains(&format!("snapshot_epoch_{previous}.invalid-blobs"));
        if expected == Expected::Live && !can_have_list {
            expected_warnings.push("has no list of invalid blobs");
        }

        let is_warning = |line: &&str| line.contains("WARN") || line.contains("ERROR");
        let warnings: Vec<&str> = output.lines().filter(is_warning).collect();
        assert_eq!(warnings.len(), expected_warnings.len(), "{context}");
        for (warning, words) in warnings.iter().zip(expected_warnings) {
            assert!(warning.contains(words), "{context}");
        }
        // A hook that is off must not call the node's own snapshot a leftover.
        assert!(is_on || !output.contains(".bin"), "{context}");
        Ok(())
    }

    fn snapshots(&self) -> PathBuf {
        self.directory.path().join("db/blob_info_snapshots")
    }

    /// The sorted names in the directory of snapshots.
    fn names(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        if self.snapshots().try_exists()? {
            for entry in fs::read_dir(self.snapshots())? {
                names.push(entry?.file_name().to_string_lossy().into_owned());
            }
        }
        names.sort();
        Ok(names)
    }
}

fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    assert!(output.status.success(), "{command:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
