//! Reads the common name of a certificate's subject, which the TLS library leaves in DER.

use der::{AnyRef, Decode, Tag, Tagged};
use rustls::pki_types::CertificateDer;

/// The object identifier 2.5.4.3, with its tag and length.
const COMMON_NAME: &[u8] = b"\x06\x03\x55\x04\x03";

/// Returns the common name; `None` if there is none, more than one, or one in an obsolete encoding.
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let parsed = webpki::EndEntityCert::try_from(certificate).ok()?;
    common_name_in(parsed.subject()).map(<[u8]>::to_vec)
}

fn common_name_in(mut subject: &[u8]) -> Option<&[u8]> {
    let mut names = Vec::new();
    while !subject.is_empty() {
        let mut attributes = take(&mut subject, &[Tag::Set])?;
        while !attributes.is_empty() {
            names.extend(take(&mut attributes, &[Tag::Sequence])?.strip_prefix(COMMON_NAME));
        }
    }
    let [mut name] = names[..] else {
        return None;
    };
    take(&mut name, &[Tag::Utf8String, Tag::PrintableString])
}

/// Removes the first element, which must have one of the tags, and returns its contents.
fn take<'a>(input: &mut &'a [u8], tags: &[Tag]) -> Option<&'a [u8]> {
    let (element, rest) = AnyRef::from_der_partial(input).ok()?;
    *input = rest;
    tags.contains(&element.tag()).then(|| element.value())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEQUENCE: u8 = 0x30;
    const SET: u8 = 0x31;
    const UTF8_STRING: u8 = 0x0c;
    const PRINTABLE_STRING: u8 = 0x13;

    fn element(tag: u8, contents: &[u8]) -> Vec<u8> {
        let head = match u16::try_from(contents.len()).unwrap().to_be_bytes() {
            [0, low @ 0..=0x7f] => vec![tag, low],
            [0, low] => vec![tag, 0x81, low],
            [high, low] => vec![tag, 0x82, high, low],
        };
        [&head[..], contents].concat()
    }

    fn attribute(id: &[u8], tag: u8, text: &[u8]) -> Vec<u8> {
        element(SET, &element(SEQUENCE, &[id, &element(tag, text)].concat()))
    }

    #[test]
    fn only_a_single_whole_common_name_counts() {
        let name = attribute(COMMON_NAME, PRINTABLE_STRING, b"app");
        for copies in [1, 10, 30] {
            // An organization whose text looks like common names.
            let other = attribute(b"\x06\x03\x55\x04\x0a", UTF8_STRING, &name.repeat(copies));
            let subject = [other, name.clone()].concat();
            assert_eq!(common_name_in(&subject), Some(&b"app"[..]));
            assert!((0..subject.len()).all(|end| common_name_in(&subject[..end]).is_none()));
        }
        assert_eq!(common_name_in(&name.repeat(2)), None);
        // In UTF-16, these bytes are another name.
        assert_eq!(common_name_in(&attribute(COMMON_NAME, 0x1e, b"root")), None);
    }
}
