//! The value of a JSON key, and its data type.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use coterie_types::defragment::Defragment;
use coterie_types::{Change, Command, DataType, Event, Malformed, RdbField, RdbPlace, Tag, Value};

use crate::edit::{self, Action, Operation};
use crate::location::Location;
use crate::node::Node;
use crate::parse::{SyntaxError, parse, utf8};
use crate::tree::{ARC_BYTES, Owned};
use crate::validate::take_value;
use crate::{LEVELS_MAX, cbor, oldest, packed};

/// A JSON document. A clone takes constant time and shares the memory.
#[derive(Clone)]
pub struct Document {
    root: Owned,
}

impl Document {
    /// Reads JSON text.
    pub fn parse(text: &[u8]) -> Result<Document, SyntaxError> {
        Ok(Document::new(packed::read(&parse(utf8(text)?)?)))
    }

    /// Reads what [`Value::encode`] has written.
    pub fn decode(encoding: &[u8]) -> Result<Document, Malformed> {
        read_whole(encoding).map(Document::new)
    }

    /// Makes a document of a part of another.
    pub fn new(root: Node<'_>) -> Document {
        Document {
            root: Owned::new(root),
        }
    }

    #[inline]
    pub fn root(&self) -> Node<'_> {
        self.root.node()
    }
}

fn read_whole(mut encoding: &[u8]) -> Result<Node<'_>, Malformed> {
    let root = take_value(&mut encoding, LEVELS_MAX)?;
    encoding.is_empty().then_some(root).ok_or(Malformed)
}

impl fmt::Debug for Document {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root().fmt(formatter)
    }
}

impl Value for Document {
    fn data_type(&self) -> &'static dyn DataType {
        &JsonType
    }

    fn allocated_bytes(&self) -> usize {
        ARC_BYTES + size_of::<Document>() + self.root.allocated_bytes()
    }

    fn encoded_bytes_max(&self) -> usize {
        self.root().encoded_bytes_max()
    }

    fn encode_head(&self, out: &mut Vec<u8>) {
        self.root().encode(out);
    }

    fn allocations_mut(&mut self) -> Option<&mut dyn Defragment> {
        Some(&mut self.root)
    }

    fn snapshot(&self) -> Arc<dyn Value> {
        Arc::new(self.clone())
    }

    fn apply(&mut self, edit: &[u8]) -> Result<(), Malformed> {
        self.root = edit::apply(self.root(), edit)?;
        Ok(())
    }

    fn to_rdb(&self, _: RdbPlace<'_>) -> Vec<RdbField<'_>> {
        vec![RdbField::Text(Cow::Owned(self.root().to_json()))]
    }

    fn oldest_redis(&self) -> Option<(u8, u8)> {
        // Redis parses one level less.
        (self.root().levels() < LEVELS_MAX).then_some((7, 0))
    }

    fn commands_for(&self, edit: &[u8]) -> Option<Vec<Command>> {
        let mut commands = Vec::new();
        for operation in edit::decode(edit).ok()? {
            operation.commands(&mut commands);
        }
        Some(commands)
    }
}

/// The data type of [`Document`].
pub struct JsonType;

impl JsonType {
    pub const TAG: Tag = Tag(1);
}

impl DataType for JsonType {
    fn tag(&self) -> Tag {
        JsonType::TAG
    }

    fn name(&self) -> &'static str {
        "ReJSON-RL"
    }

    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn Value>, Malformed> {
        Ok(Arc::new(Document::decode(bytes)?))
    }

    /// Every Redis and Valkey with JSON reads this version, which is JSON text.
    fn rdb_version(&self) -> u16 {
        3
    }

    fn read_rdb(&self, version: u16, fields: &[RdbField<'_>]) -> Result<Arc<dyn Value>, Malformed> {
        match (version, fields) {
            (0, _) => self.decode(&oldest::read(fields)?),
            // Version 2 may go on with the name and the path of an index, which Redis ignores too.
            (2, [RdbField::Text(text), RdbField::Unsigned(_), ..])
            | (3, [RdbField::Text(text)]) => {
                Ok(Arc::new(Document::parse(text).map_err(|_| Malformed)?))
            }
            (4, [RdbField::Text(bytes)]) => self.decode(&cbor::read(bytes)?),
            _ => Err(Malformed),
        }
    }

    fn may_be_eventual(&self) -> bool {
        true
    }

    fn describe(&self, change: Change<'_>) -> Result<Vec<Event>, Malformed> {
        let operations = match change {
            Change::Put(encoding) => {
                vec![Operation {
                    location: Location(&[]),
                    action: Action::Set(read_whole(encoding)?),
                }]
            }
            Change::Edit(edit) => edit::decode(edit)?,
        };
        Ok(operations.iter().map(Operation::event).collect())
    }
}
