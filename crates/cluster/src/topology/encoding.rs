//! The encoding of a topology in files and messages: that of earlier versions, until the first amendment.
//!
//! Postcard writes fields in order and without names, and other values follow a topology in some messages. So the last
//! of the earlier fields says whether one more follows: a number has the same bytes as `u16` and as `u32`, and the bit
//! above the highest incarnation is the flag.

use std::fmt;

use coterie_protocol::Incarnation;
use serde::de::{self, SeqAccess, Visitor};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::state::Topology;

const HAS_COMMON: u32 = 1 << u16::BITS;
const FIELDS_MAX: usize = 8;

impl Serialize for Topology {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let has_common = self.common.is_begun();
        let mut fields = serializer.serialize_tuple(FIELDS_MAX - usize::from(!has_common))?;
        fields.serialize_element(&self.cluster)?;
        fields.serialize_element(&self.epoch)?;
        fields.serialize_element(&self.members)?;
        fields.serialize_element(&self.placements)?;
        fields.serialize_element(&self.policies)?;
        fields.serialize_element(&self.default_policy)?;
        let flag = if has_common { HAS_COMMON } else { 0 };
        fields.serialize_element(&(u32::from(self.last_incarnation.0) | flag))?;
        if has_common {
            fields.serialize_element(&*self.common)?;
        }
        fields.end()
    }
}

impl<'de> Deserialize<'de> for Topology {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(FIELDS_MAX, Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Topology;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a topology")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<Topology, A::Error> {
        let mut topology = Topology {
            cluster: next(&mut fields)?,
            epoch: next(&mut fields)?,
            members: next(&mut fields)?,
            placements: next(&mut fields)?,
            policies: next(&mut fields)?,
            default_policy: next(&mut fields)?,
            ..Topology::empty()
        };
        let flagged: u32 = next(&mut fields)?;
        let incarnation = u16::try_from(flagged & !HAS_COMMON).map_err(de::Error::custom)?;
        topology.last_incarnation = Incarnation(incarnation);
        if flagged & HAS_COMMON != 0 {
            topology.common = std::sync::Arc::new(next(&mut fields)?);
        }
        Ok(topology)
    }
}

fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(fields: &mut A) -> Result<T, A::Error> {
    let field = fields.next_element()?;
    field.ok_or_else(|| de::Error::custom("a field of the topology is missing"))
}

#[cfg(test)]
mod tests {
    use coterie_protocol::Epoch;

    use super::super::{Amendment, Change, Entries, Topic};
    use super::*;
    use crate::transport::endpoint::encode;

    #[test]
    fn the_bytes_are_those_of_earlier_versions_until_the_first_amendment() {
        for incarnation in [1, 200, u16::MAX] {
            let plain = Topology {
                epoch: Epoch(7),
                last_incarnation: Incarnation(incarnation),
                ..Topology::empty()
            };
            let earlier = (
                (plain.cluster, plain.epoch, &plain.members),
                (&plain.placements, &plain.policies, plain.default_policy),
                plain.last_incarnation,
            );
            assert_eq!(encode(&plain), encode(&earlier));
            let entries = Entries::from([((Topic::User, b"name".to_vec()), b"value".to_vec())]);
            let (id, base) = (1, 0);
            let amended = plain.apply(&Change::Amend(Amendment { id, base, entries }));
            for topology in [plain, amended.unwrap()] {
                let followed = (topology, 77u8);
                assert_eq!(postcard::from_bytes(&encode(&followed)), Ok(followed));
            }
        }
    }
}
