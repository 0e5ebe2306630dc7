//! A change is announced once, whatever other threads do meanwhile.

use coterie_base::lock::schedule::explore;
use shuttle::thread;

use super::*;

/// A node's table with one tracking client.
struct Scene {
    tracking: Tracking,
    clients: Registry,
    client: Arc<Client>,
}

impl Scene {
    fn new() -> Self {
        let (tracking, clients) = (Tracking::default(), Registry::default());
        let client = Arc::new(Client::new(1, String::new(), String::new(), true, 0, 0));
        client.outbox.set_version(RespVersion::Resp3);
        *client.tracking.lock() = Some(Mode::default());
        tracking.clients.store(1, Ordering::Relaxed);
        assert!(clients.add(client.clone(), 1));
        Scene {
            tracking,
            clients,
            client,
        }
    }
}

#[test]
fn a_key_that_is_read_again_is_not_invalidated_by_the_same_change() {
    let scene = Scene::new();
    // RENAME names its source twice. The client reads each key as soon as it can.
    let keys = [&b"from"[..], b"to", b"from"].into_iter();
    let keys = keys.inspect(|key| scene.tracking.remember(scene.client.id, key));
    let limit = OutputBufferLimit::default();
    scene.tracking.invalidate(&scene.clients, 0, keys, &limit);
    assert_eq!(scene.client.outbox.take_all().len(), 2);
}

#[test]
fn a_flush_is_announced_once_in_all_schedules() {
    let outcome = explore(None, || {
        let scene = Arc::new(Scene::new());
        scene.tracking.note_emptied();
        let threads = [scene.clone(), scene.clone()].map(|scene| {
            thread::spawn(move || {
                let limit = OutputBufferLimit::default();
                scene.tracking.clear_if_emptied(&scene.clients, &limit);
                assert!(scene.client.outbox.is_busy(), "a reply would come first");
            })
        });
        for thread in threads {
            thread.join().unwrap();
        }
        assert_eq!(scene.client.outbox.take_all().len(), 1);
    });
    assert_eq!(outcome, Ok(()));
}
