//! Nodes that join, leave, move to other addresses, and get a newer program.

use std::io;

use rand::RngExt;

use super::Round;
use crate::error::{Error, Result};
use crate::options::Fault;
use crate::system::pause;

/// A node on its way out of the cluster.
pub struct Leaving {
    node: usize,
    id: String,
    is_dead: bool,
    /// The node at which the operator types.
    through: usize,
}

impl Leaving {
    pub fn is_lost(&self, node: usize) -> bool {
        self.is_dead && self.node == node
    }
}

impl Round<'_, '_> {
    /// Adds a node, without waiting for partitions to move.
    pub(super) fn join(&mut self) -> Result<usize> {
        if self.cluster.free_host().is_none() {
            self.begin_leaving(Fault::Drain)?;
            self.finish_leaving()?;
        }
        let new = self.cluster.add(&self.cluster.options.server)?;
        self.harm.sick.insert(new);
        self.harm.has_joined = true;
        Ok(new)
    }

    fn id(&mut self, node: usize) -> Result<String> {
        self.cluster.wait_for("the id of a node", |cluster| {
            cluster.ask(node, "CLUSTER MYID")
        })
    }

    pub(super) fn begin_leaving(&mut self, fault: Fault) -> Result {
        let needs_another = fault == Fault::Replace
            || self.cluster.nodes.len() <= self.cluster.options.nodes.into();
        let new = needs_another.then(|| self.join()).transpose()?;
        let mut nodes = self.shuffled();
        nodes.retain(|node| Some(*node) != new);
        let (node, through) = (nodes[0], nodes[1]);
        self.harm.sick.insert(node);
        let id = self.id(node)?;
        let (line, is_dead) = match (fault, new) {
            (Fault::Replace, Some(new)) => (
                format!("REPLACE {id} {}", self.id(new)?),
                self.random.random(),
            ),

            _ => (format!("DRAIN {id}"), fault == Fault::Remove),
        };
        if is_dead {
            self.cluster.kill(&[node])?;
        }
        self.cluster
            .note(format_args!("node {node} leaves: {line}"));
        self.cluster
            .wait_for("a change of the members", |cluster| {
                cluster.ask(through, &format!("COTERIE.NODE {line}"))
            })?;
        self.leaving = Some(Leaving {
            node,
            id,
            is_dead,
            through,
        });
        Ok(())
    }

    /// Removes the leaving node once it holds nothing, and checks that it comes to refuse writes after a restart.
    pub(super) fn finish_leaving(&mut self) -> Result {
        let Some(Leaving {
            node, id, through, ..
        }) = self.leaving.take()
        else {
            return Ok(());
        };
        self.cluster
            .wait_for(&format!("node {node} to leave"), |cluster| {
                if cluster.ask(through, "CLUSTER SLOTS")?.contains(&id) {
                    return Err(io::Error::other("it holds partitions"));
                }
                for other in cluster.members().into_iter().filter(|other| *other != node) {
                    if cluster.ask(other, "CLUSTER NODES")?.contains(&id) {
                        cluster.ask(other, &format!("COTERIE.NODE REMOVE {id}"))?;
                        return Err(io::Error::other(format!(
                            "node {other} knows it as a member"
                        )));
                    }
                }
                Ok(())
            })?;
        self.cluster.kill(&[node])?;
        self.revive(node)?;
        pause(500)?;
        // A node that was down passes writes on until it has learned of its removal. They must reach the cluster.
        let write = format!("SET removed {id}");
        if self.cluster.ask(node, &write).is_ok() {
            let seen = self
                .cluster
                .wait_for("a read", |cluster| cluster.ask(through, "GET removed"))?;
            if !seen.contains(&id) {
                return Err(Error::Violation(format!(
                    "node {node} takes a write alone after its removal"
                )));
            }
            self.cluster
                .wait_for(
                    &format!("node {node} to learn of its removal"),
                    |cluster| match cluster.ask(node, &write) {
                        Ok(_) => Err(io::Error::other("it takes writes")),
                        Err(_) => Ok(()),
                    },
                )?;
        }
        self.cluster.kill(&[node])?;
        self.cluster.nodes.remove(&node);
        Ok(())
    }

    /// Kills a node, and starts it at the same address with an empty disk.
    pub(super) fn lose_disk(&mut self) -> Result {
        let node = self.victims(1)[0];
        self.cluster.kill(&[node])?;
        self.cluster.add_on(node, &self.cluster.options.server)?;
        Ok(())
    }

    /// Keeps a node away until healing has drained it, and waits until it is used again after its return.
    pub(super) fn outlast_healing(&mut self) -> Result {
        if self.cluster.nodes.len() <= self.cluster.options.nodes.into() {
            self.join()?;
            self.cluster.wait_until_well()?;
        }
        let (nodes, is_killed) = (self.shuffled(), self.random.random());
        let through = nodes[0];
        let slots = self
            .cluster
            .wait_for("the slots", |it| it.ask(through, "CLUSTER SLOTS"))?;
        let ids = nodes[1..].iter().map(|node| Ok((*node, self.id(*node)?)));
        let mut ids = ids.collect::<Result<Vec<_>>>()?.into_iter();
        let (node, id) = ids
            .find(|it| slots.contains(&it.1))
            .expect("partitions have several replicas");
        self.harm.sick.insert(node);
        self.set_heal_after(through, 1)?;
        match is_killed {
            true => self.cluster.kill(&[node])?,
            false => self.isolate(node),
        }
        self.cluster.wait_for("its partitions to move", |it| {
            match it.ask(through, "CLUSTER SLOTS")?.contains(&id) {
                true => Err(io::Error::other("it holds some")),
                false => Ok(()),
            }
        })?;
        self.heal_links();
        self.revive(node)?;
        self.cluster.wait_for("it to be used again", |it| {
            match it.ask(through, "COTERIE.NODE LIST")?.contains("draining") {
                true => Err(io::Error::other("it is drained")),
                false => Ok(()),
            }
        })?;
        self.set_heal_after(through, 300)
    }

    fn set_heal_after(&mut self, through: usize, seconds: u32) -> Result {
        let line = format!("CONFIG SET heal-after {seconds}");
        self.cluster
            .wait_for("a setting", |it| it.ask(through, &line).map(drop))
    }

    /// Moves each disk to the next host.
    pub(super) fn readdress(&mut self) -> Result {
        let (all, hosts) = (self.cluster.members(), self.cluster.hosts().len());
        self.cluster.kill(&all)?;
        self.harm.sick.extend(0..hosts);
        let nodes = std::mem::take(&mut self.cluster.nodes).into_iter();
        self.cluster.nodes = nodes
            .map(|(host, node)| ((host + 1) % hosts, node))
            .collect();
        Ok(())
    }

    /// Stops a node with the older program, or any if there is none, and installs the newer one.
    pub(super) fn upgrade(&mut self) -> Result {
        let newer = &self.cluster.options.server;
        let mut nodes = self.shuffled();
        nodes.sort_by_key(|node| self.cluster.nodes[node].program == *newer);
        self.harm.sick.insert(nodes[0]);
        self.cluster.node(nodes[0]).program = newer.clone();
        self.cluster.stop(&nodes[..1])
    }
}
