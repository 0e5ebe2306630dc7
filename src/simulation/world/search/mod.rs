//! Runs with a secondary index, whose queries are compared with a scan of a model (Q1 to Q10).

pub mod clients;
mod model;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coterie_base::test_hooks::random_range;
use coterie_executor::metadata::indexes::{Catalog, Lexicon, SearchMetadata};
use coterie_executor::node::Node;
use coterie_executor::node::distributed::Breakpoint;
use coterie_replication::Task;

use super::layouts::Layouts;
use super::workload::Workload;
use super::{Call, World};
use crate::simulation::{one_in, one_of};
use clients::{Clients, DATABASE, Source};

type Verdict = Result<Vec<Call>, String>;

impl World {
    /// Gives an index to a cluster that has not run yet.
    pub(super) fn create_index(&mut self, source: Source, is_single: bool) -> Clients {
        tracing::info!(?source);
        coterie_commands::module_values::register_types();
        for machine in &mut self.machines {
            machine.config.databases = u32::from(DATABASE.0) + 1;
            machine.on_start.push(Box::new(move |process| {
                coterie_indexes::attach(&process.node);
                let metadata = SearchMetadata::new(source.catalog(), Lexicon::default());
                process.node.put_search_metadata(metadata);
                tokio::spawn(coterie_indexes::keep_indexing(process.node.clone()));
            }));
        }
        let model = Arc::default();
        Clients {
            source,
            is_single,
            model,
        }
    }

    /// Has the thread stand still for some real time once each process is under way, as it may on a busy machine.
    pub fn stalling(mut self, real_time: Duration) -> Self {
        for machine in &mut self.machines {
            machine.on_start.push(Box::new(move |_| {
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(800)).await;
                    std::thread::sleep(real_time);
                });
            }));
        }
        self
    }

    /// Clients write and query during random faults. Afterwards, the index of each replica must have everything.
    pub fn run_search(mut self, layouts: Layouts) -> Verdict {
        let clients = self.create_index(Source::choose(), layouts == Layouts::Single);
        let (workload, pause) = (Workload::choose(layouts), one_of(&[2, 4, 8]));
        let (restarted, saved_at) = (self.any_machine(), random_range(0..2000));
        while self.now < 1500 {
            if self.now == saved_at {
                self.machines[restarted].make_checkpoint();
            }
            self.disturb(workload);
            if one_in(pause) {
                self.send_client(self.any_machine(), |it| clients.clone().visit(it.node));
            }
            self.work(32)?;
        }
        self.machines[restarted].kill();
        self.faults.over_at = self.faults.over_at.max(self.now);
        self.heal()?;
        let logs = self.perform(0, clients::read_logs)?;
        self.heal()?;
        for machine in 0..self.machines.len() {
            let clients = clients.clone();
            let queried = self.perform(machine, |node| async move {
                clients.query(&node, "READWRITE").await?;
                clients.query(&node, "READONLY").await
            });
            queried.map_err(|error| format!("stuck: a query is answered {error}"))?;
        }
        clients.model.lock().judge(&logs)?;
        self.finish()
    }

    /// In an eventually consistent database, replies fit their queries during faults, and the keys afterwards (Q9).
    pub fn run_eventual_search(mut self) -> Verdict {
        let clients = self.create_index(Source::choose(), false);
        for machine in &mut self.machines {
            machine.on_start.push(Box::new(|process| {
                tokio::spawn(Task::Modes.run(process.replication.clone()));
                tokio::spawn(Task::AntiEntropy.run(process.replication.clone()));
            }));
        }
        self.heal()?;
        self.consensus.make_eventually_consistent(DATABASE);
        self.heal()?;
        self.pass(1000)?;
        assert!(self.running(0).node.engine.store().has_eventual_databases());
        for _ in 0..1000 {
            self.disturb(Workload::steady(Layouts::Sharded));
            let (clients, machine) = (clients.clone(), self.any_machine());
            match random_range(0..8) {
                0 => self.send_client(machine, |it| clients.write(it.node)),
                1 => self.send_client(machine, |it| async move {
                    let _excused = clients.query(&it.node, "READWRITE").await;
                }),
                _ => {}
            }
            self.step()?;
        }
        self.faults.over_at = self.faults.over_at.max(self.now);
        self.heal()?;
        self.pass(1000)?;
        for machine in 0..self.machines.len() {
            self.perform(machine, |node| clients.clone().compare_with_keys(node))?;
        }
        clients.model.lock().wrong.take().map_or(Ok(()), Err)?;
        self.finish()
    }

    /// A link stalls at each moment of a distributed transaction, so that a participant keeps its intent (Q6).
    pub fn run_search_past_intents(mut self) -> Verdict {
        let clients = self.create_index(Source::Hash, false);
        self.roles()?;
        for round in 0..40 {
            let (writer, reader) = (clients.clone(), clients.clone());
            self.send_client(0, |it| async move { writer.transact(&it.node).await });
            self.pass(round)?;
            self.network.path(0, 1).cut_until = self.now + 50;
            self.pass(5)?;
            self.perform(2, |node| async move {
                reader.query(&node, "READWRITE").await?;
                reader.query(&node, "READWRITE").await
            })?;
            self.pass(100)?;
        }
        let logs = self.perform(0, clients::read_logs)?;
        clients.model.lock().judge(&logs)?;
        self.faults.over_at = self.now;
        self.finish()
    }

    /// A distributed transaction is committed but not applied when a group forms, whose leader then fails. The next leader is
    /// queried at once (Q6).
    pub fn run_search_past_inherited_intents(mut self) -> Verdict {
        const WRITE: &str = "MULTI;HSET doc{b} n 1;HSET doc{d} n 2;EXEC";
        let (coordinator, pause) = (2, Arc::new(()));
        self.create_index(Source::Hash, false);
        self.heal()?;
        self.await_first_replicas()?;
        *self.running(coordinator).node.distributed.breakpoint.lock() =
            Some((Breakpoint::Decided, Arc::downgrade(&pause) as _));
        self.send_client(coordinator, |it| async move {
            _ = clients::ask(&it.node, WRITE).await
        });
        self.pass(100)?;
        self.form_group()?;
        self.pass(100)?;
        let leader = self.leading_machine(self.partition_of("b"));
        self.machines[leader].kill();
        self.machines[leader].down_until = self.now + 500;
        self.send_client(coordinator, |_| async move {
            tokio::time::sleep(Duration::from_millis(300)).await;
            drop(pause);
        });
        self.expect((leader + 1) % 3, "FT.SEARCH idx * LIMIT 0 0", "2")?;
        self.finish()
    }

    /// A leader is cut off with transactions that will be undone, and is queried within its lease (Q2).
    pub fn run_search_of_lost_writes(mut self) -> Verdict {
        let clients = self.create_index(Source::choose(), true);
        let [leader, other, _] = self.roles()?;
        self.expect(leader, "FT.SEARCH idx *", "0")?;
        self.isolate(leader, 100);
        for _ in 0..3 {
            let (writer, reader) = (clients.clone(), clients.clone());
            self.send_client(leader, |it| async move { writer.transact(&it.node).await });
            self.send_client(leader, |it| async move {
                let _excused = reader.query(&it.node, "READWRITE").await;
            });
        }
        self.pass(40)?;
        (0..3).for_each(|to| self.network.path(leader, to).lose_bytes());
        self.restart(leader)?;
        let logs = self.perform(other, clients::read_logs)?;
        clients.model.lock().judge(&logs)?;
        self.finish()
    }

    /// The index is created anew over existing documents, and is queried at once.
    pub fn run_search_during_backfill(mut self) -> Verdict {
        self.create_index(Source::Hash, true);
        let [leader, ..] = self.roles()?;
        self.expect(leader, "HSET doc{a} n 1;HSET doc{b} n 2", "1")?;
        let count = self.perform(leader, |node| async move {
            for catalog in [Catalog::default(), Source::Hash.catalog()] {
                node.put_search_metadata(SearchMetadata::new(catalog, Lexicon::default()));
            }
            clients::ask(&node, "FT.SEARCH idx * LIMIT 0 0").await
        })?;
        if count != ["2"] {
            return Err(format!("stale: a new index has {count:?} documents"));
        }
        self.finish()
    }

    /// Followers answer by themselves, except where a limit cuts through ties (Q8).
    pub fn run_search_at_followers(mut self) -> Verdict {
        self.create_index(Source::Hash, true);
        let [leader, follower, _] = self.roles()?;
        self.expect(leader, "HSET doc{a} n 1;HSET doc{b} n 2", "1")?;
        for (query, expected, is_local) in [
            ("FT.SEARCH idx * NOCONTENT", "2 doc{a} doc{b}", true),
            ("FT.SEARCH idx * LIMIT 0 0", "2", true),
            (
                "FT.SEARCH idx * NOCONTENT SORTBY n LIMIT 1 1",
                "2 doc{b}",
                true,
            ),
            ("FT.SEARCH idx * NOCONTENT LIMIT 0 1", "2 doc{a}", false),
            ("FT.SEARCH idx * NOCONTENT LIMIT 1 1", "2 doc{b}", false),
            ("FT.AGGREGATE idx * LOAD 1 n LIMIT 0 1", "2 n 1", false),
        ] {
            self.expect(follower, query, expected)?;
            let reads = &self.running(follower).node.statistics.follower_reads;
            assert_eq!(reads.swap(0, Relaxed), u64::from(is_local), "{query}");
        }
        self.finish()
    }

    /// One follower's clock is ahead of the leader's until it is corrected, and the other's is behind (Q3, F3).
    pub fn run_search_with_wrong_clocks(mut self, expiry: &str) -> Verdict {
        const COUNT: &str = "FT.SEARCH idx @n>0 LIMIT 0 0 DIALECT 2";
        self.create_index(Source::Hash, true);
        let [leader, fast, slow] = self.roles()?;
        for (machine, ahead) in [(leader, 500), (fast, 900), (slow, 200)] {
            self.machines[machine].wall_ahead = ahead;
        }
        self.pass(10)?;
        self.expect(leader, &format!("HSET doc n 1 color red;{expiry}"), "1")?;
        self.expect(fast, COUNT, "1")?;
        self.machines[fast].wall_ahead = 500;
        self.expect(fast, &format!("READONLY;{COUNT}"), "1")?;
        self.pass(200)?;
        self.expect(slow, COUNT, "0")?;
        self.finish()
    }

    fn expect(&mut self, machine: usize, commands: &str, expected: &str) -> Result<(), String> {
        let sent = commands.to_owned();
        let words = self.perform(
            machine,
            |node| async move { clients::ask(&node, &sent).await },
        )?;
        match words.join(" ") == expected {
            true => Ok(()),
            false => Err(format!("diverged: {commands} is answered {words:?}")),
        }
    }

    pub(super) fn any_machine(&self) -> usize {
        random_range(0..self.machines.len())
    }

    /// Waits for the work of one client.
    fn perform<T, F>(
        &mut self,
        machine: usize,
        work: impl FnOnce(Arc<Node>) -> F,
    ) -> Result<T, String>
    where
        T: Clone + Send + Sync + 'static,
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        let (result, work) = (
            Arc::new(OnceLock::new()),
            work(self.running(machine).node.clone()),
        );
        let place = result.clone();
        self.send_client(machine, |_| async move { _ = place.set(work.await) });
        self.pass_until(|| result.get().is_some())?;
        result.get().cloned().expect("it has ended")
    }
}
