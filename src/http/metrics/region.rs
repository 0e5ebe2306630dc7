//! Metrics of the change log, and of the link to another region.

use coterie_executor::node::Node;
use coterie_feeds::regions::summary::Summary;

use super::exposition::{Exposition, Kind};

/// Writes these metrics.
#[rustfmt::skip]
pub fn write(node: &Node, out: &mut Exposition) {
    out.gauge("coterie_change_log_bytes", "WAL that is retained for watchers and a standby.", node.engine.change_log_bytes());
    out.gauge("coterie_change_log_max_bytes", "The change-log-size limit; 0 if no changes are retained.", node.config.load().change_log_size);

    let (summary, stream) = (Summary::of(node), node.region_link.status());
    let lag = summary.lag_ms.map_or(-1.0, |ms| ms as f64 / 1000.0);
    let refuses_writes = node.region.refuses_writes(node.now_ms());
    out.family(Kind::Gauge, "coterie_region_info", "Always 1, with the role of this region.").sample(&[("role", summary.role)], 1);
    out.gauge("coterie_region_linked", "Whether the cluster is linked to another region.", u8::from(summary.peer.is_some()));
    out.gauge("coterie_region_link_up", "Whether the link to the other region works.", u8::from(summary.is_up));
    out.gauge("coterie_region_generation", "Generation of the pair of regions; switchovers and promotions raise it.", summary.generation);
    out.gauge("coterie_region_lag_seconds", "How far the standby is behind; -1 unless it is known to have a complete copy.", lag);
    out.gauge("coterie_region_refuses_writes", "Whether the region's role or region-max-lag-ms forbids writes.", u8::from(refuses_writes));
    out.counter("coterie_region_link_bytes_total", "Bytes of changes on the link between the regions.", stream.bytes);
    out.counter("coterie_region_link_uncompressed_bytes_total", "Bytes of changes on the link between the regions, before compression.", stream.uncompressed_bytes);
    out.counter("coterie_region_resets_total", "Copies of partitions that the standby has begun.", stream.resets);
}
