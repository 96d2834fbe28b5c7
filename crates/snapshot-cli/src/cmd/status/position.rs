//! Checks that the node's database has reached the node's newest snapshot.
//!
//! The snapshot stays when the database is lost or rolled back. It may then agree with the network,
//! and say nothing about the rows that the node has.

use super::node::Node;
use crate::error::Result;
use crate::input::{ADVICE_IF_BEHIND, NodeDatabase};
use crate::interrupt::signal_behind;
use crate::output::{Output, one_line};

/// Says how far the database is behind the node's newest snapshot, if it is, and warns of that.
pub(super) fn lag(node: &mut Node, out: &mut Output) -> Result<Option<String>> {
    let (Some(boundary), Some(run)) = (node.newest_boundary(), node.database.run.clone()) else {
        return Ok(None);
    };
    // A failure was reported together with the marks.
    if !NodeDatabase::IS_SUPPORTED || node.database.has_failed {
        return Ok(None);
    }

    // A database only moves forward during one run of the node, so its WAL need not be read again.
    let kept = node.kept.get_mut(&boundary.epoch);
    if kept
        .as_ref()
        .is_some_and(|kept| kept.reached_in.as_ref() == Some(&run))
    {
        return Ok(None);
    }

    let position = match node.database.open(&node.db, out) {
        Ok(database) => database.position,
        Err(error) if signal_behind(&error).is_some() => return Err(error),
        Err(error) => {
            let problem = format!(
                "only the node's snapshot is judged, because its database cannot be read: {}",
                one_line(&error)
            );
            out.warn_with_hint(&problem, &error);
            return Ok(None);
        }
    };
    if !position.is_behind(boundary) {
        if let Some(kept) = kept {
            kept.reached_in = Some(run);
        }
        return Ok(None);
    }

    out.warn(format_args!(
        "the database is behind the node's own snapshot, so that snapshot does not describe it: \
         {ADVICE_IF_BEHIND}"
    ));
    Ok(Some(format!(
        "its database is {position}, but its snapshot is from {boundary}"
    )))
}
