//! The fields that an event of a hash names.

use coterie_protocol::text::parse_u64;

/// A list of names as subscribers get it, such as `4:name,3:age`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Subkeys(pub Box<[u8]>);

impl Subkeys {
    pub fn of(names: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Subkeys {
        let mut list = Vec::new();
        for name in names {
            let name = name.as_ref();
            for part in [name.len().to_string().as_bytes(), b":", name, b","] {
                list.extend_from_slice(part);
            }
        }
        list.pop();
        Subkeys(list.into())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names, up to any damage.
    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &*self.0;
        std::iter::from_fn(move || {
            let colon = rest.iter().position(|it| *it == b':')?;
            let length = parse_u64(&rest[..colon])?.try_into().ok()?;
            let (name, others) = rest[colon + 1..].split_at_checked(length)?;
            rest = others.get(1..).unwrap_or_default();
            Some(name)
        })
    }
}
