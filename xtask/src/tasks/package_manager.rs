//! Builds the shell command that installs packages on this system, given their names in Debian.

use xshell::{Shell, cmd};

#[derive(Clone, Copy, Debug)]
pub(super) enum PackageManager {
    Apt,
    Dnf,
    Pacman,
    Homebrew,
}

impl PackageManager {
    pub(super) fn find(sh: &Shell) -> Option<Self> {
        let managers = [
            ("apt-get", Self::Apt),
            ("dnf", Self::Dnf),
            ("pacman", Self::Pacman),
            ("brew", Self::Homebrew),
        ];
        for (program, manager) in managers {
            let probe = format!("command -v {program}");
            if cmd!(sh, "/bin/sh -c {probe}").read().is_ok() {
                return Some(manager);
            }
        }
        None
    }

    pub(super) fn install_command(self, debian_names: &[&str], is_root: bool) -> String {
        let names: Vec<&str> = debian_names
            .iter()
            .map(|name| self.package_name(name))
            .collect();
        let names = names.join(" ");
        let sudo = if is_root { "" } else { "sudo " };
        match self {
            Self::Apt => format!(
                "{sudo}apt-get update && {sudo}DEBIAN_FRONTEND=noninteractive apt-get install -y \
                 --no-install-recommends {names}"
            ),
            Self::Dnf => format!("{sudo}dnf install -y {names}"),
            // A fresh image has no package databases. Arch supports syncing them only together
            // with an upgrade, so sync and upgrade only if the databases are missing.
            Self::Pacman => format!(
                "(pacman -Si pacman > /dev/null 2>&1 || {sudo}pacman -Syu --noconfirm) && \
                 {sudo}pacman -S --needed --noconfirm {names}"
            ),
            // Homebrew's `gcc` provides no `c++`, and Homebrew itself needs Apple's tools.
            Self::Homebrew if debian_names.contains(&"g++") => "xcode-select --install".to_owned(),
            Self::Homebrew => format!("brew install {names}"),
        }
    }

    fn package_name(self, debian_name: &str) -> &str {
        match (self, debian_name) {
            (Self::Dnf, "g++") => "gcc-c++",
            (Self::Dnf, "libclang-dev") => "clang-devel",
            (Self::Dnf, "iproute2") => "iproute",
            (Self::Dnf | Self::Pacman, "procps") => "procps-ng",
            (Self::Pacman, "g++") => "gcc",
            (Self::Pacman, "libclang-dev") => "clang",
            (Self::Homebrew, "libclang-dev") => "llvm",
            (Self::Pacman | Self::Homebrew, "python3") => "python",
            (Self::Pacman | Self::Homebrew, "dpkg-dev") => "dpkg",
            _ => debian_name,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn build_tool_install_command_uses_the_package_manager_found_on_the_path() {
        for (program, expected) in [
            ("dnf", "sudo dnf install -y clang-devel jq"),
            (
                "pacman",
                "(pacman -Si pacman > /dev/null 2>&1 || sudo pacman -Syu --noconfirm) && \
                 sudo pacman -S --needed --noconfirm clang jq",
            ),
            ("brew", "brew install llvm jq"),
        ] {
            let sh = Shell::new().unwrap();
            let dir = sh.create_temp_dir().unwrap();
            sh.set_var("PATH", dir.path());
            assert!(PackageManager::find(&sh).is_none());

            symlink(std::env::current_exe().unwrap(), dir.path().join(program)).unwrap();
            let manager = PackageManager::find(&sh).unwrap();
            assert_eq!(
                manager.install_command(&["libclang-dev", "jq"], false),
                expected
            );
        }
    }

    #[test]
    fn build_tool_install_command_translates_debian_package_names_for_dnf_and_homebrew() {
        let dnf = PackageManager::Dnf.install_command(&["g++", "iproute2", "procps"], true);
        assert_eq!(dnf, "dnf install -y gcc-c++ iproute procps-ng");
        let homebrew = PackageManager::Homebrew.install_command(&["g++", "libclang-dev"], false);
        assert_eq!(homebrew, "xcode-select --install");
    }
}
