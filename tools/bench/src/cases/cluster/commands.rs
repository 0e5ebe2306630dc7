//! The requests that the cases with several servers send.

use super::{VALUE, applications};
use crate::{
    cases::commands::{CHANNEL, ITEM},
    error::Result,
    group::Group,
    listeners::Listeners,
    workload::{Expected, KEY, Mix, Random, Routed, Template, Wait, Workload, value},
};

const LIST: &[u8] = b"list";

#[derive(Debug, Clone, Copy)]
pub enum Commands {
    Get,
    Set,
    /// GETs and SETs that are sent to the leaders of their keys.
    GetAtLeader,
    SetAtLeader,
    /// SETs, with a WAIT for one replica after each group of this many.
    SetWait(usize),
    /// MGETs of ten keys.
    Mget,
    /// MSETs of two keys, which share a partition only by chance.
    Mset,
    /// RPUSHes to one list.
    Push,
    AddJob,
    PushScript,
    PushMulti,
    Workers,
    Limiter,
    Stream,
    Publish,
}

impl Commands {
    pub fn label(self) -> &'static str {
        match self {
            Commands::Get | Commands::GetAtLeader => "GET",
            Commands::Set | Commands::SetAtLeader | Commands::SetWait(_) => "SET",
            Commands::Mget => "MGET of 10 keys",
            Commands::Mset => "MSET of 2 random keys",
            Commands::Push => "RPUSH to one key",
            Commands::AddJob => "A script that adds a job as BullMQ does (9 keys, 8 calls)",
            Commands::PushScript => "A script of SADD and LPUSH",
            Commands::PushMulti => "MULTI of SADD and LPUSH",
            Commands::Workers => "LPUSH, with nine workers in BRPOP for each producer,",
            Commands::Limiter => "A rate limiter's script",
            Commands::Stream => "XADD and XREADGROUP of one entry",
            Commands::Publish => "PUBLISH to ten subscribers",
        }
    }

    /// Prepares the servers for a round, and returns its requests.
    pub fn workload(self, group: &Group, keys: u64) -> Result<Box<dyn Workload>> {
        let routed = |random| {
            group
                .shares(keys as u32)
                .map(|shares| Box::new(Routed::new(random, shares)))
        };
        Ok(match self {
            Commands::GetAtLeader => routed(Random::get(keys, VALUE))?,
            Commands::SetAtLeader => routed(Random::set(keys, VALUE))?,
            Commands::Get => Box::new(Random::get(keys, VALUE)),
            Commands::Set => Box::new(Random::set(keys, VALUE)),
            Commands::Mget => {
                let words = [&[&b"MGET"[..]][..], &[KEY; 10]].concat();
                Box::new(Random::new(Template::new(&words), keys, Expected::Answer))
            }
            Commands::Mset => {
                let value = value(VALUE);
                let mset = Template::new(&[b"MSET", KEY, &value, KEY, &value]);
                Box::new(Random::new(mset, keys, Expected::Ok))
            }
            Commands::Push => {
                group.servers()[0].control()?.integer(&[b"DEL", LIST])?;
                let push = Template::new(&[b"RPUSH", LIST, b"element"]);
                Box::new(Random::new(push, keys, Expected::Integer))
            }
            Commands::AddJob => Box::new(applications::add_job(group)?),
            Commands::PushScript => Box::new(applications::push_script(group)?),
            Commands::PushMulti => Box::new(applications::push_multi()),
            Commands::Workers => {
                group.servers()[0]
                    .control()?
                    .integer(&[b"DEL", applications::QUEUE])?;
                Box::<applications::Workers>::default()
            }
            Commands::Limiter => Box::new(applications::limiter(group)?),
            Commands::Stream => Box::new(applications::stream(group)?),
            Commands::Publish => {
                let publish = Template::new(&[b"PUBLISH", CHANNEL, ITEM]);
                Box::new(Random::new(publish, keys, Expected::Integer))
            }
            Commands::SetWait(every) => {
                let set = Random::new(Template::set(VALUE), keys, Expected::Unconfirmed);
                Box::new(Mix::new(every as u32, set, Wait::after(every as u64)))
            }
        })
    }

    /// Starts the subscribers that these requests need.
    pub fn listeners(self, port: u16) -> Result<Option<Listeners>> {
        let start = || Listeners::start(port, 10, CHANNEL, ITEM);
        matches!(self, Commands::Publish).then(start).transpose()
    }

    /// Returns the number of requests in a pipeline of this many operations.
    pub fn requests(self, operations: usize) -> usize {
        match self {
            Commands::SetWait(every) => operations + operations / every,
            Commands::PushMulti => operations * applications::PUSH_MULTI.len(),
            Commands::Stream => operations * applications::STREAM.len(),
            _ => operations,
        }
    }
}
