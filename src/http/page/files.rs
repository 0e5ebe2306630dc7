//! The files of the console, which are part of the binary.

macro_rules! files {
    ($($name:literal)+) => {
        &[$((concat!("/", $name), include_str!(concat!("assets/", $name)))),+]
    };
}

const FILES: &[(&str, &str)] = files! {
    "address.js" "api-form.js" "api-reference.js" "api-requests.js" "api.js" "audit.js" "backups.js" "bytes.js" "chart.css"
    "chart.js" "cluster.js" "command-history.js" "command-input.js" "command-line.js" "command-risks.js" "command-runner.js"
    "command-table.js" "command-words.js" "data-changes.js" "data-collections.js" "data-editor.js" "data-json-writes.js"
    "data-json.js" "data-pages.js" "data-rows.js" "data-series.js" "data-sketches.js" "data-streams.js" "data-strings.js"
    "data-suggestions.js" "data-types.js" "data-value.js" "data-vectors.js" "data-writes.js" "data.css" "data.js"
    "diagnosis.js" "elements.js" "failover.js" "icon.svg" "index.html" "key-search.js" "keys.js" "load.js" "logout.js"
    "main.js" "memory-sample.js" "node-reports.js" "overview.css" "overview.js" "page.css" "partitions.js" "permissions.js"
    "reply-text.js" "report.js" "requests.js" "resp.js" "sample-data.js" "search-index.js" "search-query.js"
    "search-results.js" "search-snippets.js" "search-vectors.js" "search.js" "tools.css" "tour.js" "units.js" "verdict.js"
};

/// Returns the path, the media type and the content of each.
pub fn all() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    FILES
        .iter()
        .map(|&(path, content)| match path.rsplit('.').next() {
            Some("html") => ("/", "text/html; charset=utf-8", content),
            Some("css") => (path, "text/css; charset=utf-8", content),
            Some("svg") => (path, "image/svg+xml", content),
            _ => (path, "text/javascript; charset=utf-8", content),
        })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn every_asset_is_served() {
        let entries = std::fs::read_dir("src/http/page/assets").unwrap();
        let paths = entries.map(|it| format!("/{}", it.unwrap().file_name().display()));
        let served = super::FILES.iter().map(|it| it.0.to_owned());
        assert_eq!(BTreeSet::from_iter(served), BTreeSet::from_iter(paths));
    }
}
