//! Function libraries of a node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

bitflags::bitflags! {
    /// Flags with which a function is registered.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub struct FunctionFlags: u8 {
        /// The function does not write.
        const NO_WRITES = 1;
        /// The function may run when the memory limit is exceeded.
        const ALLOW_OOM = 1 << 1;
        /// The function may run on a replica with stale data.
        const ALLOW_STALE = 1 << 2;
        /// The function must not run in a cluster.
        const NO_CLUSTER = 1 << 3;
        /// The function may access keys of different slots.
        const ALLOW_CROSS_SLOT_KEYS = 1 << 4;
    }
}

/// Names of the flags, in the order of replies.
pub const FLAGS: [(&str, FunctionFlags); 5] = [
    ("no-writes", FunctionFlags::NO_WRITES),
    ("allow-oom", FunctionFlags::ALLOW_OOM),
    ("allow-stale", FunctionFlags::ALLOW_STALE),
    ("no-cluster", FunctionFlags::NO_CLUSTER),
    (
        "allow-cross-slot-keys",
        FunctionFlags::ALLOW_CROSS_SLOT_KEYS,
    ),
];

/// A function of a library.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Function {
    /// Name by which the function is called.
    pub name: Vec<u8>,
    /// Description, if the library has given one.
    pub description: Option<Vec<u8>>,
    /// Flags with which the function was registered.
    pub flags: FunctionFlags,
}

/// A library of functions.
#[derive(Debug)]
pub struct Library {
    /// Unique within the process: loading the same code again creates another ID.
    pub id: u64,
    /// Name of the library.
    pub name: Vec<u8>,
    /// Source code, including the line that names the library.
    pub code: Arc<[u8]>,
    /// Functions that the library has registered.
    pub functions: Vec<Function>,
}

impl Library {
    /// Creates a library with a new ID.
    pub fn new(name: &[u8], code: &[u8], functions: Vec<Function>) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Library {
            id: NEXT.fetch_add(1, Ordering::Relaxed),
            name: name.to_vec(),
            code: code.into(),
            functions,
        }
    }
}

/// All libraries of a node at one moment.
#[derive(Clone, Default, Debug)]
pub struct Libraries {
    by_name: BTreeMap<Vec<u8>, Arc<Library>>,
    /// By a function's name in lower case: its library, and the index of the first function there that has this name.
    by_function: BTreeMap<Vec<u8>, (Arc<Library>, usize)>,
    code_bytes: usize,
}

/// Why a library cannot be added or removed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    /// A library of this name exists.
    #[error("Library '{0}' already exists")]
    Library(String),
    /// Another library has a function of this name.
    #[error("Function {0} already exists")]
    Function(String),
    /// There is no library of this name.
    #[error("Library not found")]
    NoLibrary,
}

impl Libraries {
    /// All libraries, in order of their names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Library>> {
        self.by_name.values()
    }

    /// Number of functions in all libraries.
    pub fn functions(&self) -> usize {
        self.iter().map(|library| library.functions.len()).sum()
    }

    /// Finds a function and its library by name; ignores case if there is no exact match.
    pub fn find(&self, name: &[u8]) -> Option<(&Arc<Library>, &Function)> {
        let (library, first) = self.by_function.get(&name.to_ascii_lowercase())?;
        let candidates = &library.functions[*first..];
        let exact = candidates.iter().find(|function| function.name == name);
        Some((library, exact.unwrap_or(&candidates[0])))
    }

    /// The library with a name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<Library>> {
        self.by_name.get(name)
    }

    /// Adds a library; one with the same name is replaced only if `replace` is set.
    pub fn add(&mut self, library: Arc<Library>, replace: bool) -> Result<(), Conflict> {
        let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
        if !replace && self.by_name.contains_key(&library.name) {
            return Err(Conflict::Library(text(&library.name)));
        }
        for Function { name, .. } in &library.functions {
            if let Some((other, _)) = self.find(name)
                && other.name != library.name
            {
                return Err(Conflict::Function(text(name)));
            }
        }
        self.take(&library.name);
        for (index, function) in library.functions.iter().enumerate() {
            let entry = self.by_function.entry(function.name.to_ascii_lowercase());
            entry.or_insert_with(|| (library.clone(), index));
        }
        self.code_bytes += library.code.len();
        self.by_name.insert(library.name.clone(), library);
        Ok(())
    }

    /// Removes the library with a name.
    pub fn remove(&mut self, name: &[u8]) -> Result<(), Conflict> {
        self.take(name).map(drop).ok_or(Conflict::NoLibrary)
    }

    fn take(&mut self, name: &[u8]) -> Option<Arc<Library>> {
        let library = self.by_name.remove(name)?;
        for function in &library.functions {
            self.by_function.remove(&function.name.to_ascii_lowercase());
        }
        self.code_bytes -= library.code.len();
        Some(library)
    }

    /// Removes all libraries.
    pub fn clear(&mut self) {
        *self = Libraries::default();
    }

    /// Total size of the source code.
    pub fn code_bytes(&self) -> usize {
        self.code_bytes
    }

    /// Returns the source code of each library.
    pub fn codes(&self) -> impl Iterator<Item = &[u8]> {
        self.iter().map(|library| &library.code[..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn library(name: &str, functions: &[&str]) -> Arc<Library> {
        let function = |name: &&str| Function {
            name: name.as_bytes().to_vec(),
            description: None,
            flags: FunctionFlags::default(),
        };
        let (code, functions) = (functions.concat(), functions.iter().map(function));
        Library::new(name.as_bytes(), code.as_bytes(), functions.collect()).into()
    }

    fn found(libraries: &Libraries, name: &str) -> Option<String> {
        let (_, function) = libraries.find(name.as_bytes())?;
        Some(function.name.escape_ascii().to_string())
    }

    #[test]
    fn a_name_in_any_case_belongs_to_one_library_until_that_is_replaced() {
        let mut all = Libraries::default();
        assert_eq!(all.add(library("a", &["x", "Ab", "aB"]), false), Ok(()));
        for (asked, expected) in [("aB", "aB"), ("Ab", "Ab"), ("ab", "Ab"), ("X", "x")] {
            assert_eq!(found(&all, asked).as_deref(), Some(expected));
        }
        let rival = library("b", &["y", "AB"]);
        let conflict = Conflict::Function("AB".into());
        assert_eq!(all.add(rival.clone(), true), Err(conflict));
        assert_eq!((found(&all, "y"), all.code_bytes()), (None, 5));

        assert_eq!(all.add(library("a", &["x"]), true), Ok(()));
        assert_eq!(all.add(rival, false), Ok(()));
        assert_eq!(found(&all, "aB").as_deref(), Some("AB"));
        assert_eq!(all.remove(b"a"), Ok(()));
        assert_eq!((found(&all, "x"), all.code_bytes()), (None, 3));
    }
}
