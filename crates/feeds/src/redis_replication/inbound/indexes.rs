//! Copies the definitions of a source's indexes. Its snapshot has them too, but in an encoding that changes often.

use coterie_protocol::OwnedRequest;
use coterie_protocol::remote::Reply;

use super::apply::{Applier, Repeat};
use super::connection::Connection;
use super::trouble::{Trouble, shown};
use crate::config::Address;

/// The internal command that creates an index from the reply to `FT.INFO`, with a word for each of its [`tokens`].
pub const ADOPT: &str = "coterie.sourceindex";
/// Depth of nested arrays beyond which a reply describes no index.
const DEPTH_MAX: usize = 8;

/// Returns whether the auxiliary data of a module shows that the source may have indexes.
pub(super) fn is_of_search(module: &str) -> bool {
    matches!(module, "ft_index0" | "Vk-Search")
}

/// Creates the indexes that the source has now. The stream may repeat some of that, in forms that allow it.
pub(super) async fn copy(applier: &Applier<'_>, address: &Address) -> Result<(), Trouble> {
    let mut connection = Connection::open(applier.node.config.load_full(), address).await?;
    let names = match connection.call(&[b"FT._LIST"]).await? {
        Reply::Array(names) => names,
        _ => {
            tracing::warn!(
                "the indexes of {address} were not copied, because it refused FT._LIST. Give 'masteruser' the permissions \
                 +ft._list +ft.info %R~*, or create the indexes after the cutover"
            );
            return Ok(());
        }
    };
    for name in names {
        let (Reply::SimpleString(name) | Reply::BulkString(name)) = name else {
            continue;
        };
        let mut request = OwnedRequest::new(&[ADOPT]);
        tokens(
            &connection.call(&[b"FT.INFO", &name]).await?,
            0,
            &mut request,
        );
        match applier.perform(0, vec![request], Repeat::Any).await {
            Err(Trouble::Stop(error)) => {
                tracing::warn!(
                    "the index {} of {address} was not copied: {error}",
                    shown(&name)
                );
            }
            done => drop(done?),
        }
    }
    Ok(())
}

/// Flattens a reply: `[` and `]` enclose an array, and `=` precedes the text of anything else.
fn tokens(reply: &Reply, depth: usize, request: &mut OwnedRequest) {
    match reply {
        Reply::Array(elements) if depth < DEPTH_MAX => {
            request.push(b"[");
            (elements.iter()).for_each(|it| tokens(it, depth + 1, request));
            request.push(b"]");
        }
        Reply::SimpleString(text) | Reply::BulkString(text) => {
            request.push(&[b"=", &text[..]].concat());
        }
        Reply::Integer(number) => request.push(format!("={number}").as_bytes()),
        Reply::Array(_) | Reply::Error(_) | Reply::Null => request.push(b"="),
    }
}
