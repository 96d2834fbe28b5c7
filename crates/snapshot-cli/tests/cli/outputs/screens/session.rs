//! Records an operator's terminal session as a transcript.
//!
//! A *screen* is the output of one command. It can suggest further commands, in paragraphs that are
//! indented by four spaces. A test must run all of them before it records the next screen.

use std::collections::VecDeque;
use std::path::Path;
use std::process::Command;
use std::{fs, mem};

use crate::outputs::unwritable::as_nobody;
use crate::support::real_node::real_fixture;
use crate::support::{Outcome, TempDir, cleaned, run, search_path_with};

/// The directory that the screens show. The real one has a name of the same length, so that the
/// lines break at the same words.
const HOME: &str = "/opt/walrus";

/// Runs a shell script on a pseudoterminal, masks the numbers and the user that differ between
/// runs, and spells out the styles as tags such as `<bold>`.
const TERMINAL: &str = r#"
import os, re, sys
pid, terminal = os.forkpty()
if pid == 0:
    os.execvp("bash", ["bash", "-o", "pipefail", "-ec", *sys.argv[1:]])
shown = b""
try:
    while part := os.read(terminal, 4096):
        shown += part
except OSError:
    pass
text = shown.decode().replace("\r", "")
text = re.sub(r"\d+\.\d+(\s+s)\b", r"0.000\1", text)
text = re.sub(r"sudo (-u \S+ )?blob-snapshot", "sudo -u walrus blob-snapshot", text)
text = re.sub(r"needed,\s+[\d.]+\s+\w+\s+free", "needed,\n  [space] free", text)
for code, name in {0: "/", 1: "bold", 31: "red", 32: "green", 33: "yellow", 36: "cyan"}.items():
    text = text.replace(f"\x1b[{code}m", f"<{name}>")
print(text, end="")
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"#;

/// Shell code that precedes every script. It mocks `sudo` and `systemctl`, because a test has
/// neither the user `walrus` nor a running node. The ID 65534 is the user `nobody`.
const PRELUDE: &str = r#"
blob-snapshot() { $AS_USER "$PROGRAM" "$@"; }
sudo() { if [ "$1 $2" = "-u walrus" ]; then shift 2; fi; "$@"; }
systemctl() { [[ $* =~ ^(stop|start)\ walrus-node$ ]]; }
[ -z "$AS_USER" ] || chown -R 65534:65534 .
"#;

pub(super) struct Session {
    dir: TempDir,
    width: usize,
    variables: Vec<(&'static str, String)>,
    transcript: String,
    /// The commands on the last screen that have not been run.
    suggested: Vec<String>,
}

impl Session {
    /// Starts in a directory with a node's configuration and the snapshot `s.bin` of epoch 6.
    pub(super) fn new(width: usize) -> Self {
        let dir = tempfile::Builder::new()
            .prefix("")
            .rand_bytes(HOME.len() - "/tmp/".len())
            .tempdir_in("/tmp")
            .expect("a directory");
        let path = dir.path();
        let config = format!("storage_path: {}/db\npublic_host: node\n", path.display());
        fs::write(path.join("node.yaml"), config).expect("written");
        fs::copy(real_fixture("snapshot.bin"), path.join("s.bin")).expect("copied");

        // Root gets other warnings, so it runs the commands as another user. The last word of
        // `launcher` is the binary, and any earlier words switch the user.
        let launcher = as_nobody(path);
        let words = [launcher.get_program()]
            .into_iter()
            .chain(launcher.get_args());
        let mut words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
        let program = words.pop().expect("the program").into_owned();
        let variables = vec![
            ("PATH", search_path_with(Path::new(&program))),
            ("PROGRAM", program),
            ("AS_USER", words.join(" ")),
            ("STATE_DIRECTORY", format!("{}/state", path.display())),
            // This turns the progress bars off.
            ("TERM", "dumb".to_owned()),
        ];
        Self {
            dir,
            width,
            variables,
            transcript: String::new(),
            suggested: Vec::new(),
        }
    }

    pub(super) fn with_styles(mut self) -> Self {
        self.variables.push(("CLICOLOR_FORCE", "1".to_owned()));
        self
    }

    pub(super) fn dir(&self) -> &Path {
        self.dir.path()
    }

    fn run(&self, script: &str) -> Outcome {
        let script = format!("stty cols {} rows 24{PRELUDE}{script}", self.width);
        let mut python = cleaned(Command::new("python3"));
        python
            .args(["-Sc", TERMINAL, &script])
            .envs(self.variables.clone());
        run(python.current_dir(self.dir()))
    }

    /// Runs a `script` that must succeed, and returns its output instead of recording it.
    #[track_caller]
    pub(super) fn quietly(&self, script: &str) -> String {
        self.run(script).exits(0).text()
    }

    /// Records the screen of the program with these `arguments`.
    #[track_caller]
    pub(super) fn show(&mut self, arguments: &str) {
        self.record(&format!("blob-snapshot {arguments}"));
    }

    /// Runs the suggested commands as they are printed, and records their screens.
    #[track_caller]
    pub(super) fn show_suggested(&mut self) {
        assert!(!self.suggested.is_empty(), "{}", self.transcript);
        let mut commands = VecDeque::from(mem::take(&mut self.suggested));
        while let Some(command) = commands.pop_front() {
            self.record(&command);
            // What a repair suggests comes after the start of the node.
            commands.extend(self.suggested.drain(..));
        }
    }

    /// Runs the next suggested command after replacing each placeholder with its value. The command
    /// must exit with `code`, and its output is not recorded.
    #[track_caller]
    pub(super) fn follow(&mut self, placeholders: &[(&str, &str)], code: i32) {
        let mut command = self.suggested.remove(0);
        for (placeholder, value) in placeholders {
            assert!(command.contains(placeholder), "{command}");
            command = command.replace(placeholder, value);
        }
        self.run(&command).exits(code);
    }

    #[track_caller]
    fn record(&mut self, command: &str) {
        self.assert_all_followed();
        let outcome = self.run(command);
        let screen = outcome.text();

        let is_command = |line: &str| line.len() - line.trim_start().len() == 4;
        for paragraph in screen.split("\n\n") {
            if paragraph.lines().all(is_command) {
                self.suggested
                    .extend(paragraph.lines().map(|line| line.trim().to_owned()));
            }
        }

        self.transcript += &format!("$ {command}\n{screen}");
        if let Some(code @ 1..) = outcome.code {
            self.transcript += &format!("[exit code {code}]\n");
        }
        self.transcript.push('\n');
    }

    #[track_caller]
    fn assert_all_followed(&self) {
        assert!(self.suggested.is_empty(), "not run: {:?}", self.suggested);
    }

    #[track_caller]
    pub(super) fn transcript(&self) -> String {
        self.assert_all_followed();
        self.transcript
            .replace(&*self.dir().to_string_lossy(), HOME)
    }
}
