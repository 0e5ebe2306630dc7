//! Serializes bytes in one piece. Postcard writes the same for a sequence of numbers, but takes seconds where values are large.

use serde::{Deserialize, Deserializer, Serializer};

pub fn serialize<S: Serializer>(
    bytes: &impl AsRef<[u8]>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes.as_ref())
}

pub fn deserialize<'de, D: Deserializer<'de>>(bytes: D) -> Result<Vec<u8>, D::Error> {
    <&[u8]>::deserialize(bytes).map(<[u8]>::to_vec)
}
