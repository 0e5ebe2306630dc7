//! `/api/node-command`: runs a command that concerns a single node on each member, as the console's user.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use coterie_cluster::transport::endpoint::{Endpoint, released};
use coterie_executor::cluster::ClusterView;
use coterie_executor::node::Node;
use coterie_executor::session::{Origin, Session};
use coterie_executor::{execute_one, table};
use coterie_protocol::{OwnedRequest, RespVersion};
use coterie_server::api::console::{self, REPLY_BYTES_MAX};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::survey::{ask, with_json_reply};
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

pub const ORDER: Endpoint<Order, Outcome> = Endpoint {
    encode_request: |order| json!(order).to_string().into_bytes(),
    decode_request: |bytes| serde_json::from_slice(bytes).ok(),
    ..with_json_reply(released::NODE_COMMAND)
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeCommand {
    command: Vec<String>,
    /// The id of a member; `None` for all.
    node: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Order {
    user: Vec<u8>,
    command: Vec<String>,
}

/// The reply in RESP3 and Base64, or why there is none.
type Outcome = Result<String, String>;

pub async fn node_command(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
    Json(NodeCommand { command, node }): Json<NodeCommand>,
) -> Result<Json<Vec<Value>>, Refusal> {
    let request = request_of(&command).ok_or(Refusal::Parameter("command"))?;
    console::admit(&site.node, request.request())?;
    site.node
        .check_users()
        .map_err(|error| Refusal::Command(error.to_string()))?;
    visitor.check_right(&Vec::from_iter(command.iter().map(String::as_str)))?;
    let user = visitor.account().name().to_vec();
    let order = Order { user, command };
    let view = ClusterView::of(&site.node);
    let members = view.topology.members.iter();
    let chosen = members.filter(|(id, _)| node.as_ref().is_none_or(|it| *it == id.to_string()));
    let answers = Vec::from_iter(chosen.map(|(id, member)| {
        let own = async { Some(execute(&site.node, &order).await) };
        let answer = ask(&site.node, &view, *id, &ORDER, &order, own);
        let mut entry = json!({ "id": id.to_string(), "address": member.address.to_string() });
        async move {
            match answer.await {
                Some(Ok(Ok(reply))) => entry["reply"] = reply.into(),
                Some(Ok(Err(reason)) | Err(reason)) => entry["failure"] = reason.into(),
                None => entry["failure"] = "it is down".into(),
            }
            entry
        }
    }));
    match answers.is_empty() {
        true => Err(Refusal::Parameter("node")),
        false => Ok(Json(join_all(answers).await)),
    }
}

fn request_of(words: &[String]) -> Option<OwnedRequest> {
    let request = (!words.is_empty()).then(|| OwnedRequest::new(words))?;
    let spec = table::lookup(request.request()).ok()?.spec;
    spec.allowed.from_other_consoles.then_some(request)
}

/// Executes an order of this or another node.
pub async fn execute(node: &Arc<Node>, order: &Order) -> Outcome {
    let request = request_of(&order.command).ok_or("it does not know this command")?;
    console::admit(node, request.request()).map_err(|it| it.message)?;
    let account = node.acl.get(&order.user).filter(|it| it.user().is_on);
    let mut session = Session::new(Origin::of_caller(node, "console").client, false);
    session.log_in(&account.ok_or("it does not know this user")?);
    session.set_resp(RespVersion::Resp3);
    let reply = execute_one(node, &mut session, &request).await;
    match reply.bytes.len() <= REPLY_BYTES_MAX {
        true => Ok(BASE64_STANDARD.encode(reply.bytes)),
        false => Err("its reply is too large".to_owned()),
    }
}
