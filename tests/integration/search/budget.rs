//! The budget of work for one document.

use coterie_harness::Server;

use super::{flat, info, options, refuses, run, total};

#[test]
fn costly_paths_fail_for_their_document_and_large_ones_are_loaded() {
    let server = Server::start(options());
    let client = &mut server.connect();
    let paths = |kind| String::from_iter((0..100).map(|it| format!("$..*..*..x AS f{it} {kind} ")));
    // This is too long for the client's thread, which finds that out only when it copies the text.
    let text = "x".repeat(100_000);
    run(
        client,
        &[
            &format!("FT.CREATE idx ON JSON SCHEMA {}", paths("TAG")),
            "FT.CREATE plain ON JSON SCHEMA $.n NUMERIC",
            &format!("JSON.SET deep $ {}{}", "[".repeat(40), "]".repeat(40)),
            &format!("JSON.SET long $ '\"{text}\"'"),
        ],
    );
    assert_eq!(total(client, "*"), 1);
    let errors = info(client, "Index Errors");
    assert!(
        errors.contains("too much work") && errors.contains("key deep"),
        "{errors}"
    );
    assert!(flat(&client.run("FT.SEARCH idx *")) == format!("1 long $ \"{text}\""));
    refuses(
        client,
        &format!("FT.SEARCH plain * RETURN 300 {}", paths("")),
        "too much work",
    );
}
