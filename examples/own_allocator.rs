//! Embeds a node in a program with its own allocator: `cargo run --no-default-features --example own_allocator`.

use coterie::{Commands, Frame, Node};

// Your program needs no such condition. It lets this example compile with Coterie's default features, too.
#[cfg(not(feature = "jemalloc"))]
#[global_allocator]
static ALLOCATOR: std::alloc::System = std::alloc::System;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let node = Node::builder()
        .directory(directory.path())
        .listen(false)
        .start()?;
    let database = node.database(0);
    database.set("megabyte", vec![0; 1 << 20]).await?;
    if let Frame::VerbatimString { data, .. } = database.command(&["INFO", "memory"]).await? {
        print!("{}", String::from_utf8(data)?);
    }
    node.stop().await?;
    Ok(())
}
