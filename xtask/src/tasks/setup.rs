//! Finds the tools that a build needs, and installs the missing ones if the user agrees.
//!
//! Every task that builds begins with this, so that a user learns at once what is missing, and not
//! after ten minutes.

use std::io::{IsTerminal as _, Write as _};

use anyhow::{Result, bail, ensure};
use xshell::{Shell, cmd};

use super::package_manager::PackageManager;
use crate::print;

/// Whether to install what is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Install {
    /// Only say how.
    No,
    /// Install as root. Ask any other user, if there is a terminal.
    Ask,
    Yes,
}

impl Install {
    /// The choice that the option `--yes` stands for.
    pub(crate) const fn ask_unless(yes: bool) -> Self {
        if yes { Self::Yes } else { Self::Ask }
    }
}

/// Something that a task needs.
#[derive(Clone, Copy)]
pub(crate) struct Need {
    /// The Debian package that has it, or the crate to install with cargo if the name begins with
    /// `cargo-`.
    package: &'static str,
    what: &'static str,
    /// A shell command that fails if it is missing, and otherwise prints its version in the first
    /// line.
    probe: &'static str,
}

/// What every build needs.
const BUILD: [Need; 4] = [
    Need {
        package: "g++",
        what: "a C++ compiler, for RocksDB",
        // `CXX` is a path, which may have spaces, or a command with arguments.
        probe: r#""${CXX:-c++}" --version || ${CXX:-c++} --version"#,
    },
    Need {
        package: "libclang-dev",
        what: "libclang and its headers, for RocksDB's Rust bindings",
        // These are the places where bindgen looks: the variable, the linker's cache, the
        // directory that LLVM names, and Xcode's toolchain. Debian's `libclang1-N` has
        // `libclang-N.so` and `libclang.so.1`, but not the headers, such as `stdbool.h`.
        probe: r#"if [ -n "$LIBCLANG_PATH" ]; then echo "libclang in $LIBCLANG_PATH"; exit; fi
            PATH=$PATH:/sbin
            for library in $(ldconfig -p | grep -o '/.*/libclang[-.][0-9s].*'); do
                case $library in */libclang-[0-9]*)
                    ls "${library%/*}"/../llvm-*/lib/clang/*/include/stdbool.h >&2 || continue
                esac
                echo "$library"
                exit
            done
            llvm=$(llvm-config --libdir)
            ls "$llvm/libclang.so" || ls "$llvm/libclang.dylib" ||
                ls "$(dirname "$(xcrun --find clang)")"/../lib/libclang.dylib"#,
    },
    Need {
        package: "python3",
        what: "Python 3.9 or later, for the second decoder",
        probe: "python3 -c 'import sys; sys.version_info >= (3, 9) or exit(1)' && python3 \
            --version",
    },
    Need {
        package: "git",
        what: "git",
        probe: "git --version",
    },
];

/// Needed for the tests.
pub(crate) const JQ: Need = Need {
    package: "jq",
    what: "jq, for the commands of the manual",
    probe: "jq --version",
};

/// Needed for the step `deny` of the tests.
pub(crate) const CARGO_DENY: Need = Need {
    package: "cargo-deny",
    what: "cargo-deny, which checks dependencies against deny.toml",
    probe: "cargo deny --version",
};

/// Needed for `cargo xtask fuzz`.
pub(crate) const CARGO_FUZZ: Need = Need {
    package: "cargo-fuzz",
    what: "cargo-fuzz, which builds the targets of fuzz/",
    probe: "cargo fuzz --version",
};

/// Needed for the binary of a release.
pub(crate) const CARGO_AUDITABLE: Need = Need {
    package: "cargo-auditable",
    what: "cargo-auditable, which lists the dependencies in the program",
    // `cargo-auditable` has no option for its version: it passes all arguments on to cargo.
    probe: "command -v cargo-auditable",
};

/// Needed for packages.
pub(crate) const PACKAGING: [Need; 2] = [
    Need {
        package: "cargo-deb",
        what: "cargo-deb, which makes the package",
        probe: "cargo deb --version",
    },
    Need {
        package: "dpkg-dev",
        what: "dpkg-dev, which finds the libraries that the package depends on",
        probe: "dpkg-shlibdeps --version",
    },
];

/// Needed to boot the hosts on which a package is tested.
pub(crate) const HOSTS: [Need; 4] = [
    Need {
        package: "debootstrap",
        what: "debootstrap, which makes the Debian that the package is tested in",
        probe: "debootstrap --version",
    },
    Need {
        package: "iproute2",
        what: "ip, which connects the hosts",
        probe: "ip -Version",
    },
    Need {
        package: "procps",
        what: "pgrep, which finds each host's systemd",
        probe: "pgrep --version",
    },
    JQ,
];

/// Needed for the test of a release's package.
pub(crate) const LINTIAN: Need = Need {
    package: "lintian",
    what: "lintian, which checks the package against Debian's policy",
    probe: "lintian --version",
};

/// Needed for the test of a release's binary.
pub(crate) const QEMU: Need = Need {
    package: "qemu-user",
    what: "qemu-user, which emulates an old CPU",
    probe: "qemu-x86_64 --version",
};

/// Makes sure that the tools of every build and those in `more` are installed, and prints their
/// versions in one line. If tools are missing and not to be installed, the error contains the
/// command that installs them.
pub(crate) fn run(install: Install, more: &[Need]) -> Result<()> {
    let sh = Shell::new()?;
    let needs = [&BUILD[..], more].concat();
    let missing = |need: &&Need| find(&sh, need.probe).is_none();
    let wanted: Vec<&Need> = needs.iter().filter(missing).collect();
    if !wanted.is_empty() {
        print::heading("something is missing");
        for need in &wanted {
            print::note(&format!("missing: {}", need.what));
        }
        let is_root = cmd!(sh, "id -u").read()? == "0";
        let Some(command) = command(&wanted, PackageManager::find(&sh), is_root) else {
            bail!("install the missing tools with this system's package manager");
        };
        if !is_agreed(install, is_root, &command)? {
            bail!("something is missing; this installs it:\n\n    {command}\n");
        }
        cmd!(sh, "sh -c {command}").run()?;
        if let Some(need) = needs.iter().find(missing) {
            bail!("installed, but still not found: {}", need.what);
        }
    }
    let found = needs.iter().filter_map(|need| find(&sh, need.probe));
    let found: Vec<String> = found.collect();
    print::note(&format!("found {}", found.join(", ")));
    Ok(())
}

fn find(sh: &Shell, probe: &str) -> Option<String> {
    let printed = cmd!(sh, "sh -c {probe}").ignore_stderr().read().ok()?;
    printed.lines().next().map(str::to_owned)
}

/// The shell command that installs what is missing; `None` if that needs an unknown `manager`.
fn command(missing: &[&Need], manager: Option<PackageManager>, is_root: bool) -> Option<String> {
    let packages = missing.iter().map(|need| need.package);
    let (cargo, system): (Vec<_>, Vec<_>) = packages.partition(|name| name.starts_with("cargo-"));
    let mut commands = Vec::new();
    if !system.is_empty() {
        commands.push(manager?.install(&system, is_root));
    }
    if !cargo.is_empty() {
        commands.push(format!("cargo install --locked {}", cargo.join(" ")));
    }
    Some(commands.join(" && "))
}

fn is_agreed(install: Install, is_root: bool, command: &str) -> Result<bool> {
    if install != Install::Ask || is_root {
        return Ok(install != Install::No);
    }
    let (stdin, mut stdout) = (std::io::stdin(), std::io::stdout());
    if !stdin.is_terminal() || !stdout.is_terminal() {
        return Ok(false);
    }
    write!(stdout, "\n    {command}\n\nRun this now? [y/N] ")?;
    stdout.flush()?;
    let mut answer = String::new();
    ensure!(stdin.read_line(&mut answer)? > 0, "no answer");
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_installed_unasked() {
        let agreed = |install, is_root| is_agreed(install, is_root, "true").unwrap();
        assert!(!agreed(Install::No, true) && !agreed(Install::No, false));
        assert!(agreed(Install::Yes, false) && agreed(Install::Ask, true));
    }

    #[test]
    fn the_command_is_one_that_a_user_can_paste() {
        let [compiler, libclang, ..] = &BUILD;
        assert_eq!(
            command(
                &[compiler, libclang, &CARGO_DENY],
                Some(PackageManager::Apt),
                false
            )
            .unwrap(),
            "sudo apt-get update && sudo DEBIAN_FRONTEND=noninteractive apt-get install -y \
             --no-install-recommends g++ libclang-dev && cargo install --locked cargo-deny"
        );
        assert_eq!(
            command(&[&CARGO_DENY], None, true).unwrap(),
            "cargo install --locked cargo-deny"
        );
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn setup_misses_debians_libclang_without_its_headers() {
        let sh = Shell::new().unwrap();
        let root = sh.create_temp_dir().unwrap();
        sh.change_dir(root.path());
        // The path is relative to the probe's directory, because the root's path may have spaces.
        let library = "/proc/self/cwd/lib/x86_64-linux-gnu/libclang-14.so.13";
        sh.create_dir("lib/x86_64-linux-gnu").unwrap();
        sh.write_file("lib/llvm-14/lib/libclang.so.1", "").unwrap();
        let programs = [
            ("ldconfig", format!("echo 'libclang-14.so.13 => {library}'")),
            ("llvm-config", "echo lib/llvm-14/lib".to_owned()),
        ];
        for (name, script) in programs {
            sh.write_file(name, script).unwrap();
            cmd!(sh, "chmod +x {name}").run().unwrap();
        }
        sh.set_var("PATH", format!(".:{}", sh.var("PATH").unwrap()));
        sh.set_var("LIBCLANG_PATH", "");

        let [_, libclang, ..] = &BUILD;
        assert_eq!(find(&sh, libclang.probe), None);
        sh.write_file("lib/llvm-14/lib/clang/14.0.6/include/stdbool.h", "")
            .unwrap();
        assert_eq!(find(&sh, libclang.probe).as_deref(), Some(library));
    }

    #[test]
    fn what_is_missing_is_not_found() {
        let sh = Shell::new().unwrap();
        assert_eq!(find(&sh, "echo one; echo two").as_deref(), Some("one"));
        assert_eq!(find(&sh, "no-such-program-anywhere --version"), None);
        assert_eq!(find(&sh, "echo old; exit 1"), None);
    }
}
