//! `sentinel-port`: how a node describes itself there.

use coterie_executor::Control;

use super::look;
use crate::report::{self, Field, Section, Topic, Value};

/// Writes the reply to `ROLE`.
pub fn role(call: &mut Control<'_, '_>) {
    let config = call.node.config.load();
    call.reply.array(2);
    call.reply.bulk(b"sentinel");
    call.reply.array(config.sentinel_master_name.len());
    for name in &config.sentinel_master_name {
        call.reply.bulk(name.as_bytes());
    }
}

/// Returns the sections of `INFO` whose titles are asked for.
pub fn info(call: &Control<'_, '_>, is_asked: impl Fn(&str) -> bool) -> Vec<Section> {
    let topics = [Topic::Server, Topic::Clients, Topic::Stats, Topic::Cpu].into_iter();
    let mut sections: Vec<Section> = topics
        .filter(|topic| is_asked(topic.title()))
        .map(|topic| report::gather(call.node, call.view(), topic))
        .collect();
    for field in sections.iter_mut().flat_map(|it| &mut it.fields) {
        match field.name {
            "redis_mode" => field.value = Value::text("sentinel"),
            "tcp_port" => field.value = Value::count(call.node.config.load().sentinel_port),
            _ => {}
        }
    }
    if is_asked("Sentinel") {
        sections.push(section(masters(call)));
    }
    sections
}

fn section(masters: Vec<Field>) -> Section {
    let counts = [
        ("sentinel_masters", masters.len() as i64),
        ("sentinel_tilt", 0),
        ("sentinel_tilt_since_seconds", -1),
        ("sentinel_total_tilt", 0),
        ("sentinel_running_scripts", 0),
        ("sentinel_scripts_queue_length", 0),
        ("sentinel_simulate_failure_flags", 0),
    ];
    let counts = counts.map(|(name, count)| Field::new(name, Value::Integer(count)));
    Section {
        title: "Sentinel",
        fields: counts.into_iter().chain(masters).collect(),
    }
}

fn masters(call: &Control<'_, '_>) -> Vec<Field> {
    let Ok((_, roles)) = look(call) else {
        return Vec::new();
    };
    let status = if roles.is_cut_off { "sdown" } else { "ok" };
    let address = format!("{}:{}", roles.master.host, roles.master.port);
    let describe = |(index, name): (usize, &String)| {
        let values = vec![
            ("name".into(), Value::text(name)),
            ("status".into(), Value::text(status)),
            ("address".into(), Value::text(&address)),
            ("slaves".into(), Value::count(roles.replicas.len())),
            ("sentinels".into(), Value::count(roles.all().count())),
        ];
        Field::of("master", index.to_string(), Value::Record(values))
    };
    let config = call.node.config.load();
    let names = config.sentinel_master_name.iter();
    names.enumerate().map(describe).collect()
}
