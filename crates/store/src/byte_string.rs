//! Serializes bytes in one piece. Postcard writes the same for a sequence of numbers, but takes seconds where values are large.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub fn serialize<S: Serializer>(
    bytes: &impl AsRef<[u8]>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes.as_ref())
}

pub fn deserialize<'de, D: Deserializer<'de>>(bytes: D) -> Result<Vec<u8>, D::Error> {
    <&[u8]>::deserialize(bytes).map(<[u8]>::to_vec)
}

/// The same for each element of a list.
pub mod each {
    use super::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize)]
    #[serde(transparent)]
    struct Borrowed<'a>(#[serde(with = "super")] &'a [u8]);

    #[derive(Deserialize)]
    #[serde(transparent)]
    struct Owned(#[serde(with = "super")] Vec<u8>);

    pub fn serialize<S: Serializer>(list: &[Vec<u8>], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(list.iter().map(|it| Borrowed(it)))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(list: D) -> Result<Vec<Vec<u8>>, D::Error> {
        let list = Vec::<Owned>::deserialize(list)?;
        Ok(list.into_iter().map(|it| it.0).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct InOnePiece(
        #[serde(with = "super")] Vec<u8>,
        #[serde(with = "each")] Vec<Vec<u8>>,
    );

    /// Messages of earlier versions have such sequences.
    #[test]
    fn bytes_are_encoded_like_sequences_of_numbers() {
        let plain = (vec![200u8; 300], vec![vec![], vec![0u8, 128, 255]]);
        let encoded = postcard::to_vec(&plain).unwrap();
        let whole = InOnePiece(plain.0, plain.1);
        assert_eq!(postcard::to_vec(&whole).unwrap(), encoded);
        assert_eq!(postcard::from_bytes(&encoded), Ok(whole));
    }
}
