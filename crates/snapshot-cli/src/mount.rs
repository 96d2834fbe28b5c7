//! Finds disks that `/etc/fstab` lists and that are not mounted. Files that are written there
//! vanish when the disk is mounted.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{self, Path, PathBuf};

use snapshot_file::filesystem::is_mount_point;

/// The mount point at or above `path` whose disk is missing.
pub(crate) fn missing(path: &Path) -> Option<PathBuf> {
    let table = fs::read("/etc/fstab").ok()?;
    let points = table.split(|byte| *byte == b'\n').filter_map(|line| {
        let mut fields = line
            .split(u8::is_ascii_whitespace)
            .filter(|it| !it.is_empty());
        fields.next().filter(|device| !device.starts_with(b"#"))?;
        let point = fields.next().filter(|point| point.starts_with(b"/"))?;
        Some(resolved(&unescaped(point)))
    });
    let (points, path): (Vec<_>, _) = (points.collect(), resolved(path));
    let mut on_this_disk = (path.ancestors()).take_while(|it| !is_mount_point(it).unwrap_or(false));
    let point =
        on_this_disk.find(|it| it.parent().is_some() && points.iter().any(|point| point == it));
    point.map(Path::to_path_buf)
}

/// `path` without symlinks, as far as it exists.
pub(crate) fn resolved(path: &Path) -> PathBuf {
    let path = path::absolute(path).unwrap_or_default();
    let resolve = |above: &Path| {
        let below = path.strip_prefix(above).ok()?;
        Some(above.canonicalize().ok()?.join(below))
    };
    let resolved = path.ancestors().find_map(resolve).unwrap_or_default();
    resolved.components().collect()
}

/// Decodes the octal escapes of a field, such as `\040` for a space.
fn unescaped(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    while let Some((&first, rest)) = field.split_first() {
        let digits = rest.get(..3).filter(|_| first == b'\\');
        let escaped = digits.and_then(|it| u8::from_str_radix(str::from_utf8(it).ok()?, 8).ok());
        bytes.push(escaped.unwrap_or(first));
        field = &rest[if escaped.is_some() { 3 } else { 0 }..];
    }
    OsString::from_vec(bytes).into()
}
