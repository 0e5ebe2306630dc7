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
pub struct Libraries(BTreeMap<Vec<u8>, Arc<Library>>);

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
        self.0.values()
    }

    /// Number of functions in all libraries.
    pub fn functions(&self) -> usize {
        self.iter().map(|library| library.functions.len()).sum()
    }

    /// Finds a function and its library by name; ignores case if there is no exact match.
    pub fn find(&self, name: &[u8]) -> Option<(&Arc<Library>, &Function)> {
        let all = || {
            let libraries = self.iter();
            libraries.flat_map(|library| library.functions.iter().map(move |one| (library, one)))
        };
        let exact = all().find(|(_, function)| function.name == name);
        exact.or_else(|| all().find(|(_, function)| function.name.eq_ignore_ascii_case(name)))
    }

    /// The library with a name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<Library>> {
        self.0.get(name)
    }

    /// Adds a library; one with the same name is replaced only if `replace` is set.
    pub fn add(&mut self, library: Arc<Library>, replace: bool) -> Result<(), Conflict> {
        let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
        if !replace && self.0.contains_key(&library.name) {
            return Err(Conflict::Library(text(&library.name)));
        }
        for Function { name, .. } in &library.functions {
            if let Some((other, _)) = self.find(name)
                && other.name != library.name
            {
                return Err(Conflict::Function(text(name)));
            }
        }
        self.0.insert(library.name.clone(), library);
        Ok(())
    }

    /// Removes the library with a name.
    pub fn remove(&mut self, name: &[u8]) -> Result<(), Conflict> {
        self.0.remove(name).map(drop).ok_or(Conflict::NoLibrary)
    }

    /// Removes all libraries.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the source code of each library.
    pub fn codes(&self) -> impl Iterator<Item = &[u8]> {
        self.iter().map(|library| &library.code[..])
    }
}
