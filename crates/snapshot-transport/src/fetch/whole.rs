//! Downloads a snapshot's blob from one source at a time, and verifies its blob ID at the end. A
//! *source*, or mirror, is an untrusted store or server. This method is used if the blob cannot be
//! verified piece by piece, because no source has its metadata or serves byte ranges.
//!
//! The sources wait in a queue. Each in turn is asked for an [`Offer`]: the blob's size and header,
//! which are not verified yet. If these are acceptable, `transfer` downloads the bytes that the
//! partial file ([`Part`]) lacks. If the blob ID is then wrong, the next source is asked.

mod offer;
mod resume;
mod transfer;

use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use tokio::time::sleep;

use self::offer::Offer;
use super::interface::FetchError;
use super::part::Part;
use super::prefix::Prefix;
use super::select::Candidate;
use super::session::{Arrived, Identity, Session, TransferError};
use crate::net;
use crate::remote::SourceError;

/// The interval over which the speed of a source is measured.
const SPEED_WINDOW: Duration = Duration::from_secs(30);

/// The value of `Found::rows` here: the blob is not verified piece by piece.
const VERIFIED_BY_ROWS: bool = false;

impl Session<'_> {
    /// Downloads the blob of `candidate` into `part`, or reads just its header if `part` is only
    /// for that. `verified_size` is the size in the blob's metadata, if a source has the metadata.
    pub(super) fn arrive_as_whole(
        &self,
        candidate: &Candidate,
        verified_size: Option<u64>,
        part: &Part,
    ) -> Result<Arrived, FetchError> {
        let verified_size = verified_size.or(candidate.signed_size());
        let queue = (0..self.mirrors.len()).collect();
        if part.is_header_only() {
            self.take_header_from_any(candidate, queue, verified_size, part)
        } else {
            self.download_from_any(candidate, queue, verified_size, part)
        }
    }

    /// Describes the blob by the first acceptable offer, without downloading or verifying it.
    fn take_header_from_any(
        &self,
        candidate: &Candidate,
        mut queue: VecDeque<usize>,
        verified_size: Option<u64>,
        part: &Part,
    ) -> Result<Arrived, FetchError> {
        // This error is returned only if no source offers an acceptable header.
        let mut header_error = None;
        let needs_entire_blob = false;

        while let Some(offer) =
            self.wait(self.next_offer(candidate, &mut queue, verified_size, needs_entire_blob))?
        {
            let header = match offer.header {
                Ok(header) => header,
                Err(error) => {
                    header_error = Some(FetchError::unsound(candidate.blob_id, error));
                    continue;
                }
            };
            if let Err(error) = candidate.check_header(&header, self.options) {
                header_error = Some(error);
                continue;
            }

            return Ok(Arrived {
                found: candidate.found(offer.size, header, VERIFIED_BY_ROWS),
                prefix: Prefix::new(part.file.try_clone()?, offer.size),
                resumed: 0,
                sources: Vec::new(),
            });
        }
        Err(header_error.unwrap_or_else(|| self.all_sources_failed(candidate)))
    }

    /// Downloads the blob from one source after another, until its blob ID is right.
    fn download_from_any(
        &self,
        candidate: &Candidate,
        mut queue: VecDeque<usize>,
        verified_size: Option<u64>,
        part: &Part,
    ) -> Result<Arrived, FetchError> {
        let mut min_speed = self.options.min_speed;
        // These errors are returned only if no source delivers the blob, because the next source
        // may offer a different header or size.
        let mut header_error = None;
        let mut space_error = None;

        loop {
            let needs_entire_blob = part.file.metadata()?.len() == 0;
            let offer = self.next_offer(candidate, &mut queue, verified_size, needs_entire_blob);
            let Some(offer) = self.wait(offer)? else {
                break;
            };

            // `offer.header` is an error if the format is too new for this release. Download the
            // blob anyway: only its blob ID shows whether the format is new or the file is corrupt.
            if let Ok(header) = &offer.header
                && let Err(error) = candidate.check_header(header, self.options)
            {
                header_error = Some(error);
                continue;
            }

            // Require at least the blob's size as extra space. Half of that is for the temporary
            // files that computing the blob ID needs. The rest ensures that unverified bytes never
            // fill the disk.
            let extra_space = offer.size.max((self.options.extra_space)(offer.size));
            if let Err(error) = part.prepare(offer.size, extra_space) {
                space_error = Some(error.into());
                continue;
            }

            // The last source has no minimum speed, because no other source could take over.
            let required_speed = if queue.is_empty() { 0 } else { min_speed };
            let source = offer.place.source;
            match self.download(candidate, &offer, part, required_speed) {
                Ok(arrived) => return Ok(arrived),
                Err(TransferError::Local(error)) => return Err(error),
                // A slow source is tried again after the others, with a lower limit on its speed.
                Err(TransferError::Source(SourceError::Slow)) => {
                    queue.push_back(source);
                    min_speed /= 2;
                }
                Err(TransferError::Source(error)) => self.mirrors.give_up_on(source, error),
            }
        }

        if let Some(error) = space_error.or(header_error) {
            return Err(error);
        }
        Err(self.all_sources_failed(candidate))
    }

    /// The error after every source has failed.
    fn all_sources_failed(&self, candidate: &Candidate) -> FetchError {
        FetchError::Sources {
            blob_id: candidate.blob_id,
            sources: self.mirrors.failures(),
        }
    }

    /// Fetches the rest of a blob from one source, and verifies the blob ID of the entire file.
    fn download(
        &self,
        candidate: &Candidate,
        offer: &Offer<'_>,
        part: &Part,
        min_speed: u64,
    ) -> Result<Arrived, TransferError> {
        loop {
            self.begin_stage("fetching", offer.size);
            let resumed = self.wait_for_result(self.receive_unless_slow(offer, part, min_speed))?;

            let shards = candidate.shards;
            let actual_id = match self.identify(candidate, &part.file, shards, &part.path)? {
                Identity::Other(blob_id) => blob_id,
                Identity::Expected(prefix) => {
                    let source_name = self.mirrors.name(offer.place.source).to_owned();
                    // The offer's header is unverified, and may differ from the header of the blob.
                    return Ok(Arrived {
                        found: self.announce(candidate, &prefix, offer.size, VERIFIED_BY_ROWS)?,
                        prefix,
                        resumed,
                        sources: vec![(source_name, offer.size - resumed)],
                    });
                }
            };

            part.file.set_len(0)?;
            if resumed == 0 {
                return Err(SourceError::OtherBlob {
                    got: actual_id,
                    shards,
                }
                .into());
            }
            // The wrong bytes may stem from an earlier run or another source, so download the
            // entire blob from this source. The file is now empty, so the loop repeats only once.
        }
    }

    /// Downloads the missing bytes, and returns the number of bytes that were reused from `part`.
    async fn receive_unless_slow(
        &self,
        offer: &Offer<'_>,
        part: &Part,
        min_speed: u64,
    ) -> Result<u64, TransferError> {
        let received = pin!(transfer::receive(self, offer, part));
        let too_slow = pin!(self.until_too_slow(min_speed));
        match select(received, too_slow).await {
            Either::Left((received, _)) => received,
            Either::Right(_) => Err(SourceError::Slow.into()),
        }
    }

    /// Completes once fewer than `min_speed` bytes per second arrive.
    async fn until_too_slow(&self, min_speed: u64) {
        let window = net::scaled(SPEED_WINDOW);
        loop {
            let before = self.progress.done();
            sleep(window).await;
            let arrived = self.progress.done().saturating_sub(before);
            if arrived < min_speed.saturating_mul(window.as_secs()) {
                return;
            }
        }
    }
}
