//! Provokes each message that suggests a command, runs that command as printed, and checks the
//! outcome.
//!
//! The `chown`, `mount`, `dmesg` and `chattr` hints do not run here, because they need root and a
//! second user.

use super::host::{Host, Layout};
use super::{code_spans, source};
use crate::support::checkpoint;

/// The suggested commands that have run, before their placeholders were filled in.
#[derive(Default)]
struct Followed(Vec<String>);

impl Followed {
    /// Runs the commands in `output` that contain `part`, in order, and returns what the last one
    /// prints. Each must exit with `code`. `fill` has the operator's value for each placeholder.
    #[track_caller]
    fn follow(
        &mut self,
        host: &Host,
        output: &str,
        part: &str,
        fill: &[(&str, &str)],
        code: i32,
    ) -> String {
        let is_command = |line: &&str| {
            !line.contains('`') && (line.starts_with("sudo ") || line.contains("blob-snapshot "))
        };
        let own_lines = output.lines().filter_map(|line| line.strip_prefix("  "));
        let own_lines = own_lines
            .map(|line| line.trim_start_matches("hint: "))
            .filter(is_command);
        let commands = own_lines.chain(output.lines().flat_map(code_spans));
        let mut last = None;
        for command in commands.filter(|command| command.contains(part)) {
            self.0.push(command.to_owned());
            let filled = fill
                .iter()
                .fold(command.to_owned(), |it, (from, to)| it.replace(from, to));
            last = Some(host.exits(code, &filled));
        }
        last.unwrap_or_else(|| panic!("no command with {part:?} in:\n{output}"))
    }

    /// Fails if the source suggests a command with arguments, and no command with its name and
    /// options has run.
    fn assert_complete(&self) {
        let mut missing = Vec::new();
        for (file, code) in source::files() {
            for (at, _) in code.match_indices("blob-snapshot ") {
                // Examples in help texts are indented, and are not hints.
                if !["`", "\"", "walrus "]
                    .iter()
                    .any(|start| code[..at].ends_with(start))
                {
                    continue;
                }
                let hint = code[at..].split(['`', '"']).next().unwrap_or_default();
                let mut words = hint.split([' ', '{', '=']).skip(1);
                let (Some(name), Some(_)) = (words.next(), words.clone().next()) else {
                    continue;
                };
                // A usage line is not a hint either.
                if name == "help" || hint.ends_with("--help") || hint.contains("[OPTIONS]") {
                    continue;
                }
                let mut needed = vec![format!("blob-snapshot {name}")];
                needed.extend(
                    words
                        .filter(|word| word.starts_with("--"))
                        .map(str::to_owned),
                );
                let is_same = |command: &String| needed.iter().all(|word| command.contains(word));
                // The format's hash contexts also start with the program's name.
                if !file.starts_with("snapshot-format/") && !self.0.iter().any(is_same) {
                    missing.push(format!("{file}: {hint}"));
                }
            }
        }
        assert!(missing.is_empty(), "no test runs {missing:#?}");
    }
}

#[test]
fn commands_suggested_in_messages_work_as_printed() {
    let mut followed = Followed::default();
    for layout in Layout::sample() {
        for scenario in [repair, invalid_blobs, lost_files] {
            scenario(&mut followed, &Host::with_ten_shards(layout));
        }
        for scenario in [compare, blob_id, proofs, files, permissions] {
            scenario(&mut followed, &Host::with_ten_shards(layout));
        }
    }
    followed.assert_complete();
}

fn repair(hints: &mut Followed, host: &Host) {
    host.miss_an_event();
    let output = host.exits(1, "blob-snapshot status");
    hints.follow(host, &output, "sudo ", &[], 0);
    host.succeeds("node_was stop start; has_rows_of $V2; has_events");

    let host = &Host::with_ten_shards(host.layout);
    host.stop_certifying();
    host.miss_an_event();
    host.succeeds("mirror $V2; cp -r $ROOT/node-b node-c");
    let status = "blob-snapshot status --peer https://node-b.example.com --peer node-c";
    let refreshed = hints.follow(host, &host.exits(1, status), "sudo ", &[], 0);
    assert!(refreshed.contains("was restored"), "{refreshed}");
    host.succeeds("node_was stop start; has_rows_of $V2; has_events");
}

fn compare(hints: &mut Followed, host: &Host) {
    host.miss_an_event();
    host.succeeds("cp $V2 'node b.bin'; blob-snapshot fingerprint 'node b.bin' > node-b.json");
    let own = "db/blob_info_snapshots/snapshot_epoch_11.bin";
    let output = host.exits(1, &format!("blob-snapshot compare {own} 'node b.bin'"));
    let rows = hints.follow(host, &output, "blob-snapshot diff", &[], 1);
    assert!(rows.contains("0x6976e5f8"), "{rows}");

    let output = host.exits(1, &format!("blob-snapshot compare {own} node-b.json"));
    hints.follow(host, &output, "blob-snapshot fingerprint", &[], 0);
    let rows = hints.follow(host, &output, "blob-snapshot compare", &[], 1);
    assert!(rows.contains("0x6976e5f8"), "{rows}");
}

fn blob_id(hints: &mut Followed, host: &Host) {
    let output = host.exits(2, "blob-snapshot inspect db --blob-id --n-shards 10");
    let on_database = [("compare", "compare db $V1")];
    hints.follow(host, &output, "blob-snapshot compare", &on_database, 0);

    let output = host.exits(3, "blob-snapshot blob-id db --n-shards 10");
    let [_, tx, _, seq, _, next] = &crate::support::cursor();
    let fill = [("EPOCH", "11"), ("NEXT", next), ("SEQ", seq), ("TX", tx)];
    let printed = hints.follow(host, &output, "blob-snapshot create", &fill, 0);
    let expected = host.succeeds("blob-snapshot blob-id - --n-shards 10 < $V1");
    assert!(printed.contains(&expected), "{printed}");
}

fn invalid_blobs(hints: &mut Followed, host: &Host) {
    let output = host.succeeds("cp $V1 copy.bin; blob-snapshot restore copy.bin --db new");
    let fill = [("/path/to/db", "/opt/walrus/db")];
    hints.follow(host, &output, "blob-snapshot invalid-blobs", &fill, 0);
    host.succeeds("blob-snapshot verify snapshot_epoch_11.invalid-blobs; rm snapshot_epoch_11.*");

    // The node's own snapshot is inside the database directory, where the list must not go.
    let own = "db/blob_info_snapshots/snapshot_epoch_11.bin";
    let publish = format!("blob-snapshot publish {own} --to $ROOT/node-b");
    let output = host.succeeds(&format!("cp $V1 {own}; {publish}"));
    hints.follow(host, &output, "blob-snapshot invalid-blobs", &[], 0);
    let option = "--invalid-blobs snapshot_epoch_11.invalid-blobs";
    assert!(output.contains(option), "{output}");
    host.succeeds(&format!("{publish} {option}"));
    host.succeeds("test -s $ROOT/node-b/11/snapshot_epoch_11.invalid-blobs");
}

fn lost_files(hints: &mut Followed, host: &Host) {
    host.succeeds("mv db/CURRENT .");
    let output = host.exits(3, "blob-snapshot restore $V2 --db db --replace-tables");
    host.succeeds("mv CURRENT db");
    hints.follow(host, &output, "blob-snapshot check", &[], 0);

    host.succeeds("touch db/RESTORE-UNFINISHED");
    let output = host.exits(3, "blob-snapshot check db");
    let digest = "$(blob-snapshot digest --files $V2 | cut -c1-16)";
    let fill = [("SNAPSHOT", "$V2"), ("DIGEST", digest)];
    hints.follow(host, &output, "--replace-tables", &fill, 0);
    host.succeeds("has_rows_of $V2");

    host.succeeds("empty_disk");
    let output = host.exits(1, "blob-snapshot status");
    hints.follow(host, &output, "blob-snapshot bootstrap", &[], 0);
    host.succeeds("has_rows_of $V2");
}

fn proofs(hints: &mut Followed, host: &Host) {
    let output = host.exits(1, "blob-snapshot verify $V1 --certified");
    hints.follow(host, &output, "blob-snapshot fetch", &[], 0);
    host.succeeds("cmp certified.bin $V2");

    let (_, output) = host.run("blob-snapshot fetch --certified --from certified.bin -o copy.bin");
    hints.follow(host, &output, "blob-snapshot verify", &[("FILE", "$V2")], 0);

    host.succeeds("mkdir store; blob-snapshot publish $V2 --to store");
    let output = host.exits(3, "blob-snapshot verify store");
    hints.follow(host, &output, "blob-snapshot ", &[], 0);
    host.succeeds("cmp snapshot.bin $V2; rm snapshot.bin");

    // `verify` sends no request, and the local store stands in for this one.
    let unencrypted = "http://store.invalid";
    let output = host.exits(3, &format!("blob-snapshot verify {unencrypted}"));
    let blob_id = "$(blob-snapshot blob-id $V2 --n-shards 10 | cut -c 1-43) --n-shards 10";
    let fill = [(unencrypted, "store"), ("BLOB_ID", blob_id)];
    hints.follow(host, &output, "blob-snapshot fetch", &fill, 0);
    host.succeeds("cmp snapshot.bin $V2");
}

fn files(hints: &mut Followed, host: &Host) {
    checkpoint(&host.home());
    let (_, output) = host.run("blob-snapshot verify checkpoint_epoch_11");
    hints.follow(host, &output, "blob-snapshot digest", &[], 0);
    hints.follow(host, &output, "blob-snapshot create", &[], 0);
    host.succeeds("blob-snapshot digest snapshot_epoch_11.bin $V1; rm snapshot_epoch_11.bin");

    let (_, output) = host.run("blob-snapshot convert $V1 --format-version 2 -o v2.bin");
    let on_checkpoint = [("create", "create checkpoint_epoch_11")];
    hints.follow(host, &output, "blob-snapshot create", &on_checkpoint, 0);
    host.succeeds("blob-snapshot digest snapshot_epoch_11.bin $V2");

    let output = host.exits(2, "blob-snapshot verify $V1 --expect-digest 12");
    let on_file = [("--files", "--files $V1")];
    hints.follow(host, &output, "digest --files", &on_file, 0);

    let (_, output) = host.run("gzip < $V1 > 'my copy.gz'; blob-snapshot verify 'my copy.gz'");
    hints.follow(host, &output, "> ", &[], 0);
    host.succeeds("cmp 'my copy' $V1; tar -cf 'my.tar' 'my copy'; rm 'my copy'");
    let (_, output) = host.run("blob-snapshot verify my.tar");
    hints.follow(host, &output, "tar -x", &[], 0);
    host.succeeds("cmp 'my copy' $V1");
}

fn permissions(hints: &mut Followed, host: &Host) {
    let publish = "blob-snapshot publish $V2 --to '/srv/my snapshots'";
    let output = host.succeeds(&format!("mkdir -m 700 '/srv/my snapshots'; {publish}"));
    hints.follow(host, &output, "chmod ", &[], 0);
    assert!(!host.succeeds(publish).contains("chmod"));

    let attest = "blob-snapshot attest $V2 --key 'my key' --network testnet";
    host.succeeds(
        "echo BACsXeIZ7a5i+f3uoPw/OvSP2DLyL6xQggrBEXTW4Gi9 > 'my key'; chmod 666 'my key'",
    );
    let (_, output) = host.run(attest);
    hints.follow(host, &output, "chmod ", &[], 0);
    assert!(!host.succeeds(attest).contains("chmod"));
}
