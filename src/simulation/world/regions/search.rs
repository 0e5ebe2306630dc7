//! Queries at a standby, during its copy and afterwards (Q8).

use coterie_executor::feeds::region::Role;

use super::{PRIMARY, Regions, STANDBY};
use crate::simulation::judge::Call;
use crate::simulation::world::layouts::Layouts;
use crate::simulation::world::search::clients::{Clients, Source, read_logs};
use crate::simulation::{Ms, one_in};

impl Regions {
    /// Each query must see a prefix of the primary's history, with all that precedes the link.
    pub fn run_search(mut self) -> Result<Vec<Call>, String> {
        let is_single = (self.sides.iter()).all(|it| it.workload.layouts == Layouts::Single);
        let source = Source::choose();
        let [clients, _] =
            (self.sides.each_mut()).map(|it| it.world.create_index(source, is_single));
        self.heal()?;
        self.write_and_query(&clients, 200, 0)?;
        let linked_at = clients.model.lock().tick();
        self.sides[STANDBY].take_role(Role::Standby);
        self.disturb_for(1000);
        self.write_and_query(&clients, 1000, linked_at)?;
        self.heal()?;
        let logs = self.perform(PRIMARY, "a read", read_logs)?;
        self.catch_up()?;
        self.perform(STANDBY, "a query", |node| {
            let clients = clients.clone();
            async move { clients.query(&node, "READWRITE").await }
        })?;
        clients.model.lock().judge(&logs).map(|()| Vec::new())
    }

    fn write_and_query(
        &mut self,
        clients: &Clients,
        time: Ms,
        linked_at: u64,
    ) -> Result<(), String> {
        for _ in 0..time {
            let ([primary, standby], clients) = (&mut self.sides, clients.clone());
            if one_in(8) {
                let machine = primary.world.any_machine();
                (primary.world).send_client(machine, |it| async move {
                    clients.transact(&it.node).await
                });
            } else if one_in(4) && standby.is_role_known() {
                let machine = standby.world.any_machine();
                standby.world.send_client(machine, |it| async move {
                    let _excused = clients.query_as_of(&it.node, "READWRITE", linked_at).await;
                });
            }
            self.step()?;
        }
        Ok(())
    }
}
