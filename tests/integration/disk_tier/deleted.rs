//! Pieces of deleted values in the dictionaries of value files.

use coterie_harness::{Connection, Server, wait_until};

use super::{has_bytes, spill, tiered};

/// Writes enough small values for a dictionary and a file that has it.
fn write_orders(client: &mut Connection, customer: &str) {
    for batch in 0..30 {
        let set = |id: u32| {
            let order = format!(
                "order={id}&customer={customer}&cents={}&currency=EUR&status=awaiting-payment\
                 &shipping=express&warehouse=north&gift-wrapping=false&channel=mobile-application",
                id * 31 % 9973
            );
            vec!["SET".to_owned(), id.to_string(), order]
        };
        let sets = Vec::from_iter((batch * 300..(batch + 1) * 300).map(set));
        assert!(client.pipeline(&sets).iter().all(|it| it.is_ok()));
        spill(client);
    }
}

#[test]
fn new_files_get_no_dictionary_of_flushed_values() {
    const SECRET: &str = "a-secret-of-a-former-customer";
    let server = Server::start(tiered().flag("partitions", "2"));
    let (client, values) = (&mut server.connect(), server.dir().join("values"));
    write_orders(client, SECRET);
    assert!(has_bytes(&values, SECRET.as_bytes()));
    client.expect_ok("FLUSHALL");
    wait_until("the files are deleted", || {
        client.expect_ok("SAVE");
        client.info("disk_tier_files") == 0
    });
    write_orders(client, "somebody-else");
    assert!(!has_bytes(&values, SECRET.as_bytes()));
    assert_eq!(client.info("disk_tier_dictionaries"), 2);
}
