//! Answers the questions of the other side.

use std::sync::Arc;

use coterie_cluster::transport::endpoint::encode;
use coterie_executor::cluster::ClusterView;
use coterie_executor::feeds::region::Link;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, upgrade};

use super::message::{Answer, Question, Sender, Shape, VERSION, decode};
use super::metadata::{Fingerprint, Metadata};
use super::roles::{catch_up, check_fit, hear, keep_changes, settle};
use super::storage::{current, latest};
use super::{ControlError, Refusal, Step, change};
use crate::changes::history_id;
use crate::regions::apply;

/// Size of the largest request. It has at most two cursors.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// A request of the other side.
pub struct Request {
    sender: Sender,
    question: Question,
}

impl Request {
    /// Decodes the arguments of a client at `host`.
    pub fn decode(version: &[u8], bytes: &[u8], host: &str) -> Result<Request, CommandError> {
        let is_readable = version == VERSION && bytes.len() <= REQUEST_BYTES_MAX;
        let decoded = is_readable.then(|| decode::<(Sender, Question)>(bytes));
        let ((mut sender, question), upgrade) = decoded.flatten().ok_or(CommandError::line(
            "ERR The message is malformed, or comes from an incompatible version",
        ))?;
        sender.seen_at(host);
        sender.upgrade = upgrade;
        Ok(Request { sender, question })
    }

    pub fn asks_for_link(&self) -> bool {
        matches!(self.question, Question::Attach { .. })
    }

    /// Returns the encoded answer or refusal.
    pub async fn answer(self, node: &Arc<Node>) -> Result<Vec<u8>, ControlError> {
        let answer = match answer(node, &self.sender, self.question).await {
            Err(ControlError::Refused(refusal)) => Err(refusal),
            answer => Ok(answer?),
        };
        let upgrade = answer.as_ref().ok().and_then(|it| it.sender.upgrade);
        Ok(encode(&(answer, upgrade)))
    }
}

async fn answer(
    node: &Arc<Node>,
    other: &Sender,
    question: Question,
) -> Result<Answer, ControlError> {
    if other.id == history_id(node) {
        return Err(Refusal::Itself.into());
    }
    if !matches!(question, Question::Attach { .. }) {
        hear(node, other).await?;
    }
    let mut answer = Answer::default();
    match question {
        Question::Attach { is_empty, shape } => {
            answer.link = attach(node, other, is_empty, shape).await?;
            answer.metadata = Metadata::unless(node, Fingerprint::default()).await?;
        }
        Question::State => {}
        Question::Metadata(_) if !current(node).is_followed_by(&other.report) => {}
        Question::Metadata(known) => answer.metadata = Metadata::unless(node, known).await?,
        Question::Seal(known) => {
            let sealed = change(node, Step::Seal(other.report.clone())).await?;
            apply::seal(node, sealed.epoch).await?;
            answer.metadata = Metadata::unless(node, known).await?;
        }
        Question::CatchUp => catch_up(node).await?,
        Question::Detach => {
            change(node, Step::Detach(other.report.clone())).await?;
            settle(node).await?;
        }
    }
    answer.sender = Sender::of(node, &current(node));
    answer.has_quorum = node.others().is_none() || ClusterView::of(node).has_quorum;
    Ok(answer)
}

async fn attach(
    node: &Arc<Node>,
    other: &Sender,
    is_empty: bool,
    shape: Shape,
) -> Result<Option<Link>, ControlError> {
    let mut settings = Shape::of(node).0.into_iter().zip(shape.0);
    if let Some(((name, primary), (_, standby))) = settings.find(|(own, other)| own != other) {
        return Err(Refusal::Differs {
            name,
            primary,
            standby,
        }
        .into());
    }
    check_fit(node)?;
    upgrade::check_standby(node, other.upgrade)?;
    let mut link = Link {
        id: rand::random(),
        secret: format!(
            "{:032x}{:032x}",
            rand::random::<u128>(),
            rand::random::<u128>()
        ),
        peer_id: other.id,
        peer: Vec::new(),
    };
    link.learn(&other.report.addresses);
    let step = Step::Attach {
        standby: other.report.clone(),
        is_empty,
        link,
    };
    // A refused request must leave the settings alone.
    latest(node).await?.after(&step)?;
    keep_changes(node).await?;
    Ok(change(node, step).await?.link)
}
