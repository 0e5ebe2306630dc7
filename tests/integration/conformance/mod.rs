//! Takes each type of module value through all that stores, copies or moves a value.

mod arrays;
mod chunks;
mod clusters;
mod large;
mod maintenance;
mod samples;
mod series;
mod single;
mod sketches;
mod state;
mod vector_sets;

use std::sync::mpsc::{self, TryRecvError};

use coterie_harness::{Connection, Reply};

use self::samples::Sample;

/// Calls `visit` with each key of the samples, its type, and the command that creates it.
fn for_each_key(mut visit: impl FnMut(&str, &Sample, &str)) {
    for sample in samples::all() {
        for (form, creation) in sample.creations.iter().enumerate() {
            visit(&format!("{}:{form}", sample.name), &sample, creation);
        }
    }
}

#[track_caller]
fn run(client: &mut Connection, command: &str, key: &str) -> Reply {
    let reply = client.run(&command.replace('@', key));
    assert!(!reply.is_error(""), "{command:.80} on {key}: {reply}");
    reply
}

/// Creates all keys, with an expiry.
fn create(client: &mut Connection) {
    for_each_key(|key, _, creation| {
        if !creation.starts_with("JSON.SET") {
            // No other creation replaces a value.
            run(client, "DEL @", key);
        }
        run(client, creation, key);
        run(client, "PEXPIREAT @ 9000000000000", key);
    });
}

fn edit(client: &mut Connection) {
    for_each_key(|key, sample, _| {
        for edit in sample.edits {
            run(client, edit, key);
        }
    });
}

/// Edits all keys over and over during some work. Returns how often.
fn editing(mut client: Connection, work: impl FnOnce()) -> usize {
    /// Bounds the time that [`assert_edited`] takes to repeat them.
    const TIMES_MAX: usize = 500;
    let (working, state) = mpsc::channel::<()>();
    let editor = std::thread::spawn(move || {
        let rounds = (0..TIMES_MAX)
            .take_while(|it| *it == 0 || state.try_recv() == Err(TryRecvError::Empty));
        rounds.map(|_| edit(&mut client)).count()
    });
    work();
    drop(working);
    editor.join().expect("the edits succeed")
}

/// Returns the type, the expiry and the value of each key.
fn read(client: &mut Connection) -> Vec<String> {
    let mut all = Vec::new();
    for_each_key(|key, sample, _| {
        all.extend(["TYPE @", "PEXPIRETIME @", sample.read].map(|it| run(client, it, key).text()));
    });
    all
}

/// Checks that the keys are as on a server that has only created them, and edited them this often.
#[track_caller]
fn assert_edited(client: &mut Connection, times: usize) {
    assert_edited_by(client, times, edit);
}

#[track_caller]
fn assert_edited_by(client: &mut Connection, times: usize, edit: fn(&mut Connection)) {
    let reference = crate::backup::tool::server();
    let plain = &mut reference.connect();
    create(plain);
    (0..times).for_each(|_| edit(plain));
    for (found, expected) in read(client).iter().zip(read(plain)) {
        assert!(*found == expected, "{found:.200}\nis not\n{expected:.200}");
    }
}
