//! Reads values from a YAML document. An alias refers to the node of its anchor, so memory is
//! proportional to the text.

use std::collections::{BTreeMap, BTreeSet};

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle};

/// How many comments get their missing space. Each takes a pass over the text.
const MAX_REPAIRS: usize = 32;

/// The nodes of a document with their lines. A collection follows its items, so the root is last.
pub(super) struct Document(Vec<(usize, Node)>);

enum Node {
    Null,
    Text(String),
    List(Vec<usize>),
    /// Keys and values alternate.
    Map(Vec<usize>),
}

/// Why a document is unusable. It has none of the document's text, which may be secret.
pub(super) enum YamlError {
    /// The line has a syntax error, or a value of the wrong type.
    Line(usize),
    RepeatedKey(&'static str),
}

type Result<T> = std::result::Result<T, YamlError>;

impl Document {
    /// Parses a file with at most one document. Tags are ignored.
    pub(super) fn parse(mut text: String) -> Result<Self> {
        // Unlike the standard, the node's parser accepts a comment directly after a quote or
        // bracket.
        for _ in 0..MAX_REPAIRS {
            let error = Parser::new_from_str(&text).find_map(std::result::Result::err);
            let error = error.filter(|it| *it.kind() == ErrorKind::CommentNotSeparated);
            match error.and_then(|it| text.char_indices().nth(it.marker().index())) {
                Some((offset, '#')) => text.insert(offset, ' '),
                _ => break,
            }
        }
        let (mut nodes, mut anchors) = (vec![(1, Node::Null)], BTreeMap::new());
        // The collections that have not ended, and the items of all of them.
        let (mut parents, mut items) = (Vec::new(), Vec::new());
        for event in Parser::new_from_str(&text) {
            let (event, span) = event.map_err(|error| YamlError::Line(error.marker().line()))?;
            let (mut line, mut anchor) = (span.start.line(), event.anchor_id());
            let node = match event {
                Event::DocumentStart { .. } if !items.is_empty() => {
                    return Err(YamlError::Line(line));
                }
                Event::Alias { anchor_id, .. } => {
                    items.push(*anchors.get(&anchor_id).ok_or(YamlError::Line(line))?);
                    continue;
                }
                Event::SequenceStart { .. } | Event::MappingStart { .. } => {
                    parents.push((line, anchor, items.len()));
                    continue;
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                    let first;
                    (line, anchor, first) = parents.pop().ok_or(YamlError::Line(line))?;
                    match event {
                        Event::SequenceEnd { .. } => Node::List(items.split_off(first)),
                        _ => Node::Map(items.split_off(first)),
                    }
                }
                Event::Scalar { value, style, .. } => match (&*value, style) {
                    ("" | "~" | "null" | "Null" | "NULL", ScalarStyle::Plain { .. }) => Node::Null,
                    _ => Node::Text(value.into_owned()),
                },
                _ => continue,
            };
            anchors.extend(anchor.map(|anchor| (anchor, nodes.len())));
            items.push(nodes.len());
            nodes.push((line, node));
        }
        Ok(Self(nodes))
    }

    /// The text at the keys `path`; `None` if it is missing or null.
    pub(super) fn text(&self, path: &[&'static str]) -> Result<Option<&str>> {
        self.text_of(self.find(path)?)
    }

    /// The texts of the list at the keys `path`. An item that aliases repeat is returned once.
    pub(super) fn texts(&self, path: &[&'static str]) -> Result<Vec<&str>> {
        let mut seen = BTreeSet::new();
        match &self.0[self.find(path)?] {
            (_, Node::Null) => Ok(Vec::new()),
            (_, Node::List(items)) => (items.iter().filter(|item| seen.insert(**item)))
                .filter_map(|item| self.text_of(*item).transpose())
                .collect(),
            (line, _) => Err(YamlError::Line(*line)),
        }
    }

    fn text_of(&self, node: usize) -> Result<Option<&str>> {
        match &self.0[node] {
            (_, Node::Null) => Ok(None),
            (_, Node::Text(text)) => Ok(Some(text)),
            (line, _) => Err(YamlError::Line(*line)),
        }
    }

    /// The node at the keys `path`, or else node 0, which is null.
    fn find(&self, path: &[&'static str]) -> Result<usize> {
        path.iter().try_fold(self.0.len() - 1, |node, key| {
            let items = match &self.0[node] {
                (_, Node::Null) => return Ok(0),
                (_, Node::Map(items)) => items,
                (line, _) => return Err(YamlError::Line(*line)),
            };
            let has_key = |pair: &&[usize]| self.text_of(pair[0]).is_ok_and(|it| it == Some(key));
            let mut pairs = items.chunks_exact(2).filter(has_key);
            match (pairs.next(), pairs.next()) {
                (_, Some(_)) => Err(YamlError::RepeatedKey(key)),
                (pair, None) => Ok(pair.map_or(0, |pair| pair[1])),
            }
        })
    }
}
