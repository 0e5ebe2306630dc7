//! Values that are on disk, or damaged there.

use coterie_harness::{api, cold};
use tonic::Code;

use super::{Client, channel, fails, get, ok, put};
use crate::disk_tier::{damage, noise, spill};

#[tokio::test]
async fn cold_values_are_read_and_damaged_ones_are_data_loss() {
    let (server, api) = api::server(&cold::FLAGS);
    let (mut client, mut redis) = (Client::new(channel(&api)), server.connect());
    for (key, seed) in [("sound", 1), ("lost", 2)] {
        let mut write = put(key, "");
        write.value = noise(seed, 1000).into();
        ok(client.put(write).await);
    }
    spill(&mut redis);
    damage(&server.dir(), &noise(2, 32));
    let before = cold::reads(&mut redis);
    assert_eq!(ok(client.get(get("sound")).await).value, noise(1, 1000));
    assert!(cold::reads(&mut redis) > before);
    fails(client.get(get("lost")).await, Code::DataLoss, "'lost'");
    ok(client.put(put("lost", "new")).await);
    assert_eq!(ok(client.get(get("lost")).await).value, "new");
    cold::assert_never_blocked(&mut redis);
}
