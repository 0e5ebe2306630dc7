//! The tree of a report such as `FT.INFO`, and its form in both protocols.

use coterie_protocol::{ReplyWriter, RespVersion};

pub(crate) enum Item {
    Text(Vec<u8>),
    Count(usize),
    Number(f64),
    List(Vec<Item>),
    Map(Vec<(&'static str, Item)>),
    /// A field's options and flags. RESP2 appends the flags, and RESP3 lists them under a name.
    Field(Vec<(&'static str, Item)>, Vec<Item>),
}

use Item::{Count, List, Map, Number};

pub(crate) fn text(bytes: impl AsRef<[u8]>) -> Item {
    Item::Text(bytes.as_ref().to_vec())
}

impl Item {
    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        let write_pairs = |pairs: &[(&str, Item)], reply: &mut ReplyWriter<'_>| {
            for (name, item) in pairs {
                reply.simple(name);
                item.write(reply);
            }
        };
        match self {
            Item::Text(bytes) => reply.bulk(bytes),
            Count(count) => reply.integer(*count as i64),
            Number(number) => reply.double(*number),
            List(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
            Map(pairs) => {
                reply.map(pairs.len());
                write_pairs(pairs, reply);
            }
            Item::Field(pairs, flags) => {
                if reply.version() == RespVersion::Resp2 {
                    reply.array(2 * pairs.len() + flags.len());
                    write_pairs(pairs, reply);
                } else {
                    reply.map(pairs.len() + 1);
                    write_pairs(pairs, reply);
                    reply.simple("flags");
                    reply.array(flags.len());
                }
                flags.iter().for_each(|flag| flag.write(reply));
            }
        }
    }
}
