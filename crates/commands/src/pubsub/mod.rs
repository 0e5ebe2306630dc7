//! Publish/subscribe commands.

mod table;

use coterie_executor::admission::permissions;
use coterie_executor::messaging::pubsub::{Subscriptions, Topic};
use coterie_executor::routing::router::Router;
use coterie_executor::session::{Message, ReplyMode};
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_protocol::OwnedRequest;

use crate::help::wrong_subcommand;
use crate::sentinel::SWITCH_MASTER;

pub use table::COMMANDS;

/// Maximum size in bytes of a connection's own messages that are sent before the reply to its `PUBLISH`. Others follow
/// the reply.
const OWN_BYTES: usize = 1 << 20;

fn subscriptions<'c>(call: &'c mut Control<'_, '_>) -> &'c mut Subscriptions {
    let session = &mut *call.session;
    session.subscriptions.get_or_insert_with(|| {
        Box::new(Subscriptions::new(
            call.node.clone(),
            session.origin.client.clone(),
        ))
    })
}

fn listen(call: &mut Control<'_, '_>, topic: Topic) -> CommandResult {
    let request = call.request;
    let mut reply = call.session.queue.is_some().then(Vec::new);
    let subscriptions = subscriptions(call);
    for name in request.iter().skip(1) {
        subscriptions.subscribe(topic, name, reply.as_mut());
    }
    call.reply.raw(&reply.unwrap_or_default());
    Ok(())
}

fn listen_no_more(call: &mut Control<'_, '_>, topic: Topic) -> CommandResult {
    let request = call.request;
    let mut reply = call.session.queue.is_some().then(Vec::new);
    let subscriptions = subscriptions(call);
    if request.len() == 1 {
        subscriptions.unsubscribe_all(topic, reply.as_mut());
    }
    for name in request.iter().skip(1) {
        subscriptions.unsubscribe(topic, name, reply.as_mut());
    }
    call.reply.raw(&reply.unwrap_or_default());
    Ok(())
}

/// Checks that the given shard channels can be used at this node. In a cluster whose clients find the right node
/// themselves, only the replicas of a channel serve it.
fn check_slots(call: &Control<'_, '_>) -> CommandResult {
    let Some(replication) = call.node.others() else {
        return Ok(());
    };
    let channels = match call.request.len() {
        // The last argument of `SPUBLISH` is the message.
        3 if call.request.name().eq_ignore_ascii_case(b"spublish") => 1,
        count => count - 1,
    };
    let router = Router {
        node: call.node,
        replication,
        routes: &replication.routes(),
        session: call.session,
    };
    router.check_channels(call.request.iter().skip(1).take(channels))
}

fn subscribe(call: &mut Control<'_, '_>) -> CommandResult {
    listen(call, Topic::Channel)
}

fn unsubscribe(call: &mut Control<'_, '_>) -> CommandResult {
    listen_no_more(call, Topic::Channel)
}

fn psubscribe(call: &mut Control<'_, '_>) -> CommandResult {
    listen(call, Topic::Pattern)
}

fn punsubscribe(call: &mut Control<'_, '_>) -> CommandResult {
    listen_no_more(call, Topic::Pattern)
}

fn ssubscribe(call: &mut Control<'_, '_>) -> CommandResult {
    check_slots(call)?;
    listen(call, Topic::Shard)
}

fn sunsubscribe(call: &mut Control<'_, '_>) -> CommandResult {
    listen_no_more(call, Topic::Shard)
}

fn publish(call: &mut Control<'_, '_>) -> CommandResult {
    if call.request.arg(1) == SWITCH_MASTER.as_bytes() {
        check_administrator(call)?;
    }
    send(call, false);
    Ok(())
}

/// Sentinel clients would take their passwords to the address in such a message.
fn check_administrator(call: &Control<'_, '_>) -> CommandResult {
    let request = OwnedRequest::new(&["CONFIG", "SET", "sentinel-master-name", "any"]);
    let command = coterie_executor::table::find(request.request())?;
    match permissions::is_allowed(call.node, call.session, command, request.request()) {
        true => Ok(()),
        false => Err(CommandError::line(
            "NOPERM Only a user who may run CONFIG SET can publish to +switch-master, which redirects Sentinel clients",
        )),
    }
}

fn spublish(call: &mut Control<'_, '_>) -> CommandResult {
    check_slots(call)?;
    send(call, true);
    Ok(())
}

/// Publishes a message. The reply is the number of receivers. If the connection itself is subscribed, it receives the
/// message after the reply, or before it as in Redis 7.0. In a transaction or script, the message is sent together with
/// the changes, and always after the reply, so that it can't be mistaken for the reply.
fn send(call: &mut Control<'_, '_>, shard: bool) {
    let (channel, message) = (call.request.arg(1), call.request.arg(2));
    if let Some(transaction) = &mut call.transaction {
        transaction.publish(shard, channel, message);
        let receivers = call.node.receivers(shard, channel);
        return call.reply.integer(receivers as i64);
    }
    if let Some(messages) = &mut call.session.request.messages {
        messages.push(Message {
            shard,
            channel: channel.to_vec(),
            text: message.to_vec(),
        });
        let receivers = call.node.receivers(shard, channel);
        return call.reply.integer(receivers as i64);
    }
    let publisher = (&call.session.origin, &mut call.session.outstanding);
    let receivers = call.node.publish_for(publisher, shard, channel, message);
    let outbox = &call.session.origin.client.outbox;
    let is_between = call.session.queue.is_none() && call.session.reply_mode == ReplyMode::On;
    if outbox.is_busy() && is_between && call.node.acts_as_redis_7_0() {
        let mut messages = Vec::new();
        outbox.take(&mut messages, OWN_BYTES);
        call.reply.raw(&messages);
    }
    call.reply.integer(receivers as i64);
}

fn channels(call: &mut Control<'_, '_>) -> CommandResult {
    names(call, Topic::Channel)
}

fn shard_channels(call: &mut Control<'_, '_>) -> CommandResult {
    names(call, Topic::Shard)
}

fn names(call: &mut Control<'_, '_>, topic: Topic) -> CommandResult {
    let request = call.request;
    if request.len() > 3 {
        return Err(wrong_subcommand("PUBSUB", request.arg(1)));
    }
    let names = call.node.subscribed_names(topic, request.get(2));
    call.reply.array(names.len());
    for name in names {
        call.reply.bulk(&name);
    }
    Ok(())
}

fn numsub(call: &mut Control<'_, '_>) -> CommandResult {
    numbers(call, Topic::Channel)
}

fn shard_numsub(call: &mut Control<'_, '_>) -> CommandResult {
    numbers(call, Topic::Shard)
}

fn numbers(call: &mut Control<'_, '_>, topic: Topic) -> CommandResult {
    let request = call.request;
    call.reply.array(2 * (request.len() - 2));
    for name in request.iter().skip(2) {
        call.reply.bulk(name);
        let count = call.node.subscribers(topic, name);
        call.reply.integer(count as i64);
    }
    Ok(())
}

fn numpat(call: &mut Control<'_, '_>) -> CommandResult {
    let count = match call.node.counts_all_subscribers() {
        true => call.node.subscribed_names(Topic::Pattern, None).len(),
        false => call.node.pubsub.count(Topic::Pattern),
    };
    call.reply.integer(count as i64);
    Ok(())
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(
        call.reply,
        "PUBSUB",
        &[
            "CHANNELS [<pattern>]",
            "    List the channels that anyone listens to, or those of them that match.",
            "NUMPAT",
            "    Count the patterns that anyone listens to.",
            "NUMSUB [<channel> ...]",
            "    Count the clients that listen to each channel by its name.",
            "SHARDCHANNELS [<pattern>]",
            "    List the shard channels that anyone listens to, or those of them that match.",
            "SHARDNUMSUB [<shardchannel> ...]",
            "    Count the clients that listen to each shard channel.",
        ],
    );
    Ok(())
}
