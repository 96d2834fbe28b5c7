//! Shortens the inputs' paths for the HTML report.
//!
//! Nodes keep their snapshots in the same place, so their paths often differ in only one directory.
//! An input's *label* is its path without the components that all paths start or end with. The page
//! shows those once. Commands to copy, the terminal and the JSON keep the full paths.

#[derive(Debug)]
pub(super) struct Labels {
    paths: Vec<String>,
    /// The start of every path. It is empty, or ends with a slash.
    prefix: String,
    /// The end of every path. It is empty, or starts with a slash.
    suffix: String,
}

impl Labels {
    pub(super) fn new(paths: Vec<String>) -> Self {
        let prefix = common_prefix(&paths);
        let rests: Vec<&str> = paths.iter().map(|path| &path[prefix.len()..]).collect();
        let mut labels = Self {
            prefix: prefix.to_owned(),
            suffix: common_suffix(&rests).to_owned(),
            paths,
        };

        // In a sentence, a label such as `2` or `..` would not read as a name.
        let has_name = |path: &String| labels.of(path).contains(char::is_alphabetic);
        if labels.paths.len() < 2 || !labels.paths.iter().all(has_name) {
            labels.prefix.clear();
            labels.suffix.clear();
        }
        labels
    }

    /// The label of the input at `path`.
    pub(super) fn of<'a>(&self, path: &'a str) -> &'a str {
        let rest = path.strip_prefix(&self.prefix).unwrap_or(path);
        rest.strip_suffix(&self.suffix).unwrap_or(rest)
    }

    /// The common part of the paths, with `*` in place of the label. `None` if there is none.
    pub(super) fn pattern(&self) -> Option<String> {
        let Self { prefix, suffix, .. } = self;
        if prefix.is_empty() && suffix.is_empty() {
            return None;
        }
        Some(format!("{prefix}*{suffix}"))
    }

    /// Replaces each input's path in `text` with its label.
    pub(super) fn shorten(&self, text: &str) -> String {
        // Without a common part, a path may even be empty, and would match forever.
        if self.pattern().is_none() {
            return text.to_owned();
        }

        let mut shortened = String::new();
        let mut rest = text;
        while let Some(next) = rest.chars().next() {
            // One path can be the start of another, so the longest one counts.
            let matching = self.paths.iter().filter(|path| rest.starts_with(*path));
            if let Some(path) = matching.max_by_key(|path| path.len()) {
                shortened += self.of(path);
                rest = &rest[path.len()..];
            } else {
                shortened.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
        shortened
    }
}

/// The longest start of all `paths` that ends with a slash.
fn common_prefix(paths: &[String]) -> &str {
    let first = paths.first().map_or("", String::as_str);
    let mut longest_first = first.rmatch_indices('/').map(|(at, _)| &first[..=at]);
    let common = longest_first.find(|prefix| paths.iter().all(|path| path.starts_with(prefix)));
    common.unwrap_or_default()
}

/// The longest end of all `paths` that starts with a slash.
fn common_suffix<'a>(paths: &[&'a str]) -> &'a str {
    let first = paths.first().copied().unwrap_or_default();
    let mut longest_first = first.match_indices('/').map(|(at, _)| &first[at..]);
    let common = longest_first.find(|suffix| paths.iter().all(|path| path.ends_with(suffix)));
    common.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels_of(paths: [&str; 2]) -> Labels {
        Labels::new(paths.map(str::to_owned).into())
    }

    #[test]
    fn report_labels_omit_the_components_that_all_paths_start_or_end_with() {
        for (paths, expected, pattern) in [
            (["n1/db/x", "n2/db/x"], ["n1", "n2"], "*/db/x"),
            (["/srv/a/db/", "/srv/b/db/"], ["a", "b"], "/srv/*/db/"),
            (
                ["old/e_11.bin", "old/e_12.bin"],
                ["e_11.bin", "e_12.bin"],
                "old/*",
            ),
            (["n/db", "n/db/x.bin"], ["db", "db/x.bin"], "n/*"),
            (["a/x/x", "a/x/x/x"], ["x", "x/x"], "a/x/*"),
            (
                ["\u{e9}/\u{e4}/x", "\u{e9}/\u{f6}/x"],
                ["\u{e4}", "\u{f6}"],
                "\u{e9}/*/x",
            ),
        ] {
            let labels = labels_of(paths);
            assert_eq!(paths.map(|path| labels.of(path)), expected);
            assert_eq!(labels.pattern().as_deref(), Some(pattern));
        }
    }

    #[test]
    fn report_labels_are_the_full_paths_if_nothing_is_common_or_no_name_would_remain() {
        for paths in [
            ["node-1.bin", "node-2.bin"],
            ["x.bin", "b/x.bin"],
            ["-", "b/x.bin"],
            ["nodes/1/x.bin", "nodes/2/x.bin"],
            ["n/db/", "n/db/x.bin"],
        ] {
            let labels = labels_of(paths);
            assert_eq!(paths.map(|path| labels.of(path)), paths);
            assert_eq!(labels.pattern(), None);
        }
    }

    #[test]
    fn report_labels_replace_a_path_that_contains_another_as_a_whole() {
        let labels = labels_of(["a/x", "a/x/data/x"]);
        let text = labels.shorten("a/x/data/x differs from a/x, in part");
        assert_eq!(text, "x/data/x differs from x, in part");
    }
}
