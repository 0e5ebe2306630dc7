//! Targets for the envelopes of the internal protocol: frames with the handshake, and datagrams.

use std::collections::BTreeSet;

use coterie_protocol::internal::datagram::{self, ReplayWindow};
use coterie_protocol::internal::handshake::{
    Challenge, Hello, Introduction, NONCE, Side, Transcript,
};
use coterie_protocol::internal::{Kind, Refusal, Scan, Secret, frame};
use hmac::{Hmac, KeyInit, Mac};

use crate::{Target, written};

/// A frame, whose checksum and proof are made right.
pub const FRAMES: Target = Target {
    name: "frames",
    run: frames,
    seeds: frame_seeds,
};

/// A datagram, whose signature is made right. Its payload also serves as sequence numbers.
pub const DATAGRAMS: Target = Target {
    name: "datagrams",
    run: datagrams,
    seeds: || {
        let sequences = [1u64, 3, 2, 3, 1027, 4, 5000].map(u64::to_le_bytes);
        vec![
            [
                b"CD",
                &[1; datagram::HEADER - 2][..],
                sequences.as_flattened(),
            ]
            .concat(),
        ]
    },
};

const SECRET: &[u8] = b"secret";
const TRANSCRIPT: Transcript<'_> = Transcript {
    hello: &[],
    challenge: &[],
};

fn signature(parts: &[&[u8]]) -> [u8; 32] {
    let mac = Hmac::<sha2::Sha256>::new_from_slice(SECRET).unwrap();
    mac.chain_update(parts.concat())
        .finalize()
        .into_bytes()
        .into()
}

fn proof(who: &Introduction) -> Vec<u8> {
    TRANSCRIPT.introduce(Side::Dialler, who, &Secret::new(SECRET))
}

fn frame_seeds() -> Vec<Vec<u8>> {
    let nonce = [7; NONCE];
    let bodies = [
        (
            Kind::Hello,
            Hello {
                oldest: 1,
                newest: 2,
                nonce,
            }
            .encode(),
        ),
        (Kind::Challenge, Challenge { version: 2, nonce }.encode()),
        (Kind::Proof, proof(&Introduction::client(1))),
        (Kind::Refuse, b"\x03too old".into()),
        (Kind::Call, b"body".into()),
    ];
    bodies
        .map(|(kind, body)| written(|out| frame::encode(kind, 7, 1, &body, out)))
        .into()
}

fn frames(input: &[u8]) -> bool {
    let scan = |bytes: &[u8]| frame::scan(bytes, frame::HANDSHAKE_BODY_LIMIT);
    assert_ne!(scan(input), Ok(Scan::Incomplete(0)));
    let Some(counted) = input.get(8..) else {
        return false;
    };
    let length = (counted.len() as u32).to_le_bytes();
    let checksum = crc32fast::hash(&[&length, counted].concat());
    let bytes = [&length, &checksum.to_le_bytes(), counted].concat();
    let Ok(Scan::Complete(head)) = scan(&bytes) else {
        return false;
    };
    let body = &bytes[frame::HEADER..head.length];
    assert_eq!(
        written(|out| frame::encode(head.kind, head.service, head.call, body, out)),
        bytes
    );
    assert_eq!(scan(&bytes[..bytes.len() - 1]), Ok(Scan::Incomplete(1)));
    handshake(head.kind, body).is_some()
}

fn handshake(kind: Kind, body: &[u8]) -> Option<()> {
    match kind {
        Kind::Hello => assert!(body.starts_with(&Hello::decode(body)?.encode())),
        Kind::Challenge => assert!(body.starts_with(&Challenge::decode(body)?.encode())),
        Kind::Refuse => {
            let refusal = Refusal::decode(body);
            assert!(!refusal.detail.contains(char::is_control));
            assert_eq!(Refusal::decode(&refusal.encode()), refusal);
        }
        Kind::Proof | Kind::Welcome => {
            let verify = |body: &[u8]| TRANSCRIPT.verify(Side::Dialler, body, &Secret::new(SECRET));
            let is_accepted = verify(body).is_ok();
            let rest = body.get(32..)?;
            let signed = [&signature(&[Side::Dialler.label(), &[0; 8], rest]), rest].concat();
            assert!(!is_accepted || body == signed);
            let who = verify(&signed).ok()?;
            assert_eq!(verify(&proof(&who)), Ok(who));
        }
        _ => {}
    }
    Some(())
}

fn datagrams(input: &[u8]) -> bool {
    const TAG: usize = 16;
    let secret = Secret::new(SECRET);
    let is_accepted = datagram::open(input, &secret).is_ok();
    let Some((head, payload)) = input.split_at_checked(datagram::HEADER) else {
        return false;
    };
    let head = &head[..datagram::HEADER - TAG];
    let signed = [
        head,
        &signature(&[b"coterie datagram\0", head, payload])[..TAG],
        payload,
    ]
    .concat();
    assert!(!is_accepted || input == signed);
    let Ok(header) = datagram::open(&signed, &secret) else {
        return false;
    };
    assert_eq!(datagram::seal(&header, payload, &secret), signed);

    let (mut window, mut seen) = (ReplayWindow::default(), BTreeSet::from([0u64]));
    for sequence in payload
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(u64::from_le_bytes)
    {
        let is_recent = seen.last().unwrap().saturating_sub(sequence) < 1024;
        assert_eq!(window.accept(sequence), is_recent && seen.insert(sequence));
    }
    true
}
