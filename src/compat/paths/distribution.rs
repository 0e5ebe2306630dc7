//! Released paths of membership, topology and replication.

pub mod doctor {
    pub use coterie_cluster::doctor::{
        Answers, Connection, Facts, Finding, Severity, examine, settings,
    };

    pub mod info {
        pub use coterie_cluster::doctor::info::{Info, SLOTS};
    }

    pub mod text {
        pub use coterie_cluster::doctor::text::{USE_AGAIN, escaped, short, size};
    }

    pub mod topology {
        pub use coterie_cluster::doctor::topology::{
            Member, Move, Topology, field, integer, list, text,
        };
    }
}

pub mod membership {
    pub use coterie_cluster::membership::{
        Detector, LARGEST_DATAGRAM, Liveness, Membership, SILENCE, States, TICK, judge,
    };
}

pub mod replication {
    pub use coterie_replication::replication::{
        Barrier, EpochGuard, Epochs, InBatch, Local, Operation, Operations, Peer, Peers, Quorum,
        ReadKey, Replication, Route, Routes, SyncAnswer, SyncRequest, Terms, TimedOut, Vouched,
        Waiters, sync_rounds, watch_silence,
    };

    pub mod barrier {
        pub use coterie_replication::replication::barrier::{
            Barrier, Condition, Local, Quorum, Terms,
        };
    }

    pub mod consumers {
        pub use coterie_replication::replication::consumers::CaughtUp;
    }

    pub mod grace {
        pub use coterie_replication::replication::grace::{Grace, LATE_TOLD_EVERY};
    }

    pub mod hot_keys {
        pub use coterie_replication::replication::hot_keys::run;
    }

    pub mod ordered {
        pub use coterie_replication::replication::ordered::{
            Asked, Fitness, Health, Lacking, Leader, Leaders, Lease, Ordered, Partitions,
            ROOM_BYTES, ReadIndex, ReadRequests, Ticket, index_log, now_ns, renew_leases,
            run_elections, run_modes, send_log, store_lease_limit,
        };

        pub mod wire {
            pub use coterie_replication::replication::ordered::wire::{
                About, Answer, Ask, Batch, Claim, Item, LEASE, News, Renewal, Told, Vacancy,
                acknowledgement, begin_batch, end_batch, read_acknowledgement,
            };
        }
    }

    pub mod peers {
        pub use coterie_replication::replication::peers::{
            Following, NodeSet, OWN, PEERS_MAX, Peer, Peers,
        };
    }

    pub mod repair {
        pub use coterie_replication::replication::repair::run;
    }

    pub mod routes {
        pub use coterie_replication::replication::routes::{
            Replicas, Route, Routes, WriteQuorums, is_available,
        };
    }

    pub mod used_keys {
        pub use coterie_replication::replication::used_keys::run;
    }

    pub mod wire {
        pub use coterie_replication::replication::wire::{
            DigestItem, EMPTY_RECORDS_BYTES, ExecuteHead, Malformed, Reader, ReceivedRecords,
            SentRecord, acknowledgement, begin_records, end_records, execution, let_pass_on,
            may_be_passed_on, position, put_bytes, put_difference, put_digest, put_record,
            read_acknowledgement, read_differences, read_digests, read_execution,
        };
    }
}

pub mod topology {
    pub use coterie_cluster::topology::{
        ADMITTED_MAX, Amendment, BoxFuture, Change, Channel, Common, DataPlane, Description,
        Entries, InvalidQuorum, JOIN_VERSION, JoinError, JoinRequest, Joined, LIFE_NOTED_EVERY,
        Life, Liveness, MAX_MEMBERS, MAX_REPLICAS, MAX_VOTERS, Member, MemberState, Move, Options,
        Placement, Policy, Progress, ProposeError, Quorum, RaftTransport, RecoveryPlan, Refusal,
        Remains, Salvage, Soundness, Stage, StartError, Status, Step, Survivors, SyncSummary,
        Timing, Topic, Topology, TopologyHandle, TransportError, Wait, choose_voters,
        decode_answer, directory, encode_answer, joins_others,
    };

    pub mod assignment {
        pub use coterie_cluster::topology::assignment::{Candidate, Present, assign};
    }

    pub mod bootstrap {
        pub use coterie_cluster::topology::bootstrap::{
            Answer, Bootstrap, Outcome, Question, Reason,
        };
    }

    pub mod conflicts {
        pub use coterie_cluster::topology::conflicts::NAME;
    }

    pub mod healing {
        pub use coterie_cluster::topology::healing::{
            Blocked, Cause, NAME, Observed, Remedy, Room,
        };
    }

    pub mod layout {
        pub use coterie_cluster::topology::layout::{NAME, REDIRECT, entries};
    }

    pub mod leader_zone {
        pub use coterie_cluster::topology::leader_zone::{NAME, entries};
    }

    pub mod region {
        pub use coterie_cluster::topology::region::NAME;
    }
}

pub mod transport {
    pub use coterie_cluster::transport::{
        Activity, CallError, CallId, Counters, DatagramError, Handler, IDLE_PERIOD, Inbound, Link,
        LinkStatus, Options, Reason, Refusal, Secret, Secrets, SendError, Service, StartError,
        Transport, sending_time,
    };
}
