//! Reads values from a YAML document.
//!
//! The parser yields events, from which [`Builder`] creates a tree. All nodes are in one vector,
//! and refer to each other by index. An alias is the index of its anchor's node, not a copy, so
//! memory is proportional to the text.

use std::collections::{BTreeMap, BTreeSet};

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle};

/// The most spaces that [`separate_comments`] inserts. It parses the text again for each one.
const MAX_INSERTED_SPACES: usize = 32;

/// An index into [`Document::nodes`].
type NodeId = usize;

/// The first node of every document. It is null, and stands for any value that is missing.
const MISSING: NodeId = 0;

pub(super) struct Document {
    nodes: Vec<Node>,
    root: NodeId,
}

struct Node {
    /// The line on which the value starts.
    line: usize,
    value: Value,
}

enum Value {
    Null,
    Text(String),
    List(Vec<NodeId>),
    Map(Vec<Entry>),
}

struct Entry {
    key: NodeId,
    value: NodeId,
}

/// Why a document is unusable. It has none of the document's text, which may be secret.
pub(super) enum YamlError {
    /// The line has a syntax error, or a value of the wrong type.
    Line(usize),
    RepeatedKey(&'static str),
}

impl Document {
    /// Parses a file with at most one document. Tags are ignored.
    pub(super) fn parse(mut text: String) -> Result<Self, YamlError> {
        separate_comments(&mut text);

        let mut builder = Builder::new();
        for event in Parser::new_from_str(&text) {
            let (event, span) = event.map_err(|error| YamlError::Line(error.marker().line()))?;
            builder.add_event(event, span.start.line())?;
        }
        Ok(Self {
            nodes: builder.nodes,
            root: builder.root.unwrap_or(MISSING),
        })
    }

    /// The string at `path`, which is a sequence of nested keys. `None` if it is missing or null.
    pub(super) fn text(&self, path: &[&'static str]) -> Result<Option<&str>, YamlError> {
        self.text_of(self.find(path)?)
    }

    /// The strings in the list at `path`. If aliases repeat an item, it is returned only once.
    pub(super) fn texts(&self, path: &[&'static str]) -> Result<Vec<&str>, YamlError> {
        let list = &self.nodes[self.find(path)?];
        let items = match &list.value {
            Value::List(items) => items,
            Value::Null => return Ok(Vec::new()),
            _ => return Err(YamlError::Line(list.line)),
        };

        let mut seen = BTreeSet::new();
        let mut texts = Vec::new();
        for &item in items {
            let is_new = seen.insert(item);
            if is_new && let Some(text) = self.text_of(item)? {
                texts.push(text);
            }
        }
        Ok(texts)
    }

    fn text_of(&self, id: NodeId) -> Result<Option<&str>, YamlError> {
        let node = &self.nodes[id];
        match &node.value {
            Value::Text(text) => Ok(Some(text)),
            Value::Null => Ok(None),
            _ => Err(YamlError::Line(node.line)),
        }
    }

    /// The node at `path`, or else [`MISSING`].
    fn find(&self, path: &[&'static str]) -> Result<NodeId, YamlError> {
        let mut id = self.root;
        for key in path {
            id = self.value_of(id, key)?;
        }
        Ok(id)
    }

    /// The value of `key` in the node `map`, or else [`MISSING`].
    fn value_of(&self, map: NodeId, key: &'static str) -> Result<NodeId, YamlError> {
        let map = &self.nodes[map];
        let entries = match &map.value {
            Value::Map(entries) => entries,
            Value::Null => return Ok(MISSING),
            _ => return Err(YamlError::Line(map.line)),
        };

        let mut matching = entries.iter().filter(
            |entry| matches!(&self.nodes[entry.key].value, Value::Text(text) if text == key),
        );
        let Some(entry) = matching.next() else {
            return Ok(MISSING);
        };
        if matching.next().is_some() {
            return Err(YamlError::RepeatedKey(key));
        }
        Ok(entry.value)
    }
}

/// Inserts a space before comments that directly follow a quote or bracket. The standard requires
/// the space, but the parser of the Walrus node does not.
fn separate_comments(text: &mut String) {
    for _ in 0..MAX_INSERTED_SPACES {
        let Some(offset) = unseparated_comment(text) else {
            return;
        };
        text.insert(offset, ' ');
    }
}

/// The byte offset of a `#`, if the first error in `text` is the missing space before it.
fn unseparated_comment(text: &str) -> Option<usize> {
    let error = Parser::new_from_str(text).find_map(Result::err)?;
    if *error.kind() != ErrorKind::CommentNotSeparated {
        return None;
    }
    // The parser counts characters, not bytes.
    let (offset, character) = text.char_indices().nth(error.marker().index())?;
    (character == '#').then_some(offset)
}

/// Creates the nodes of a document from the parser's events.
struct Builder {
    nodes: Vec<Node>,
    /// The node of each anchor, by the parser's number for the anchor.
    anchors: BTreeMap<usize, NodeId>,
    /// The lists and maps that have started and not ended, the innermost last.
    open: Vec<OpenCollection>,
    root: Option<NodeId>,
}

struct OpenCollection {
    line: usize,
    anchor: Option<usize>,
    /// In a map, keys and values alternate.
    items: Vec<NodeId>,
}

impl Builder {
    fn new() -> Self {
        let missing = Node {
            line: 1,
            value: Value::Null,
        };
        Self {
            nodes: vec![missing],
            anchors: BTreeMap::new(),
            open: Vec::new(),
            root: None,
        }
    }

    /// Handles an `event` that starts on `line`.
    fn add_event(&mut self, event: Event<'_>, line: usize) -> Result<(), YamlError> {
        let anchor = event.anchor_id();
        match event {
            // A second document is an error.
            Event::DocumentStart { .. } if self.root.is_some() => {
                return Err(YamlError::Line(line));
            }
            Event::Scalar { value, style, .. } => {
                self.add_node(scalar(value.into_owned(), style), line, anchor);
            }
            Event::Alias { anchor_id, .. } => {
                // A collection's anchor is known only at its end, so no node can contain itself.
                let id = self.anchors.get(&anchor_id).ok_or(YamlError::Line(line))?;
                self.attach(*id);
            }
            Event::SequenceStart { .. } | Event::MappingStart { .. } => {
                self.open.push(OpenCollection {
                    line,
                    anchor,
                    items: Vec::new(),
                });
            }
            Event::SequenceEnd { .. } => {
                let list = self.open.pop().ok_or(YamlError::Line(line))?;
                self.add_node(Value::List(list.items), list.line, list.anchor);
            }
            Event::MappingEnd { .. } => {
                let map = self.open.pop().ok_or(YamlError::Line(line))?;
                self.add_node(Value::Map(entries(&map.items)), map.line, map.anchor);
            }
            _ => {}
        }
        Ok(())
    }

    fn add_node(&mut self, value: Value, line: usize, anchor: Option<usize>) {
        let id = self.nodes.len();
        self.nodes.push(Node { line, value });
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, id);
        }
        self.attach(id);
    }

    /// Appends the node `id` to the innermost open collection. If none is open, it is the root.
    fn attach(&mut self, id: NodeId) {
        match self.open.last_mut() {
            Some(collection) => collection.items.push(id),
            None => self.root = Some(id),
        }
    }
}

fn scalar(text: String, style: ScalarStyle) -> Value {
    let is_unquoted = matches!(style, ScalarStyle::Plain { .. });
    if is_unquoted && matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL") {
        return Value::Null;
    }
    Value::Text(text)
}

/// Pairs the alternating keys and values of a map.
fn entries(items: &[NodeId]) -> Vec<Entry> {
    let (pairs, _) = items.as_chunks();
    pairs
        .iter()
        .map(|&[key, value]| Entry { key, value })
        .collect()
}
