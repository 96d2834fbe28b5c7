//! Writes sorted rows as SST files, which a database then takes over.
//!
//! An empty table has no file: RocksDB refuses to write one without a row. RocksDB syncs a finished
//! file, and drops it from the page cache.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use node_tables::AnyFamily;
use rocksdb::{DBCompressionType, Options, SstFileWriter};
use snapshot_format::FormatVersion;

use crate::options;
use crate::restore::error::{RestoreError, cannot};
use crate::restore::report::FamilySummary;

/// Bytes of keys and values after which a new SST file begins, as in a node.
const FILE_BYTES: u64 = 64 << 20;

/// The number of files that this process has begun. It gives each file a name of its own.
static BEGUN: AtomicU64 = AtomicU64::new(0);

/// A directory of SST files, and how they are written.
pub(super) struct SstDir<'a> {
    pub(in crate::restore) path: &'a Path,
    options: Options,
}

impl<'a> SstDir<'a> {
    pub(in crate::restore) fn new(path: &'a Path) -> Self {
        let mut options = options::table_options();
        // Compressing is a third of the work of a restore, and the node compresses what it
        // compacts.
        options.set_compression_type(DBCompressionType::None);
        Self { path, options }
    }

    fn begin(&self, family: &str) -> Result<(SstFileWriter<'_>, SstFile), RestoreError> {
        let number = BEGUN.fetch_add(1, Ordering::Relaxed);
        let path = self.path.join(format!("{number:06}.sst"));
        let writer = SstFileWriter::create(&self.options);
        writer.open(&path).map_err(cannot("create", &path))?;
        let file = SstFile {
            family: family.to_owned(),
            path,
            bytes: 0,
            rows: 0,
        };
        Ok((writer, file))
    }
}

#[derive(Debug)]
pub(in crate::restore) struct SstFile {
    pub(in crate::restore) family: String,
    pub(in crate::restore) path: PathBuf,
    /// The length of the finished file; before that, the bytes of its keys and values.
    pub(in crate::restore) bytes: u64,
    pub(in crate::restore) rows: u64,
}

/// Writes one file after the other: at least one for each column family that has rows.
pub(super) struct SstWriter<'a> {
    dir: &'a SstDir<'a>,
    open: Option<(SstFileWriter<'a>, SstFile)>,
    files: Vec<SstFile>,
}

impl<'a> SstWriter<'a> {
    pub(in crate::restore) fn new(dir: &'a SstDir<'a>) -> Self {
        Self {
            dir,
            open: None,
            files: Vec::new(),
        }
    }

    /// Appends a row. Keys must increase as long as the family stays the same.
    #[inline]
    pub(super) fn put(
        &mut self,
        family: &str,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), RestoreError> {
        if let Some((_, file)) = &self.open
            && (file.family != family || file.bytes >= FILE_BYTES)
        {
            self.close()?;
        }
        let (writer, file) = match &mut self.open {
            Some(open) => open,
            None => self.open.insert(self.dir.begin(family)?),
        };

        let written = writer.put(key, value);
        written.map_err(cannot("write", &file.path))?;
        file.bytes += (key.len() + value.len()) as u64;
        file.rows += 1;
        Ok(())
    }

    pub(in crate::restore) fn finish(mut self) -> Result<Vec<SstFile>, RestoreError> {
        self.close()?;
        Ok(self.files)
    }

    pub(super) fn close(&mut self) -> Result<(), RestoreError> {
        if let Some((mut writer, mut file)) = self.open.take() {
            writer.finish().map_err(cannot("finish", &file.path))?;
            file.bytes = writer.file_size();
            self.files.push(file);
        }
        Ok(())
    }
}

/// Adds up the rows and sizes of `files` for each column family that `version` restores.
pub(in crate::restore) fn family_summaries(
    files: &[SstFile],
    version: FormatVersion,
) -> Vec<FamilySummary> {
    let of = |family: AnyFamily| {
        let name = family.name();
        let files = files.iter().filter(|file| file.family == name);
        FamilySummary {
            name,
            rows: files.clone().map(|file| file.rows).sum(),
            files: files.clone().count() as u64,
            bytes: files.map(|file| file.bytes).sum(),
        }
    };
    AnyFamily::restored_from(version)
        .into_iter()
        .map(of)
        .collect()
}
