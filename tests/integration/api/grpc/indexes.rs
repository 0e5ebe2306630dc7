//! Creating and searching indexes.

use coterie_grpc::{self as pb, message};
use coterie_harness::api;
use tonic::Code;

use super::{Client, channel, fails, ok};

#[tokio::test]
async fn an_index_is_created_searched_and_deleted() {
    let (server, api) = api::server(&[]);
    let (mut client, mut redis) = (Client::new(channel(&api)), server.connect());
    let options = "FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2".split(' ');
    let field = message!(pb::IndexField {
        name: "v".into(),
        r#type: "vector".into(),
        options: options.map(String::from).collect(),
    });
    ok(client
        .create_index(message!(pb::CreateIndexRequest {
            name: "idx".into(),
            fields: vec![field]
        }))
        .await);
    let stored = [1f32, 5f32].map(f32::to_le_bytes);
    redis.call(&[b"HSET", &b"near"[..], b"v", &stored[0]]);
    redis.call(&[b"HSET", &b"far"[..], b"v", &stored[1]]);
    let request = message!(pb::SearchRequest {
        index: "idx".into(),
        query: "*=>[KNN 1 @v $q]".into(),
        params: vec![message!(pb::SearchParameter {
            name: "q".into(),
            vector: vec![2.0]
        })],
        fields: vec!["v".into()],
    });
    let found = ok(client.search(request.clone()).await);
    assert_eq!(
        (found.total, &found.documents[0].key[..]),
        (1, &b"near"[..])
    );
    assert_eq!(found.documents[0].fields[0].value[..], stored[0]);
    let named = message!(pb::IndexRequest { name: "idx".into() });
    assert_eq!(ok(client.get_index(named.clone()).await).documents, 2);
    ok(client.delete_index(named).await);
    fails(
        client.search(request).await,
        Code::NotFound,
        "no such index",
    );
}

#[tokio::test]
async fn items_are_searched() {
    let (server, api) = api::server(&[]);
    let mut client = Client::new(channel(&api));
    let field = message!(pb::IndexField {
        name: "n".into(),
        path: Some("$.n".into()),
        r#type: "numeric".into()
    });
    let index = message!(pb::CreateIndexRequest {
        name: "idx".into(),
        items: true,
        fields: vec![field]
    });
    ok(client.create_index(index).await);
    server.connect().run(r#"HSET cart a '{"n":1}' b '{"n":2}'"#);
    let request = message!(pb::SearchRequest {
        index: "idx".into(),
        query: "@n>1".into()
    });
    let found = ok(client.search(request).await);
    assert_eq!(
        (found.total, &found.documents[0].key[..]),
        (1, &b"cart/b"[..])
    );
}
