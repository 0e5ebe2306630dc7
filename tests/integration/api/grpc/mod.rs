//! gRPC, through tonic's client.

mod bad_input;
mod cluster;
mod cold;
mod commands;
mod data;
mod indexes;

use coterie_grpc::condition::Kind;
use coterie_grpc::{Condition, CoterieClient, GetRequest, PutRequest, message};
use coterie_harness::DEADLINE;
use coterie_harness::api::Api;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

type Client = CoterieClient<Channel>;

fn channel(api: &Api) -> Channel {
    Endpoint::from_shared(api.url())
        .unwrap()
        .timeout(DEADLINE)
        .connect_lazy()
}

fn get(key: &'static str) -> GetRequest {
    message!(GetRequest { key: key.into() })
}

fn put(key: &'static str, value: &'static str) -> PutRequest {
    message!(PutRequest {
        key: key.into(),
        value: value.into()
    })
}

fn only_if(kind: Kind) -> Option<Condition> {
    Some(message!(Condition { kind: Some(kind) }))
}

#[track_caller]
fn ok<T>(answer: Result<Response<T>, Status>) -> T {
    answer.unwrap().into_inner()
}

#[track_caller]
fn fails<T>(answer: Result<T, Status>, code: Code, part: &str) {
    let Err(status) = answer else {
        panic!("success instead of {code:?}");
    };
    let may_be_applied =
        matches!(code, Code::Unknown | Code::Internal) || part.contains("may still take effect");
    if code == Code::FailedPrecondition || may_be_applied {
        assert_eq!(
            status.metadata().contains_key("coterie-outcome"),
            !may_be_applied
        );
    }
    assert!(
        status.code() == code && status.message().contains(part),
        "{status:?}"
    );
}
