//! The replies of a single server that never fails.

use crate::history::{ACCOUNTS, Request};

/// The state of a key.
#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
pub struct Model {
    pub values: Vec<i64>,
    /// Number of values at the front that were delivered.
    delivered: usize,
    /// Both of them as a coming power loss leaves them.
    synced: Option<(Vec<i64>, usize)>,
}

impl Model {
    /// Executes a request, and returns its reply.
    pub fn execute(&mut self, request: Request) -> Vec<i64> {
        match request {
            Request::All => return self.values.clone(),
            Request::Balances => return self.accounts().to_vec(),
            Request::Transfer(from, to, amount) => {
                let (accounts, from, to) = (self.accounts(), from % ACCOUNTS, to % ACCOUNTS);
                accounts[from] -= amount;
                accounts[to] += amount;
                return vec![accounts[from], accounts[to]];
            }
            Request::Append(value) => self.values.push(value),
            Request::Delete => (self.values, self.delivered) = (Vec::new(), 0),
            Request::Sync => self.synced = Some((self.values.clone(), self.delivered)),
            Request::Revert => {
                (self.values, self.delivered) = self.synced.take().unwrap_or_default()
            }
            _ => return self.execute_for_number(request).into_iter().collect(),
        }
        Vec::new()
    }

    fn accounts(&mut self) -> &mut [i64] {
        self.values.resize(ACCOUNTS, 0);
        &mut self.values
    }

    fn execute_for_number(&mut self, request: Request) -> Option<i64> {
        let values = &mut self.values;
        let last = values.last().copied();
        match request {
            Request::Last => last,
            Request::Count => Some(values.len() as i64),
            Request::Set(value) => self.execute_for_number(Request::Swap(last, Some(value))),
            Request::Lease(value, _) => self.execute_for_number(Request::Swap(None, Some(value))),
            Request::Swap(old, _) if old != last => Some(0),
            Request::Swap(_, new) => {
                *values = new.into_iter().collect();
                Some(1)
            }
            Request::Increment => {
                *values = vec![last.unwrap_or(0) + 1];
                Some(values[0])
            }
            Request::Push(value) => {
                values.push(value);
                Some(values.len() as i64)
            }
            Request::Insert(value) => {
                let place = values.binary_search(&value).err();
                Some(place.map(|at| values.insert(at, value)).is_some().into())
            }
            Request::Remove(value) => {
                let place = values.binary_search(&value).ok();
                Some(place.map(|at| values.remove(at)).is_some().into())
            }
            Request::Pop => last.map(|_| values.remove(0)),
            Request::Deliver => values
                .get(self.delivered)
                .copied()
                .inspect(|_| self.delivered += 1),
            Request::Finish => {
                self.delivered = self.delivered.checked_sub(1)?;
                self.execute_for_number(Request::Pop)
            }
            _ => None,
        }
    }
}
