//! What an operator sees in a terminal: the demo's commands, both recovery procedures, and the
//! likeliest mistakes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::outputs::unwritable::as_nobody;
use crate::support::real_node::real_fixture;
use crate::support::{TempDir, cleaned, command, fixture, run};

const WIDTHS: [usize; 2] = [80, 120];

/// The directory that the screens show. The real one has a name of the same length, so that the
/// lines break at the same words.
const HOME: &str = "/opt/walrus";

/// Runs a shell script on a pseudoterminal, and masks the figures that differ between runs.
const TERMINAL: &str = r#"
import os, pty, re, sys
pid, terminal = pty.fork()
if pid == 0:
    os.execvp("sh", ["sh", "-ec", *sys.argv[1:]])
shown = b""
try:
    while part := os.read(terminal, 4096):
        shown += part
except OSError:
    pass
text = shown.decode().replace("\r", "")
text = re.sub(r"\d+\.\d+(\s+s)\b", r"0.000\1", text)
text = re.sub(r"needed,\s+[\d.]+\s+\w+\s+free", "needed,\n  [space] free", text)
print(text, end="")
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"#;

/// `show` prints a command and its output. `quietly` prepares the next screen.
const FUNCTIONS: &str = r#"
show() { echo "$ blob-snapshot $*"; $AS_USER "$PROGRAM" "$@" || echo "[exit code $?]"; echo; }
quietly() { $AS_USER "$PROGRAM" "$@" > /dev/null 2>&1; }
[ -z "$AS_USER" ] || chown -R 65534:65534 .
"#;

/// A directory with a node's configuration and the snapshot `s.bin` of epoch 6.
fn host() -> TempDir {
    let dir = tempfile::Builder::new()
        .prefix("")
        .rand_bytes(HOME.len() - "/tmp/".len())
        .tempdir_in("/tmp")
        .expect("a directory");
    let config = format!(
        "storage_path: {}/db\npublic_host: node\n",
        dir.path().display()
    );
    fs::write(dir.path().join("node.yaml"), config).expect("written");
    fs::copy(real_fixture("snapshot.bin"), dir.path().join("s.bin")).expect("copied");
    dir
}

fn unpack_database(name: &str, to: &Path) {
    let unpacked = to.with_extension("unpacked");
    test_support::unpack(&real_fixture(&format!("{name}.tar.zst")), &unpacked);
    let entry = fs::read_dir(unpacked)
        .expect("listed")
        .next()
        .expect("a database");
    fs::rename(entry.expect("an entry").path(), to).expect("moved");
}

/// Runs `script` in a terminal of `width` columns. Root gets other warnings, so it runs the
/// commands as another user.
fn screen(dir: &Path, width: usize, script: &str) -> String {
    let user = as_nobody(dir);
    let words = [user.get_program()].into_iter().chain(user.get_args());
    let mut words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    let program = PathBuf::from(&*words.pop().expect("the program"));

    let mut python = cleaned(Command::new("python3"));
    python
        .args([
            "-c",
            TERMINAL,
            &format!("stty cols {width} rows 24{FUNCTIONS}{script}"),
        ])
        .env("PROGRAM", program)
        .env("STATE_DIRECTORY", dir.join("state"))
        .envs([("AS_USER", words.join(" ").as_str()), ("TERM", "dumb")]);
    let shown = run(python.current_dir(dir)).exits(0).text();
    shown.replace(&*dir.to_string_lossy(), HOME)
}

fn assert_screens(name: &str, prepare: impl Fn(&Path), script: &str) {
    for width in WIDTHS {
        let dir = host();
        prepare(dir.path());
        insta::assert_snapshot!(format!("{name}_{width}"), screen(dir.path(), width, script));
    }
}

/// Writes the counted snapshot `from` without its first row.
fn lose_first_row(from: &Path, to: &Path) {
    let mut bytes = fs::read(from).expect("read");
    let row = 18 + usize::from(bytes[8]);
    let row_length = 34 + usize::from(bytes[row + 33]);
    // The table's row count is big-endian, and ends where the row starts.
    bytes[row - 1] -= 1;
    bytes.drain(row..row + row_length);
    fs::write(to, bytes).expect("written");
}

#[test]
fn screens_of_checkpoints() {
    let prepare = |dir: &Path| {
        test_support::unpack(
            &fixture("../private-network/checkpoint-mode-boundary.tar.zst"),
            dir,
        );
        lose_first_row(&dir.join("snapshot_epoch_7.bin"), &dir.join("wrong.bin"));
    };
    let script = "
        show blob-id checkpoint_epoch_7 wrong.bin --n-shards 13
        show compare checkpoint_epoch_7 snapshot_epoch_7.bin wrong.bin
        show diff checkpoint_epoch_7 wrong.bin
        show create checkpoint_epoch_7 --framing counted --output node.bin
        show inspect checkpoint_epoch_7";
    assert_screens("checkpoints", prepare, script);
}

#[test]
fn screens_of_both_recoveries() {
    let prepare = |dir: &Path| {
        unpack_database("healthy", &dir.join("db"));
        for name in ["store-a", "store-b", "store-c", "db/blob_info_snapshots"] {
            fs::create_dir(dir.join(name)).expect("created");
        }
        lose_first_row(&dir.join("s.bin"), &dir.join("wrong.bin"));
    };
    let script = "
        printf 'store-b\nstore-c\n' > blob-snapshot-peers
        chmod 644 blob-snapshot-peers
        quietly invalid-blobs db --all -o list
        quietly publish s.bin --invalid-blobs list --to store-b --to store-c --n-shards 10
        quietly restore wrong.bin --db db --replace-tables
        rm db/TABLES_ORIGIN db/blob_info_snapshots/*
        cp -p wrong.bin db/blob_info_snapshots/snapshot_epoch_6.bin

        show status --config node.yaml --n-shards 10
        show bootstrap --config node.yaml --replace-tables --keep-old --dry-run
        show bootstrap --config node.yaml --replace-tables --keep-old
        show publish --config node.yaml --to store-a --n-shards 10
        show inspect store-a

        rm -r db/* db.old
        show status --config node.yaml --n-shards 10
        show bootstrap --config node.yaml

        rm db/TABLES_ORIGIN db/blob_info_snapshots/*
        show status --config node.yaml --n-shards 10";
    assert_screens("recoveries", prepare, script);
}

#[test]
fn screens_of_likely_mistakes() {
    let prepare = |dir: &Path| {
        unpack_database("behind", &dir.join("stopped"));
        let snapshot = fs::read(dir.join("s.bin")).expect("read");
        fs::write(dir.join("cut.bin"), &snapshot[..999]).expect("written");
        fs::create_dir(dir.join("copies")).expect("created");
        fs::write(dir.join("copies/snapshot_epoch_6.bin"), snapshot).expect("written");
    };
    let script = "
        show restore s.bin --db new
        show restore s.bin --db stopped
        show verify cut.bin
        show verify stopped
        show verify s.bin --expect-content 12
        show blob-id stopped
        show digest stopped s.bin
        show status --snapshot-dir copies --n-shards 10
        show bootstrap --config node.yaml
        show publish s.bin --to 'a disk that is not mounted/my store' --n-shards 10";
    assert_screens("mistakes", prepare, script);
}

#[test]
fn screens_of_help_fit_and_keep_their_examples() {
    let dir = host();
    for line in [
        "--help",
        "-h",
        "status --help",
        "blob-id --help",
        "bootstrap -h",
    ] {
        let shown = screen(dir.path(), 60, &format!("show {line}"));
        let piped = command(dir.path(), line).exits(0).text();

        let is_example = |line: &&str| line.starts_with("  blob-snapshot ");
        assert!(
            shown
                .lines()
                .filter(is_example)
                .eq(piped.lines().filter(is_example)),
            "{shown}"
        );
        assert!(
            shown
                .lines()
                .all(|line| line.len() <= 60 || is_example(&line)),
            "{shown}"
        );
        let words = shown.lines().skip(1).flat_map(str::split_whitespace);
        assert!(words.eq(piped.split_whitespace()), "{shown}");
    }
}

#[test]
fn screens_leave_pipes_and_json_on_one_line() {
    let dir = host();
    let script = "
        export COLUMNS=30
        show verify missing 2> piped > /dev/null
        show verify missing --json";
    let shown = screen(dir.path(), 30, script);

    let piped = fs::read_to_string(dir.path().join("piped")).expect("read");
    assert_eq!(piped.lines().count(), 2, "an error and its hint: {piped}");
    let is_json = |line: &&str| serde_json::from_str::<serde_json::Value>(line).is_ok();
    assert_eq!(shown.lines().filter(is_json).count(), 2, "{shown}");
}
