//! Released paths of the engine, the store and the write-ahead log.

/// The engine, without the notices of later versions.
pub mod engine {
    pub use coterie_engine::engine::released::{Notice, Watcher};
    pub use coterie_engine::engine::{
        Basis, Beside, CHANGED_OVER, COORDINATED, Change, CheckpointClaim, CheckpointError,
        CheckpointStatus, Checkpoints, EFFECTS, Engine, EngineOptions, EvictionPolicy,
        EvictionSettings, ExpiryCycle, FOLLOWED, FORGET, FORMAT, JOINED, LAYOUT, LONG_PIECE_BYTES,
        Locked, MANY, Modes, Moment, NotJoined, OutOfMemory, Piece, PlaceId, Precopied, Precopier,
        RECEIVED, RecoveryError, RecoverySummary, Replacement, Report, Role, SECTIONS, START,
        Scope, Serving, StartBody, Takeover, TakesLong, Transaction, WaitedKeys, Wanted, Watch,
        check_databases, continues_module, effects_of,
    };

    pub use crate::compat::functions::{coordinated_by, operation_of};

    pub mod backup {
        pub use coterie_engine::engine::backup::{
            Base, BasePart, Change, ConsistentCut, Directory, HistoryError, MergedWrite, Position,
            Rebuilt, SNAPSHOT_FAILED, Stretch, Trace, TransactionRecord, UNFINISHED_RESTORE,
            whole_items,
        };
    }

    pub mod changes {
        pub use coterie_engine::engine::changes::{
            ChangeRange, ChangeReader, ChangeRecord, ChangeSection, ChangeSlice, Missing,
            ends_history,
        };
    }

    pub mod chunks {
        pub use coterie_engine::engine::chunks::Chunk;
    }

    pub mod compression {
        pub use coterie_engine::engine::compression::Compressor;
    }

    pub mod deferred {
        pub use coterie_engine::engine::deferred::{Deferred, OnDamage};
    }

    pub mod explain {
        pub use coterie_engine::engine::explain::{Contents, contents, transaction_phase};
    }

    pub mod history {
        pub use coterie_engine::engine::history::{History, LoggedChange, history_start};
    }

    pub mod links {
        pub use coterie_engine::engine::links::{Linking, Links, Needed, StagedLinks};
    }

    pub mod loads {
        pub use coterie_engine::engine::loads::{Load, Loads, Missing, Progress};
    }

    pub mod long_commands {
        pub use coterie_engine::engine::long_commands::{End, LongCommands, Needs, Running};
    }

    pub mod preloading {
        pub use coterie_engine::engine::preloading::{Missing, Window, edits};
    }

    pub mod released {
        pub use coterie_engine::engine::released::{Notice, Watcher};
    }

    pub mod repair {
        pub use coterie_engine::engine::repair::Repair;
    }

    pub mod resync {
        pub use coterie_engine::engine::resync::Divergence;
    }

    pub mod salvage {
        pub use coterie_engine::engine::salvage::{Replacement, has_damage};
    }

    pub mod sections {
        pub use coterie_engine::engine::sections::{Section, decode, of};
    }

    pub mod tiering {
        pub use coterie_engine::engine::tiering::{
            HotKeys, Scrub, Spilled, ThreadWaker, TierOptions, TierRefusal, TierSettings,
            TierStatistics, Tiering,
        };

        pub mod remembered {
            pub use coterie_engine::engine::tiering::remembered::{read, restore, write};
        }
    }

    pub mod value_files {
        pub use coterie_engine::engine::value_files::{ValueFile, check, repair};
    }
}

/// The store, with Redis' formats that were part of it.
pub mod store {
    pub use coterie_store::rdb::encode_exact;
    pub use coterie_store::store::effect::released::element_effect;
    pub use coterie_store::store::tap::Tally as ExportTally;
    pub use coterie_store::store::{
        AccessClock, Account, Aside, Attribute, BUCKETS, BlockView, Blocks, Carry, Checksum,
        ColdShelf, Consumer, ConsumerState, CopiedKey, Databases, Departed, Departure, Discards,
        Entry, Expired, Expiry, ExpiryDetail, Field, FieldRange, Fields, Garbage, Gone, Group,
        GroupState, Half, HashView, Hashed, Idempotence, Keyspace, Kind, Known, ListChange,
        ListView, Merged, POSITION_BITS, PREFETCH_KEYS, Part, Partition, PartitionGuard, Parts,
        PastChange, Pending, PendingState, Position, Prefetch, Producers, Receipts, Score, SetView,
        ShelfCopy, Shelved, Shelves, Slice, Sliced, Slices, SortedSetView, Store, StreamId,
        StreamMark, StreamView, Text, ValueType, View, Walker, Weighed, decode_fields,
        encode_fields, insert_changes, position,
    };

    pub use crate::compat::paths::events;

    pub mod access {
        pub use coterie_store::store::access::{AccessClock, LfuSettings, lru_clock};
    }

    pub mod cold {
        pub use coterie_store::store::cold::{
            ColdError, ColdSource, ColdTotals, Pinned, PinnedQueue, UnreadableKey, ValueCopy, Wait,
            encode_damaged,
        };
    }

    pub mod containers {
        pub use coterie_store::store::containers::{
            Bound, Chunked, CountedTree, Element, Keyed, Members, Packed, PackedView, Range,
            STAMP_BYTES, ScoreIndex, Scored, Sequence, SortedSet,
        };
    }

    pub mod divergence {
        pub use coterie_store::store::divergence::{
            DIVERGED_BYTES_MAX, DivergedKeys, Progress, is_replayed,
        };
    }

    /// Effects, without those on module values.
    pub mod effect {
        pub use coterie_store::store::effect::released::{Effect, Effects, Stamped, is_state};
        pub use coterie_store::store::effect::{
            AsEffect, EXPIRY, Kind, MalformedEffect, OperationId, OperationKind, StringEncoding,
            Timing, encode_actor, encode_database, encode_expiry, encode_stamp, is_expiry,
            split_actor,
        };

        pub mod released {
            pub use coterie_store::store::effect::released::{
                Effect, Effects, Stamped, element_effect,
            };
        }
    }

    pub mod hyperloglog {
        pub use coterie_store::store::hyperloglog::{
            Corrupted, Encoding, REGISTERS, Registers, Run, Sketch, cache, cached, encoding,
            estimate, is_dense_with, join, merge_into, no_registers, registers_of, runs,
        };
    }

    pub mod intents {
        pub use coterie_store::store::intents::{
            Changes, Event, Intent, Intents, KeySet, Owner, Phase, Staged, WorkingCopy,
            logged_phase,
        };
    }

    pub mod log_index {
        pub use coterie_store::store::log_index::{ANCHOR_SPACING_BYTES, Anchor, LogIndex};
    }

    pub mod marks {
        pub use coterie_store::store::marks::{Mark, Marks, Part, Subscription};
    }

    pub mod module {
        pub use coterie_store::store::module::{
            Change, Chunk, DataType, Derived, MERGED_BYTES_MAX, Malformed, Part, Partial, Tag,
            Transfer, Turn, Value, ValueType, edit, register, registered, visit_encoding,
        };

        pub mod command {
            pub use coterie_store::store::module::command::{
                Call, Error, EventClasses, Extent, Handler, Host, Outcome, Resources, Write, Writes,
            };
        }
    }

    pub mod rdb {
        pub use coterie_store::rdb::{
            AnyValue, BYTES_MAX, DecodeError, Dialect, Elements, FIELD_EXPIRY_MAX, Pairs, Payloads,
            Reader, Value, decode, decode_any, encode, encode_exact, listpack_bytes,
            listpack_bytes_of_number, module_type, put_number, sign, verified,
        };

        pub mod cold {
            pub use coterie_store::rdb::cold::{ColdKeys, Output};
        }

        pub mod dump {
            pub use coterie_store::rdb::dump::{encode, encode_module, without_field_expiry};
        }

        pub mod exact {
            pub use coterie_store::rdb::exact::{is_head, part_of};
        }

        pub mod export {
            pub use coterie_store::rdb::export::{
                Envelope, Format, Style, Tally, has_ambiguous_streams, has_arrays, put_database,
            };
        }

        pub mod file {
            pub use coterie_store::rdb::file::{
                FileError, FileReader, Item, Key, ModuleFilter, Piece, Problem, has_signature,
            };
        }

        pub mod tap {
            pub use coterie_store::rdb::tap::{AmbiguousStreams, FileEncoder, payload};
        }
    }

    pub mod region {
        pub use coterie_store::store::region::{Access, Mark, Name, RegionTable, Token, is_mark};
    }

    pub mod siblings {
        pub use coterie_store::store::siblings::{
            STAMP_BYTES, field_of, newest, stamp_bytes, stamp_from, stamp_of,
        };
    }

    pub mod staged_events {
        pub use coterie_store::store::staged_events::{Event, deserialize, serialize};
    }

    pub mod tap {
        pub use coterie_store::store::tap::{
            Broken, Cut, KeyEncoder, LoadError, Outlet, Payload, Snapshot, Tally, Told,
            put_argument, send_together, tell_everywhere,
        };
    }
}

pub mod wal {
    pub use coterie_disk::wal::{
        DirectoryLock, Durability, FORMAT_VERSION, File, Files, Hold, Inspection, KeptFree, Log,
        LogOffset, LogStatus, Loss, MAX_PAYLOAD, MAX_SEGMENT_BYTES, MIN_SEGMENT_BYTES, NoRoom,
        OpenError, Options, ParseLogOffsetError, Record, RecordHeader, Recovery, RepairError,
        RepairStep, SegmentReader, Space, SyncFailureHook, SystemFiles, TailError, TailReader,
        TornTail, inspect, is_unused, move_away, repair, replace_file, untimed_end,
    };

    pub mod checkpoint {
        pub use coterie_disk::wal::checkpoint::{
            Blocks, Checkpoint, CheckpointError, CheckpointWriter, MAX_BLOCK_BYTES,
            MAX_METADATA_BYTES,
        };
    }

    pub mod durable {
        pub use coterie_disk::wal::durable::{Readers, create, replace, replace_with};
    }

    pub mod priority {
        pub use coterie_disk::wal::priority::give_way;
    }
}
