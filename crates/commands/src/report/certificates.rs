//! The state of the node's TLS certificates.

use std::sync::atomic::Ordering::Relaxed;

use coterie_executor::node::Node;

use super::value::{Field, Value};

/// Returns the fields of `INFO server` about them; none without TLS.
pub(super) fn fields(node: &Node) -> Vec<Field> {
    let Some(certificates) = node.certificates.get() else {
        return Vec::new();
    };
    let [server, client] = certificates.seconds_left().map(|it| it.map(Value::count));
    let problem = certificates.problem().map(|it| sentence(&it));
    let authority = certificates.authority_seconds_left().map(Value::count);
    let without_tls = node.statistics.clients_without_tls.load(Relaxed);
    let without_tls = certificates
        .is_optional()
        .then(|| Value::count(without_tls));
    let fields = [
        ("tls_server_cert_expires_in_seconds", server),
        ("tls_client_cert_expires_in_seconds", client),
        ("tls_ca_cert_expires_in_seconds", authority),
        ("tls_optional_plain_clients", without_tls),
        ("tls_certificate_problem", problem),
    ];
    let known = |(name, value): (_, Option<Value>)| Some(Field::new(name, value?));
    fields.into_iter().filter_map(known).collect()
}

/// Clients parse a value with both `=` and `,` as a record, and a line break would end it.
fn sentence(text: &str) -> Value {
    let line = text.replace(['\r', '\n'], " ");
    Value::text(match line.contains('=') {
        true => line.replace(',', ""),
        false => line,
    })
}
