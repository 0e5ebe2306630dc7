//! A table of documents that runs commands.

use std::collections::BTreeMap;

use coterie_protocol::{OwnedRequest, ReplyWriter, RespVersion};
use coterie_types::Value;

use crate::commands::{self, Call, Change, Documents, Error, Handler};
use crate::{Budget, Document};

/// The commands, with the fewest arguments that each may be called with.
pub const COMMANDS: [(&str, usize, Handler); 24] = [
    ("ARRAPPEND", 3, commands::arrappend),
    ("ARRINDEX", 4, commands::arrindex),
    ("ARRINSERT", 5, commands::arrinsert),
    ("ARRLEN", 2, commands::arrlen),
    ("ARRPOP", 2, commands::arrpop),
    ("ARRTRIM", 5, commands::arrtrim),
    ("CLEAR", 2, commands::clear),
    ("DEBUG", 3, commands::memory),
    ("DEL", 2, commands::del),
    ("GET", 2, commands::get),
    ("MERGE", 4, commands::merge),
    ("MGET", 3, commands::mget),
    ("MSET", 4, commands::mset),
    ("NUMINCRBY", 4, commands::numincrby),
    ("NUMMULTBY", 4, commands::nummultby),
    ("NUMPOWBY", 4, commands::numpowby),
    ("OBJKEYS", 2, commands::objkeys),
    ("OBJLEN", 2, commands::objlen),
    ("RESP", 2, commands::resp),
    ("SET", 4, commands::set),
    ("STRAPPEND", 3, commands::strappend),
    ("STRLEN", 2, commands::strlen),
    ("TOGGLE", 3, commands::toggle),
    ("TYPE", 2, commands::type_of),
];

#[derive(Clone, Default)]
pub struct Database {
    pub documents: BTreeMap<Vec<u8>, Document>,
    pub version: RespVersion,
    pub is_shared: bool,
    pub creates_paths: bool,
    /// The changes of the last command.
    pub changes: Vec<Change>,
}

impl Documents for Database {
    fn get(&self, key: &[u8]) -> Result<Option<&Document>, Error> {
        if key == b"string" {
            Err(Error::WrongType)
        } else {
            Ok(self.documents.get(key))
        }
    }
}

impl Database {
    /// Runs a command, whose name may lack `JSON.`, and returns its encoded reply.
    pub fn run(&mut self, arguments: &[impl AsRef<[u8]>]) -> Result<Vec<u8>, Error> {
        let (request, mut out) = (OwnedRequest::new(arguments), Vec::new());
        let name = request.request().name();
        let name = name.strip_prefix(b"JSON.").unwrap_or(name);
        let (_, fewest, handler) = COMMANDS
            .into_iter()
            .find(|it| it.0.as_bytes() == name)
            .unwrap();
        self.changes.clear();
        if arguments.len() < fewest {
            return Err(Error::Arity);
        }
        let writes = handler(&mut Call {
            request: request.request(),
            documents: self,
            reply: &mut ReplyWriter::new(&mut out, self.version),
            budget: &if self.is_shared {
                Budget::short()
            } else {
                Budget::full()
            },
            creates_paths: self.creates_paths,
        })?;
        for write in writes {
            match &write.change {
                Change::Put(bytes) => drop(
                    self.documents
                        .insert(write.key.into(), Document::decode(bytes).unwrap()),
                ),
                Change::Edit(edit) => self
                    .documents
                    .get_mut(write.key)
                    .unwrap()
                    .apply(edit)
                    .unwrap(),
                Change::Delete => drop(self.documents.remove(write.key).unwrap()),
            }
            self.changes.push(write.change);
        }
        Ok(out)
    }
}
