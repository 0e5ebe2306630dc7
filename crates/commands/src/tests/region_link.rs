//! The standby's end of a link between regions.

use coterie_config::Config;
use coterie_executor::node::Node;
use coterie_feeds::regions::apply::Applier;
use coterie_feeds::regions::link::LinkError;
use coterie_feeds::regions::link::receiver::{QUIET, Transport, follow};
use coterie_feeds::regions::link::wire::{Ack, Frame};
use tokio::time::sleep;

struct Silent;

impl Transport for Silent {
    async fn receive(&mut self) -> Result<Frame, LinkError> {
        sleep(5 * QUIET).await;
        Err(LinkError::NotPrimary)
    }

    async fn acknowledge(&mut self, _: Ack) -> Result<(), LinkError> {
        Ok(())
    }
}

#[tokio::test]
async fn barriers_do_not_keep_a_silent_link_alive() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::made_up(directory.path(), Config::default(), crate::known_commands());
    let (applier, mut transport) = (Applier::claim(&node, 1).await.unwrap(), Silent);
    tokio::time::pause();
    let barriers = async {
        for _ in 0..20 {
            node.region_link.barrier().await;
            sleep(QUIET).await;
        }
    };
    tokio::select! {
        ended = follow(&node, applier, &mut transport) => assert_eq!(ended, Err(LinkError::NotPrimary)),
        () = barriers => panic!("the link has outlived its timeout"),
    }
    node.engine.close().unwrap();
}
