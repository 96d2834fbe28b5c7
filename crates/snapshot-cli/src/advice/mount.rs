//! Finds disks that `/etc/fstab` lists but that are not mounted. Files that are written below such
//! a mount point land on another disk, and are hidden once the right disk is mounted.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{self, Path, PathBuf};

use snapshot_file::filesystem::is_mount_point;

/// The mount point at or above `path` whose disk is missing.
pub(crate) fn missing(path: &Path) -> Option<PathBuf> {
    let fstab = fs::read("/etc/fstab").ok()?;
    let listed: Vec<PathBuf> = fstab
        .split(|byte| *byte == b'\n')
        .filter_map(mount_point_of)
        .collect();

    for ancestor in resolved(path).ancestors() {
        // `path` is on the disk that is mounted here, even if another is missing further up.
        if is_mount_point(ancestor).unwrap_or(false) {
            return None;
        }
        let is_root = ancestor.parent().is_none();
        if !is_root && listed.iter().any(|point| point == ancestor) {
            return Some(ancestor.to_path_buf());
        }
    }
    None
}

/// The mount point in a `line` of `/etc/fstab`. Comments and swap space have none.
fn mount_point_of(line: &[u8]) -> Option<PathBuf> {
    let mut fields = line
        .split(u8::is_ascii_whitespace)
        .filter(|field| !field.is_empty());
    let device = fields.next()?;
    let point = fields.next()?;
    if device.starts_with(b"#") || !point.starts_with(b"/") {
        return None;
    }
    Some(resolved(&unescaped(point)))
}

/// Makes `path` absolute, and resolves the symlinks in the part of it that exists.
pub(crate) fn resolved(path: &Path) -> PathBuf {
    let path = path::absolute(path).unwrap_or_default();
    for ancestor in path.ancestors() {
        if let Ok(canonical) = ancestor.canonicalize()
            && let Ok(rest) = path.strip_prefix(ancestor)
        {
            // Joining an empty `rest` adds a slash, which `components` drops.
            return canonical.join(rest).components().collect();
        }
    }
    PathBuf::new()
}

/// Decodes the octal escapes of a field, such as `\040` for a space.
fn unescaped(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    while let Some((&first, rest)) = field.split_first() {
        if first == b'\\'
            && let Some((digits, after_digits)) = rest.split_at_checked(3)
            && let Some(byte) = parse_octal(digits)
        {
            bytes.push(byte);
            field = after_digits;
        } else {
            bytes.push(first);
            field = rest;
        }
    }
    OsString::from_vec(bytes).into()
}

fn parse_octal(digits: &[u8]) -> Option<u8> {
    let digits = str::from_utf8(digits).ok()?;
    u8::from_str_radix(digits, 8).ok()
}
