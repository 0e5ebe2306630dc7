//! The names under which the versions of capabilities were released. New capabilities get none.

macro_rules! constants {
    ($($name:ident = $capability:ident,)+) => {$(
        #[doc = concat!("The first version of the protocol with the capability `", stringify!($capability), "`.")]
        pub const $name: u16 = crate::internal::Capability::$capability.since();
    )+};
}

pub(super) mod versions {
    constants! {
        BULK_VERSION = BulkEffects,
        DETOUR_VERSION = Envelopes,
        COMMON_VERSION = AgreedEntries,
        PARTS_VERSION = BatchParts,
        LATE_VERSION = LateNotices,
        REQUEST_ID_VERSION = RequestIds,
        MAJORITY_WRITES_VERSION = MajorityWrites,
        RESYNC_VERSION = PartialResync,
        IDLE_VERSION = IdleLeaders,
        LAYOUT_VERSION = Layouts,
        PIPELINE_VERSION = ForwardedBatches,
        SIBLINGS_VERSION = Siblings,
        TIER_VERSION = DiskTier,
        REGIONS_VERSION = Regions,
        TIME_VERSION = ChangeTimes,
        HELD_BYTES_VERSION = FeedMemory,
        WHOLE_REPLAY_VERSION = WholeReplay,
        READ_INDEX_VERSION = ReadIndex,
        PRECOPY_VERSION = Precopy,
        EARLY_PREPARE_VERSION = EarlyPrepare,
        MODULES_VERSION = Modules,
    }
}

pub(super) mod delivery_versions {
    constants! {
        DELIVERY_VERSION = DeliveryFrames,
        WATERMARK_VERSION = Watermarks,
        READ_BY_VERSION = TrackedReads,
        SUBKEYS_VERSION = SubkeyEvents,
    }
}
