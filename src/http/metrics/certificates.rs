//! Metrics of the node's TLS certificates. They have no samples without TLS.

use coterie_executor::node::Node;

use super::exposition::{Exposition, Kind};

/// Writes these metrics.
pub fn write(node: &Node, out: &mut Exposition) {
    let certificates = node.certificates.get();
    let help =
        "Time until a certificate in use expires: that of the server, the client or their CA.";
    let mut family = out.family(
        Kind::Gauge,
        "coterie_tls_certificate_expires_in_seconds",
        help,
    );
    if let Some(it) = certificates {
        let [server, client] = it.seconds_left();
        let all = [
            ("server", server),
            ("client", client),
            ("ca", it.authority_seconds_left()),
        ];
        for (name, seconds) in all {
            seconds.inspect(|seconds| family.sample(&[("certificate", name)], seconds));
        }
    }
    let help = "Whether the certificate files can't be used, or other nodes would refuse them.";
    let mut family = out.family(Kind::Gauge, "coterie_tls_certificate_problem", help);
    certificates.inspect(|it| family.sample(&[], u8::from(it.problem().is_some())));
}
