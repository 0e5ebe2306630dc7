//! Target for the bodies of frames and datagrams: replication, forwarded requests, pub/sub, topology.

use coterie_cluster::topology::{Change, JoinError, JoinRequest, Joined};
use coterie_engine::{Modes, StartBody};
use coterie_protocol::OwnedRequest;
use coterie_protocol::internal::client::{self, ClientCall, ClientTopology};
use coterie_protocol::internal::delivery::DeliveryFrame;
use coterie_protocol::internal::envelope::Envelope;
use coterie_protocol::internal::pubsub::PubSubFrame;
use coterie_protocol::internal::transaction::TransactionRequest;
use coterie_replication::wire::{self, elections, leases, linearizable};
use coterie_replication::{SyncAnswer, SyncRequest};
use serde::{Deserialize, Serialize};

use crate::{Target, written};

/// The number of a codec, then a body.
pub const MESSAGES: Target = Target {
    name: "messages",
    run,
    seeds,
};

/// Decodes a body and encodes the result.
type Codec = fn(&[u8]) -> Option<Vec<u8>>;

/// These have one encoding for each message.
const EXACT: [Codec; 5] = [
    records,
    |body| {
        let items = wire::read_digests(body).ok()?;
        Some(written(|out| {
            items.iter().for_each(|item| wire::put_digest(item, out))
        }))
    },
    |body| {
        let all = wire::read_differences(body).ok()?;
        Some(written(|out| {
            all.iter()
                .for_each(|(number, state)| wire::put_difference(*number, state, out))
        }))
    },
    |body| match Envelope::decode(body) {
        Ok(envelope) => Some(envelope.encode()),
        Err(_) if let Ok(frame) = DeliveryFrame::decode(body) => Some(frame.encode()),
        Err(_) => Some(PubSubFrame::decode(body).ok()?.encode()),
    },
    |body| Some(TransactionRequest::decode(body).ok()?.encode()),
];

/// These ignore some bits, or take several spellings.
const LENIENT: [Codec; 15] = [
    batch,
    client_call,
    |body| {
        wire::read_execution(body)
            .ok()
            .map(|(head, words)| wire::execution(&head, words.into_iter()))
    },
    |body| {
        linearizable::read_acknowledgement(body)
            .ok()
            .map(|(end, statuses)| linearizable::acknowledgement(end, &statuses))
    },
    |body| Some(ClientTopology::decode(body).ok()?.encode()),
    |body| StartBody::decode(body).map(|start| written(|out| start.encode(out))),
    |body| Modes::decode(body).map(|modes| written(|out| modes.encode(out))),
    |body| serialized::<elections::Ask>(body),
    |body| serialized::<elections::Answer>(body),
    |body| serialized::<leases::Renewal>(body),
    |body| serialized::<SyncRequest<'_>>(body),
    |body| serialized::<SyncAnswer>(body),
    |body| serialized::<JoinRequest>(body),
    |body| serialized::<Result<Joined, JoinError>>(body),
    |body| serialized::<Change>(body),
];

fn run(input: &[u8]) -> bool {
    let [number, body @ ..] = input else {
        return false;
    };
    let number = usize::from(*number);
    let Some(codec) = EXACT.into_iter().chain(LENIENT).nth(number) else {
        return false;
    };
    let Some(encoded) = codec(body) else {
        return false;
    };
    assert!(number >= EXACT.len() || encoded == body);
    assert_eq!(codec(&encoded), Some(encoded));
    true
}

/// Zeros are valid in most fields: each codec gets the longest run of them that it takes after each of some beginnings.
fn seeds() -> Vec<Vec<u8>> {
    let execution = wire::execution(&Default::default(), [&b"GET"[..], b"k"].into_iter());
    let beginnings = [
        vec![],
        vec![2],
        vec![4],
        [&[2], &execution[..]].concat(),
        execution,
        written(|out| linearizable::begin_batch(Default::default(), Default::default(), out)),
        [
            &[0; 24][..],
            &[1, 0],
            &[7; 20],
            b"\x0b127.0.0.1:1",
            &[1, 0, 1],
        ]
        .concat(),
    ];
    let of_codec = |number: usize| {
        let longest = |start: &Vec<u8>| {
            let mut inputs =
                (0..80).map(|zeros| [&[number as u8], &start[..], &vec![0; zeros]].concat());
            inputs.rfind(|input| run(input))
        };
        let seeds: Vec<_> = beginnings.iter().filter_map(longest).take(2).collect();
        assert!(!seeds.is_empty(), "codec {number} needs a beginning");
        seeds
    };
    (0..EXACT.len() + LENIENT.len())
        .flat_map(of_codec)
        .collect()
}

fn serialized<'a, T: Serialize + Deserialize<'a>>(body: &'a [u8]) -> Option<Vec<u8>> {
    Some(postcard::to_vec(&postcard::from_bytes::<T>(body).ok()?).unwrap())
}

fn records(body: &[u8]) -> Option<Vec<u8>> {
    let records = wire::ReceivedRecords::new(body).ok()?;
    let mut out = written(|out| wire::begin_records(records.epoch, records.incarnation, out));
    wire::end_records(records.end, &mut out);
    for record in records {
        wire::put_record(&record.ok()?, &mut out);
    }
    Some(out)
}

fn batch(body: &[u8]) -> Option<Vec<u8>> {
    let batch = linearizable::Batch::new(body).ok()?;
    let mut out = written(|out| linearizable::begin_batch(batch.epoch, batch.incarnation, out));
    linearizable::end_batch(batch.end, batch.about, &mut out);
    for item in batch {
        item.ok()?.put(&mut out);
    }
    Some(out)
}

fn client_call(body: &[u8]) -> Option<Vec<u8>> {
    let ClientCall::Execute(head, requests) = client::read_call(body).ok()? else {
        return Some(client::topology_call());
    };
    let mut out = client::begin_execute(&head);
    for words in requests {
        client::add_request(OwnedRequest::new(&words).request(), &mut out);
    }
    Some(out)
}
