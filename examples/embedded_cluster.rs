//! Three instances of this program form a cluster, and count the lines that are typed into any of them.
//!
//! ```text
//! cargo run --example embedded_cluster -- data1 127.0.0.1:7001
//! cargo run --example embedded_cluster -- data2 127.0.0.1:7002 127.0.0.1:7001
//! cargo run --example embedded_cluster -- data3 127.0.0.1:7003 127.0.0.1:7001
//! ```

use std::time::Duration;

use coterie::{Commands, Level, Node};

// The node's background tasks run on the runtime's other threads while this one waits for input.
#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, address, others @ ..] = &arguments[..] else {
        return Err("usage: embedded_cluster DIRECTORY ADDRESS [ADDRESS_TO_JOIN...]".into());
    };
    let node = Node::builder()
        .directory(directory)
        .address(address.parse()?)
        .join(others)
        .replicas(3)
        .read_quorum(Level::Majority)
        .write_quorum(Level::Majority)
        .start()?;
    node.wait_until_ready(3, Duration::from_secs(120)).await?;
    println!("ready");

    let database = node.database(0);
    for line in std::io::stdin().lines() {
        match database.increment(line?, 1).await {
            Ok(count) => println!("{count}"),
            Err(error) => println!("{error}"),
        }
    }
    node.stop().await?;
    Ok(())
}
