//! A bucket as a [`Store`]: S3 or a compatible service, Google Cloud Storage, or Azure.
//!
//! Each method blocks on its requests. A snapshot is sent as a multipart upload. A bucket has no
//! locks, so the catalog is changed by a conditional write, which succeeds only if the catalog
//! still has the version that was read.

use std::cell::Cell;
use std::ops::Range;
use std::time::{Duration, SystemTime};
use std::{fmt, io};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use object_store::{
    Attribute, Attributes, Error, GetOptions, MultipartUpload, ObjectStore, ObjectStoreExt as _,
    PutMode, PutMultipartOptions, PutOptions, UpdateVersion,
};
use snapshot_file::Progress;
use snapshot_format::Epoch;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};
use url::Url;

use super::{Snapshot, Store, StoreError, parse_catalog};
use crate::bucket::{Bucket, is_absent, is_bad_request, is_full, is_unsupported, local};
use crate::catalog::{CATALOG, Catalog, MAX_CATALOG};
use crate::location::without_secrets;
use crate::net::{self, runtime};
use crate::remote::{text_of, words};

/// Bytes that one request sends. S3 demands 5 MiB or more, and permits 10,000 parts, which hold any
/// blob.
const PART_SIZE: usize = 8 << 20;

/// Parts that are sent at the same time, each in memory.
const PARTS_AT_ONCE: usize = 4;

/// How often a request is repeated after a transient failure, which takes some ten seconds.
const RETRIES: usize = 6;

/// How much longer the pause is each time that others changed the catalog first.
const PAUSE_STEP: Duration = Duration::from_millis(50);

/// How long a store may take to forget an upload that is given up.
const ABORT_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a change of the catalog is tried while others change it, too.
const UPDATE_ATTEMPTS: u32 = 50;

/// How often a conditional write of an unchanged catalog may be rejected.
const MAX_REJECTIONS: u32 = 4;

/// How often a conditional write is repeated after an answer with the status 400.
const BAD_REQUEST_RETRIES: u32 = 2;

/// The attribute with the blob ID of a snapshot. Azure permits no hyphen in its name.
const BLOB_ID: Attribute = Attribute::Metadata(std::borrow::Cow::Borrowed("blobid"));

/// A bucket, or what is in it under a prefix.
pub struct BucketStore<'a> {
    address: String,
    bucket: Bucket,
    runtime: Runtime,
    progress: &'a Progress,
    on_delay: &'a dyn Fn(&str),
    /// Whether `on_delay` was called.
    is_delayed: Cell<bool>,
}

impl<'a> BucketStore<'a> {
    /// The store at an address that begins with `s3://`, `gs://` or `az://`. Credentials and
    /// settings come from the environment, under the names that each provider's own tools use.
    /// `on_delay` is told why a request is tried again, when that happens for the first time.
    ///
    /// # Errors
    ///
    /// If settings are missing or make no sense. Nothing is asked of the store yet.
    pub fn open(
        address: &Url,
        progress: &'a Progress,
        on_delay: &'a dyn Fn(&str),
    ) -> Result<Self, StoreError> {
        let name = without_secrets(address);
        let failed = |source| StoreError::Io {
            action: "use",
            name: name.clone(),
            source,
        };
        let runtime = runtime().map_err(failed)?;
        let bucket =
            Bucket::open(address, RETRIES).map_err(|error| failed(io::Error::other(error)))?;
        Ok(Self {
            address: name,
            bucket,
            runtime,
            progress,
            on_delay,
            is_delayed: Cell::new(false),
        })
    }

    /// Calls `on_delay`, unless it was called before.
    fn report_delay(&self, reason: &str) {
        if !self.is_delayed.replace(true) {
            (self.on_delay)(reason);
        }
    }

    /// Runs a request about the file `name`, unless the job is cancelled.
    fn run<T>(
        &self,
        action: &'static str,
        name: &str,
        request: impl AsyncFnMut(&dyn ObjectStore) -> object_store::Result<T>,
    ) -> Result<T, StoreError> {
        let check = || {
            if let Some(reason) = self.bucket.delay() {
                self.report_delay(reason);
            }
            self.progress.check()
        };
        let failed = |source| StoreError::Io {
            action,
            name: format!("{}/{name}", self.address),
            source,
        };

        let waiting = net::wait(self.bucket.call(request), check);
        // Waiting fails only if the job is cancelled.
        let answer = self.runtime.block_on(waiting).map_err(failed)?;
        answer.map_err(|error| failed(self.explain(&error)))
    }

    fn explain(&self, error: &Error) -> io::Error {
        let kind = if is_full(error) {
            io::ErrorKind::StorageFull
        } else {
            io::ErrorKind::Other
        };
        io::Error::new(kind, self.bucket.explain(error))
    }

    /// As [`Self::run`], but returns `None` if the file is missing.
    fn run_unless_missing<T>(
        &self,
        action: &'static str,
        name: &str,
        mut request: impl AsyncFnMut(&dyn ObjectStore) -> object_store::Result<T>,
    ) -> Result<Option<T>, StoreError> {
        self.run(action, name, async |store| match request(store).await {
            Err(error) if is_absent(&error) => Ok(None),
            answer => answer.map(Some),
        })
    }

    /// As [`Store::read`], with the file's version, by which a later write notices that others
    /// replaced it.
    fn read_with_version(
        &self,
        name: &str,
        limit: usize,
    ) -> Result<Option<(Vec<u8>, UpdateVersion)>, StoreError> {
        let path = self.bucket.path(name);
        self.run_unless_missing("read", name, async |store| {
            let file = store.get(&path).await?;
            let version = UpdateVersion {
                e_tag: file.meta.e_tag.clone(),
                version: file.meta.version.clone(),
            };

            let mut bytes = Vec::new();
            let mut pieces = file.into_stream();
            while bytes.len() < limit
                && let Some(piece) = pieces.try_next().await?
            {
                bytes.extend_from_slice(&piece);
            }
            bytes.truncate(limit);

            // A web page ends up in an error message, and may repeat the request's secrets.
            if words(&bytes).is_some() {
                bytes = self.bucket.hide(&text_of(&bytes)).into();
            }
            Ok((bytes, version))
        })
    }

    /// Writes `catalog` if the stored one still has the `expected` version, or is still missing if
    /// that is `None`. Returns whether it was written. A store without conditional writes replaces
    /// the catalog in any case.
    fn replace_catalog(
        &self,
        catalog: &Catalog,
        expected: Option<UpdateVersion>,
    ) -> Result<bool, StoreError> {
        let path = self.bucket.path(CATALOG);
        let json = Bytes::from(catalog.to_json());
        let mode = match expected {
            None => PutMode::Create,
            // The store has no versions to compare.
            Some(UpdateVersion {
                e_tag: None,
                version: None,
            }) => PutMode::Overwrite,
            Some(version) => PutMode::Update(version),
        };
        let unconditional = PutOptions::from(uncached());
        let conditional = PutOptions {
            mode,
            ..unconditional.clone()
        };

        self.run("write", CATALOG, async |store| {
            let put =
                |options: &PutOptions| store.put_opts(&path, json.clone().into(), options.clone());

            // A write without the condition can lose another writer's change. So one rejection is
            // not enough to conclude that the store does not support it.
            let mut written = put(&conditional).await;
            for _ in 0..BAD_REQUEST_RETRIES {
                if !written.as_ref().is_err_and(is_bad_request) {
                    break;
                }
                written = put(&conditional).await;
            }

            match written {
                Ok(_) => return Ok(true),
                Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => return Ok(false),
                // The library itself declines, as the operator's settings tell it to.
                Err(Error::NotImplemented { .. }) => {}
                Err(error) if is_unsupported(&error) => self.report_delay(
                    "the store does not support conditional writes, so publish from one \
                     machine at a time",
                ),
                Err(error) => return Err(error),
            }
            put(&unconditional).await?;
            Ok(true)
        })
    }

    /// Waits for `duration`, unless the job is cancelled.
    fn wait_for_catalog(&self, duration: Duration) -> Result<(), StoreError> {
        self.run("wait for", CATALOG, async |_| {
            sleep(duration).await;
            Ok(())
        })
    }

    fn unusable_catalog(&self, what: &str) -> StoreError {
        StoreError::Unusable {
            name: format!("{self}/{CATALOG}"),
            what: what.to_owned(),
        }
    }
}

impl fmt::Display for BucketStore<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

impl Store for BucketStore<'_> {
    fn read(&self, name: &str, limit: usize) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.read_with_version(name, limit)?.map(|(bytes, _)| bytes))
    }

    fn read_part(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, StoreError> {
        let path = self.bucket.path(name);
        let part = self.run("read", name, async |store| {
            store.get_range(&path, range.clone()).await
        })?;
        Ok(part.into())
    }

    fn modified(&self, name: &str) -> Result<Option<SystemTime>, StoreError> {
        let path = self.bucket.path(name);
        let object =
            self.run_unless_missing("stat", name, async |store| store.head(&path).await)?;
        Ok(object.map(|object| object.last_modified.into()))
    }

    fn holds(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<bool, StoreError> {
        let path = self.bucket.path(name);
        let options = GetOptions::new().with_head(true);
        let object = self.run_unless_missing("stat", name, async |store| {
            store.get_opts(&path, options.clone()).await
        })?;
        let Some(object) = object else {
            return Ok(false);
        };

        // Some stores keep no attributes, so only the size can be compared.
        let has_same_id = object
            .attributes
            .get(&BLOB_ID)
            .is_none_or(|blob_id| blob_id.as_ref() == snapshot.blob_id.to_string());
        Ok(object.meta.size == snapshot.size && has_same_id)
    }

    fn send(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<(), StoreError> {
        let path = self.bucket.path(name);
        let mut attributes = uncached();
        attributes.insert(BLOB_ID, snapshot.blob_id.to_string().into());
        let options = PutMultipartOptions::from(attributes);
        let mut upload = self.run("start to upload", name, async |store| {
            store.put_multipart_opts(&path, options.clone()).await
        })?;

        net::enter(self.progress, "sending", snapshot.size);
        let sent = self.run("upload", name, async |_| {
            send_parts(&mut *upload, snapshot, self.progress).await
        });
        if sent.is_err() {
            // The store keeps, and bills, the parts of an upload that is not aborted.
            let aborted = async { timeout(ABORT_TIMEOUT, upload.abort()).await };
            let _ = self.runtime.block_on(aborted);
        }
        sent
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let path = self.bucket.path(name);
        let payload = Bytes::copy_from_slice(bytes);
        self.run("write", name, async |store| {
            store
                .put_opts(&path, payload.clone().into(), uncached().into())
                .await
        })?;
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let path = self.bucket.path(name);
        self.run_unless_missing("remove", name, async |store| store.delete(&path).await)?;
        Ok(())
    }

    fn list(&self) -> Result<Vec<(String, u64)>, StoreError> {
        let prefix = &self.bucket.prefix;
        let files: Vec<_> = self.run("list", "", async |store| {
            store.list(Some(prefix)).try_collect().await
        })?;

        let mut listed = Vec::new();
        for file in &files {
            let Some(parts) = file.location.prefix_match(prefix) else {
                continue;
            };
            let parts: Vec<String> = parts.map(|part| part.as_ref().to_owned()).collect();
            let is_in_epoch_directory = parts.len() > 1 && parts[0].parse::<Epoch>().is_ok();
            if is_in_epoch_directory {
                listed.push((parts.join("/"), file.size));
            }
        }
        Ok(listed)
    }

    fn update(
        &self,
        change: &mut dyn FnMut(&mut Catalog) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        // The version that the previous attempt tried to replace.
        let mut last_version = None;
        // How many writes in a row have failed although no other writer changed the catalog.
        let mut rejections = 0;

        for attempt in 0..UPDATE_ATTEMPTS {
            let stored = self.read_with_version(CATALOG, MAX_CATALOG + 1)?;
            let (document, mut version) = stored.unzip();
            let before = parse_catalog(self, document)?;
            let mut catalog = before.clone();
            change(&mut catalog)?;
            // This is the only way to succeed: even after a write, the catalog is read back,
            // because a store without conditional writes may have lost the change.
            if catalog == before {
                return Ok(());
            }

            // The previous attempt's change is missing. If the version is still the same, no other
            // writer is the cause: the store rejected the condition itself.
            let was_rejected = attempt > 0 && last_version == version;
            rejections = if was_rejected { rejections + 1 } else { 0 };
            if rejections == MAX_REJECTIONS {
                return Err(self.unusable_catalog(
                    "cannot be replaced because the store rejects conditional writes: set \
                     AWS_CONDITIONAL_PUT=disabled, and publish from one machine at a time",
                ));
            }
            last_version.clone_from(&version);

            // Some stores, such as those on Ceph, send an ETag with quotes and match it only
            // without them, or the reverse. After each rejection, the other form is tried.
            if rejections % 2 == 1
                && let Some(version) = &mut version
            {
                version.e_tag = version.e_tag.as_deref().map(with_other_quoting);
            }

            let is_written = self.replace_catalog(&catalog, version)?;
            if !is_written {
                self.wait_for_catalog(PAUSE_STEP * attempt)?;
            }
        }
        Err(self.unusable_catalog(
            "was modified concurrently during every attempt: run the command again later",
        ))
    }
}

/// Adds quotes to an ETag that has none, and removes them otherwise.
fn with_other_quoting(tag: &str) -> String {
    let bare = tag.trim_start_matches("W/").trim_matches('"');
    if bare == tag {
        format!("\"{bare}\"")
    } else {
        bare.to_owned()
    }
}

/// The attributes that make a cache check each copy with the bucket. The catalog changes in every
/// epoch, and a repair replaces the other files under the same name.
fn uncached() -> Attributes {
    Attributes::from_iter([(Attribute::CacheControl, "no-cache")])
}

/// Sends a snapshot, several parts at once. The file appears in the store when the upload is
/// completed.
async fn send_parts(
    upload: &mut dyn MultipartUpload,
    snapshot: &Snapshot<'_>,
    progress: &Progress,
) -> object_store::Result<()> {
    let parts = stream::iter(net::pieces(snapshot.file, 0..snapshot.size, PART_SIZE));
    // Each item is a future that uploads one part.
    let uploads = parts.map(|part| {
        let part = part.map_err(local)?;
        let length = part.len() as u64;
        let uploaded = upload.put_part(part.into());
        Ok(uploaded.map_ok(move |()| progress.advance(length)))
    });
    uploads
        .try_buffer_unordered(PARTS_AT_ONCE)
        .try_collect::<()>()
        .await?;

    upload.complete().await?;
    Ok(())
}
