//! Formats errors together with their causes. In this project, an error's message never includes
//! the message of its cause, so printing only the outermost error may omit the reason.

use std::error::Error;
use std::iter;

/// The messages of an error and of its causes, on one line.
///
/// ```
/// use std::io;
///
/// use snapshot_file::space::SpaceError;
/// use snapshot_file::with_causes;
///
/// let (path, source) = ("/x".into(), io::Error::other("why"));
/// let error = SpaceError::Io { path, source };
/// assert_eq!(with_causes(&error), "cannot determine the free space at /x: why");
/// ```
#[must_use]
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    let messages: Vec<String> = chain(error).map(ToString::to_string).collect();
    messages.join(": ")
}

/// The error and its causes, one after the other.
pub(crate) fn chain<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}
