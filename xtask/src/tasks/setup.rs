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
    /// Only print the command that would install it.
    No,
    /// Ask first, and do not install if there is no terminal. If the user is root, just install.
    Ask,
    Yes,
}

impl Install {
    /// The choice that the option `--yes` stands for.
    pub(crate) const fn ask_unless(yes: bool) -> Self {
        if yes { Self::Yes } else { Self::Ask }
    }
}

/// A tool or library that a task needs.
#[derive(Clone, Copy)]
pub(crate) struct Need {
    /// The Debian package that has it, or the crate to install with cargo if the name begins with
    /// `cargo-`.
    package: &'static str,
    description: &'static str,
    /// A shell command that fails if it is missing, and otherwise prints its version in the first
    /// line.
    probe: &'static str,
}

/// What every build needs.
const BUILD: [Need; 4] = [
    Need {
        package: "g++",
        description: "a C++ compiler, for RocksDB",
        // `CXX` is a path, which may have spaces, or a command with arguments.
        probe: r#""${CXX:-c++}" --version || ${CXX:-c++} --version"#,
    },
    Need {
        package: "libclang-dev",
        description: "libclang and its headers, for RocksDB's Rust bindings",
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
        description: "Python 3.9 or later, for the second decoder",
        probe: "python3 -c 'import sys; sys.version_info >= (3, 9) or exit(1)' && python3 \
            --version",
    },
    Need {
        package: "git",
        description: "git",
        probe: "git --version",
    },
];

/// Needed for the tests.
pub(crate) const JQ: Need = Need {
    package: "jq",
    description: "jq, for the commands of the manual",
    probe: "jq --version",
};

/// Needed for the step `deny` of the tests.
pub(crate) const CARGO_DENY: Need = Need {
    package: "cargo-deny",
    description: "cargo-deny, which checks dependencies against deny.toml",
    probe: "cargo deny --version",
};

/// Needed for `cargo xtask fuzz`.
pub(crate) const CARGO_FUZZ: Need = Need {
    package: "cargo-fuzz",
    description: "cargo-fuzz, which builds the targets of fuzz/",
    probe: "cargo fuzz --version",
};

/// Needed for the binary of a release.
pub(crate) const CARGO_AUDITABLE: Need = Need {
    package: "cargo-auditable",
    description: "cargo-auditable, which lists the dependencies in the program",
    // `cargo-auditable` has no option for its version: it passes all arguments on to cargo.
    probe: "command -v cargo-auditable",
};

/// Needed for packages.
pub(crate) const PACKAGING: [Need; 2] = [
    Need {
        package: "cargo-deb",
        description: "cargo-deb, which makes the package",
        probe: "cargo deb --version",
    },
    Need {
        package: "dpkg-dev",
        description: "dpkg-dev, which finds the libraries that the package depends on",
        probe: "dpkg-shlibdeps --version",
    },
];

/// Needed to boot the hosts on which a package is tested.
pub(crate) const HOSTS: [Need; 4] = [
    Need {
        package: "debootstrap",
        description: "debootstrap, which makes the Debian that the package is tested in",
        probe: "debootstrap --version",
    },
    Need {
        package: "iproute2",
        description: "ip, which connects the hosts",
        probe: "ip -Version",
    },
    Need {
        package: "procps",
        description: "pgrep, which finds each host's systemd",
        probe: "pgrep --version",
    },
    JQ,
];

/// Needed for the test of a release's package.
pub(crate) const LINTIAN: Need = Need {
    package: "lintian",
    description: "lintian, which checks the package against Debian's policy",
    probe: "lintian --version",
};

/// Needed for the test of a release's binary.
pub(crate) const QEMU: Need = Need {
    package: "qemu-user",
    description: "qemu-user, which emulates an old CPU",
    probe: "qemu-x86_64 --version",
};

/// Makes sure that the tools of every build and the `extra` ones are installed, and prints their
/// versions in one line. If tools are missing and not to be installed, the error contains the
/// command that installs them.
pub(crate) fn run(install: Install, extra: &[Need]) -> Result<()> {
    let sh = Shell::new()?;
    let needs = [&BUILD[..], extra].concat();
    let is_missing = |need: &&Need| probe_version(&sh, need.probe).is_none();
    let missing: Vec<&Need> = needs.iter().filter(is_missing).collect();

    if !missing.is_empty() {
        print::heading("something is missing");
        for need in &missing {
            print::note(&format!("missing: {}", need.description));
        }
        let is_root = cmd!(sh, "id -u").read()? == "0";
        let Some(command) = install_command(&missing, PackageManager::find(&sh), is_root) else {
            bail!("install the missing tools with this system's package manager");
        };
        if !may_install(install, is_root, &command)? {
            bail!("something is missing; this installs it:\n\n    {command}\n");
        }
        cmd!(sh, "sh -c {command}").run()?;
        if let Some(need) = needs.iter().find(is_missing) {
            bail!("installed, but still not found: {}", need.description);
        }
    }

    let found: Vec<String> = needs
        .iter()
        .filter_map(|need| probe_version(&sh, need.probe))
        .collect();
    print::note(&format!("found {}", found.join(", ")));
    Ok(())
}

/// Runs `probe`, and returns its first line, or `None` if the tool is missing.
fn probe_version(sh: &Shell, probe: &str) -> Option<String> {
    let printed = cmd!(sh, "sh -c {probe}").ignore_stderr().read().ok()?;
    printed.lines().next().map(str::to_owned)
}

/// The shell command that installs the `missing` tools. Returns `None` if they include a system
/// package, but no package `manager` was found.
fn install_command(
    missing: &[&Need],
    manager: Option<PackageManager>,
    is_root: bool,
) -> Option<String> {
    let packages = missing.iter().map(|need| need.package);
    let (cargo, system): (Vec<_>, Vec<_>) = packages.partition(|name| name.starts_with("cargo-"));
    let mut commands = Vec::new();
    if !system.is_empty() {
        commands.push(manager?.install_command(&system, is_root));
    }
    if !cargo.is_empty() {
        commands.push(format!("cargo install --locked {}", cargo.join(" ")));
    }
    Some(commands.join(" && "))
}

fn may_install(install: Install, is_root: bool, command: &str) -> Result<bool> {
    match install {
        Install::No => Ok(false),
        Install::Yes => Ok(true),
        Install::Ask if is_root => Ok(true),
        Install::Ask => ask_to_run(command),
    }
}

fn ask_to_run(command: &str) -> Result<bool> {
    let stdin = std::io::stdin();
    let mut stdout = std::io::stdout();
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
    fn build_tools_are_installed_without_a_prompt_only_with_the_yes_option_or_as_root() {
        let agreed = |install, is_root| may_install(install, is_root, "true").unwrap();
        assert!(!agreed(Install::No, true) && !agreed(Install::No, false));
        assert!(agreed(Install::Yes, false) && agreed(Install::Ask, true));
    }

    #[test]
    fn build_tool_install_command_covers_both_system_packages_and_cargo_crates() {
        let [compiler, libclang, ..] = &BUILD;
        assert_eq!(
            install_command(
                &[compiler, libclang, &CARGO_DENY],
                Some(PackageManager::Apt),
                false
            )
            .unwrap(),
            "sudo apt-get update && sudo DEBIAN_FRONTEND=noninteractive apt-get install -y \
             --no-install-recommends g++ libclang-dev && cargo install --locked cargo-deny"
        );
        assert_eq!(
            install_command(&[&CARGO_DENY], None, true).unwrap(),
            "cargo install --locked cargo-deny"
        );
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn libclang_counts_as_installed_on_debian_only_if_its_header_files_exist() {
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
        assert_eq!(probe_version(&sh, libclang.probe), None);
        sh.write_file("lib/llvm-14/lib/clang/14.0.6/include/stdbool.h", "")
            .unwrap();
        assert_eq!(probe_version(&sh, libclang.probe).as_deref(), Some(library));
    }

    #[test]
    fn tool_version_check_returns_the_first_output_line_only_if_the_command_succeeds() {
        let sh = Shell::new().unwrap();
        assert_eq!(
            probe_version(&sh, "echo one; echo two").as_deref(),
            Some("one")
        );
        assert_eq!(
            probe_version(&sh, "no-such-program-anywhere --version"),
            None
        );
        assert_eq!(probe_version(&sh, "echo old; exit 1"), None);
    }
}
