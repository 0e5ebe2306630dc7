//! Runs in which consumers of the change feed resume at random nodes.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::{Mutex, place};
use coterie_base::test_hooks::random_range;
use coterie_cluster::topology::Step;
use coterie_feeds::changes::mirror::Mirror;
use coterie_feeds::changes::{ChangesError, Scope, Start, Subscription};
use tokio::task::JoinHandle;

use super::layouts::Layouts;
use super::{World, machine_of};
use crate::simulation::judge::Call;
use crate::simulation::one_in;

const HEARTBEAT: Duration = Duration::from_millis(100);

type Consumer = Arc<Mutex<Mirror, { place::SETTINGS }>>;

impl World {
    /// One consumer follows throughout the faults, moves and changes of layout. Another reads all of it afterwards, and must
    /// need no reset.
    pub fn run_subscriptions(mut self, layouts: Layouts) -> Result<Vec<Call>, String> {
        self.keep_history()?;
        let [live, late] =
            [(); 2].map(|()| Consumer::new(Mutex::new(Mirror::new(&self.running(0).node))));
        self.catch_up(&late)?;
        let (end, mut following) = (self.now + 1500, None::<JoinHandle<_>>);
        while self.now < end {
            if layouts == Layouts::Changing {
                self.vary_layout();
            }
            if self.machines.len() > 3 && one_in(200) {
                self.consensus.plan_move();
            }
            if following.as_ref().is_none_or(JoinHandle::is_finished) || one_in(400) {
                following.inspect(JoinHandle::abort);
                following = self.subscribe(&live, false);
            }
            if one_in(20) {
                self.write_across_partitions();
            }
            self.faults
                .step(self.now, &mut self.machines, &mut self.network);
            self.work(16)?;
        }
        following.inspect(JoinHandle::abort);
        self.faults.over_at = self.faults.over_at.max(self.now);
        self.heal()?;
        // Keys with a short life must not expire during the comparison.
        self.pass(1000)?;
        for consumer in [&live, &late] {
            self.catch_up(consumer)?;
            for id in self.ids() {
                let node = &self.running(self.leading_machine(id)).node;
                let differences = consumer.lock().differences(node, id, &Scope::default());
                if !differences.is_empty() {
                    return Err(format!("unequal: a consumer, in {differences:?}"));
                }
            }
        }
        if late.lock().resets > self.partitions.len() {
            return Err("wasteful: a consumer was reset".to_owned());
        }
        self.finish()
    }

    /// A drain must wait for a consumer that does not read, and end once that has caught up. Its node then loses the link to the
    /// leader, and must still get heartbeats.
    pub fn run_drain_with_consumer(mut self) -> Result<Vec<Call>, String> {
        self.keep_history()?;
        let replicas = self.consensus.topology.placements[0].replicas.clone();
        let [leader, own] = [0, 1].map(|at| machine_of(replicas[at]));
        let (process, heartbeats) = (self.running(own), Arc::new(Mutex::<u32>::new(0)));
        let (node, counted) = (process.node.clone(), heartbeats.clone());
        let (resume, resumed) = tokio::sync::oneshot::channel::<()>();
        process.runtime.spawn(async move {
            let opened = Subscription::open(&node, Scope::default(), Start::Now, HEARTBEAT);
            let mut subscription = opened.await.expect("the cluster is healthy");
            let _ = resumed.await;
            while let Ok(batch) = subscription.next().await {
                *counted.lock() += u32::from(batch.heartbeat_ms.is_some());
            }
        });
        self.pass(100)?;
        self.consensus.drain(replicas[2]);
        self.move_until(Some(Step::WriteBothReadNew))?;
        self.pass(2000)?;
        if !self.consensus.topology.placements[0].involves(replicas[2]) {
            return Err("hasty: a drain has left a consumer behind".to_owned());
        }
        drop(resume);
        self.move_until(None)?;
        self.heal()?;
        for (from, to) in [(own, leader), (leader, own)] {
            self.network.path(from, to).cut_until = self.now + 2000;
        }
        self.pass(1500)?;
        let before = *heartbeats.lock();
        self.pass(400)?;
        if *heartbeats.lock() == before {
            return Err("disturbed: a consumer, by a failed link".to_owned());
        }
        self.finish()
    }

    /// Lets the move of the first partition reach a step, or its end. One that is rolled back is planned again.
    fn move_until(&mut self, step: Option<Step>) -> Result<(), String> {
        self.faults.over_at = self.now;
        while self.consensus.topology.placements[0]
            .change
            .as_ref()
            .map(|it| it.step)
            != step
        {
            if self.is_overdue() {
                return Err(format!("stuck: a move before {step:?}"));
            }
            self.pass(8)?;
            self.consensus.rebalance();
        }
        Ok(())
    }

    fn keep_history(&mut self) -> Result<(), String> {
        self.machines
            .iter_mut()
            .for_each(|it| it.config.change_log_size = 1 << 30);
        self.heal()
    }

    /// Sends a transaction over several partitions.
    fn write_across_partitions(&mut self) {
        let command = format!("MSET a{0} 1 b{0} 1 c{0} 1 d{0} 1", self.now);
        self.send_command(random_range(0..self.machines.len()), &command);
    }

    fn catch_up(&mut self, consumer: &Consumer) -> Result<(), String> {
        let task = self.subscribe(consumer, true).expect("all run");
        self.pass_until(|| task.is_finished())
    }

    /// Resumes at a random machine, if that runs.
    fn subscribe(
        &self,
        consumer: &Consumer,
        stops: bool,
    ) -> Option<JoinHandle<Result<(), ChangesError>>> {
        let process = self.machines[random_range(0..self.machines.len())]
            .process
            .as_ref()?;
        let (node, consumer, start) = (
            process.node.clone(),
            consumer.clone(),
            consumer.lock().start(),
        );
        Some(process.runtime.spawn(async move {
            let mut subscription =
                Subscription::open(&node, Scope::default(), start, HEARTBEAT).await?;
            loop {
                let batch = subscription.next().await?;
                consumer.lock().apply(&batch, subscription.cursor());
                if stops && batch.heartbeat_ms.is_some() && !subscription.cursor().is_copying() {
                    return Ok(());
                }
            }
        }))
    }
}
