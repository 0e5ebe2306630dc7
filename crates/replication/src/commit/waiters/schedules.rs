//! Waiters in many schedules: each is woken once its marks are reached, and not before.

use std::pin::pin;
use std::time::Duration;

use coterie_base::lock::schedule::{InjectedBug, preemptible};
use coterie_disk::wal::scheduled::Scene;
use coterie_disk::wal::{Durability, LogOffset, RecordHeader};
use coterie_protocol::{DatabaseId, NodeId, PartitionId, Version};
use shuttle::future::block_on;
use shuttle::thread::{self, JoinHandle};

use super::*;
use crate::routes::quorum::{Quorum, Terms};

const PEER: u128 = 0b10;

fn waiters(scene: &Scene) -> Arc<Waiters> {
    let peers = Arc::new(Peers::new(NodeId([0; 20])));
    peers.get_or_add(NodeId([1; 20])).unwrap();
    Arc::new(Waiters::new(scene.log.clone(), peers, Arc::default()))
}

fn append(scene: &Scene) -> LogOffset {
    let header = RecordHeader {
        version: Version::ZERO,
        partition: PartitionId(0),
        database: DatabaseId(0),
        kind: 1,
    };
    scene.log.append(header, b"payload")
}

async fn wait(waiters: &Waiters, quorum: Quorum, end: LogOffset) {
    let mut barrier = Barrier::default();
    barrier.add(quorum, end);
    waiters
        .wait(&barrier, Instant::now() + Duration::from_secs(86_400))
        .await
        .unwrap();
}

fn spawn(waiters: &Arc<Waiters>, work: impl FnOnce(&Waiters) + Send + 'static) -> JoinHandle<()> {
    let waiters = waiters.clone();
    thread::spawn(move || work(&waiters))
}

fn acknowledge(waiters: &Waiters, end: LogOffset) {
    preemptible(|| waiters.peers.all()[1].acknowledge(end));
    waiters.marks_moved();
}

/// Three tasks wait for the own disk and a peer; a fourth gives up.
fn two_marks(scene: &Scene) {
    let waiters = waiters(scene);
    let ends = [(); 3].map(|()| append(scene));
    let both = Quorum::strict(OWN | PEER, 2).synced(true);
    let impatient = spawn(&waiters, move |waiters| {
        let _ = pin!(wait(waiters, both, ends[0])).poll(&mut Context::from_waker(Waker::noop()));
    });
    let patient = ends.map(|end| {
        let scene = scene.clone();
        spawn(&waiters, move |waiters| {
            block_on(wait(waiters, both, end));
            assert!(
                scene.is_synced(end, b"payload") && waiters.peers.all()[1].acknowledged() >= end
            );
        })
    });
    let peer = spawn(&waiters, move |waiters| {
        ends.into_iter().for_each(|end| acknowledge(waiters, end))
    });
    block_on(
        scene
            .log
            .durable_watch()
            .wait_for(|durable| *durable >= ends[2]),
    )
    .unwrap();
    waiters.marks_moved();
    for thread in patient.into_iter().chain([impatient, peer]) {
        thread.join().unwrap();
    }
    assert!(
        waiters
            .waiting
            .lock()
            .lines
            .iter()
            .all(|line| line.all.is_empty())
    );
}

#[test]
fn all_are_woken_when_their_marks_are_reached() {
    assert_eq!(Scene::explore(Durability::Os, None, two_marks), Ok(()));
}

#[test]
fn an_injected_bug_is_found() {
    let failure =
        Scene::explore(Durability::Os, Some(InjectedBug::SilentHerald), two_marks).unwrap_err();
    assert!(failure.contains("deadlock"), "{failure}");
}

#[test]
fn a_herald_whose_mark_goes_back_wakes_the_others() {
    let outcome = Scene::explore(Durability::Os, None, |scene| {
        let (waiters, end) = (waiters(scene), append(scene));
        let plain = Quorum::strict(PEER, 1);
        let terms = Terms {
            unhinted: true,
            ..Terms::default()
        };
        let (give_up, given_up) = tokio::sync::oneshot::channel::<()>();
        let herald = spawn(&waiters, move |waiters| {
            let waiting = pin!(wait(waiters, Quorum { terms, ..plain }, end));
            block_on(futures_util::future::select(waiting, given_up));
        });
        let other = spawn(&waiters, move |waiters| block_on(wait(waiters, plain, end)));
        acknowledge(&waiters, end);
        preemptible(|| waiters.peers.all()[1].skip(end));
        other.join().unwrap();
        drop(give_up);
        herald.join().unwrap();
    });
    assert_eq!(outcome, Ok(()));
}
