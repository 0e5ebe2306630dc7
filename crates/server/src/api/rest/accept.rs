//! Chooses between JSON and a bare value by the header `Accept` (RFC 9110, section 12.5.1).

pub const RAW: &str = "application/octet-stream";
pub const JSON: &str = "application/json";

/// Returns whether a client prefers the bare value. Of two equal choices, the one that it names first wins, and otherwise JSON.
pub fn prefers_raw(accept: &str) -> bool {
    let (raw, json) = (weigh(accept, RAW), weigh(accept, JSON));
    raw.quality > json.quality
        || raw.quality > 0.0 && raw.quality == json.quality && raw.place < json.place
}

struct Weight {
    quality: f32,
    /// The index of the range that has decided.
    place: usize,
}

/// Returns the weight of the most specific range that has a type.
fn weigh(accept: &str, media_type: &str) -> Weight {
    let find = |name: &str| {
        accept.split(',').enumerate().find_map(|(place, range)| {
            let mut parts = range.split(';').map(str::trim);
            parts.next().filter(|it| it.eq_ignore_ascii_case(name))?;
            let quality =
                parts.find_map(|it| it.strip_prefix(['q', 'Q'])?.strip_prefix('=')?.parse().ok());
            Some(Weight {
                quality: quality.unwrap_or(1.0),
                place,
            })
        })
    };
    let found = [media_type, "application/*", "*/*"]
        .into_iter()
        .find_map(find);
    found.unwrap_or(Weight {
        quality: 0.0,
        place: usize::MAX,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_higher_quality_wins_and_then_the_earlier_type() {
        for (accept, is_raw) in [
            ("*/*", false),
            ("text/html", false),
            ("RAW", true),
            ("RAW, */*", true),
            ("*/*, RAW", false),
            ("JSON, RAW", false),
            ("RAW;q=0", false),
            ("RAW; Q=0.5, JSON", false),
            ("JSON;q=0.5, RAW", true),
            ("application/*, JSON;q=0", true),
        ] {
            assert_eq!(
                prefers_raw(&accept.replace("RAW", RAW).replace("JSON", JSON)),
                is_raw,
                "{accept}"
            );
        }
    }
}
