//! Strands on real threads. The tests make the checks themselves, so nothing depends on time.

use std::io::Write;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle, ThreadId};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use super::*;

/// A thread that ends when this is dropped.
struct Thread {
    host: Host,
    id: ThreadId,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Thread {
    fn start() -> Thread {
        let (runtime, host) = Host::build(Builder::new_current_thread().enable_all()).unwrap();
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || drop(runtime.block_on(stopped)));
        Thread {
            host,
            id: thread.thread().id(),
            running: Some((stop, thread)),
        }
    }

    /// Does work there, and waits until the tasks that are ready by then have run.
    fn run(&self, work: impl FnOnce() + Send + 'static) {
        let (done, waiting) = channel();
        self.host.runtime.spawn(async move {
            work();
            tokio::task::yield_now().await;
            done.send(())
        });
        next(&waiting);
    }

    /// Does work there, and then blocks it until the result is dropped.
    fn block_after(&self, work: impl FnOnce() + Send + 'static) -> Sender<()> {
        let ((began, waiting), (release, released)) = (channel(), channel());
        self.host.runtime.spawn(async move {
            work();
            began.send(()).unwrap();
            released.recv()
        });
        next(&waiting);
        release
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        let (stop, thread) = self.running.take().unwrap();
        drop(stop);
        thread.join().unwrap();
    }
}

#[track_caller]
fn next<T>(receiver: &Receiver<T>) -> T {
    receiver.recv_timeout(Duration::from_secs(60)).unwrap()
}

/// Returns a strand with its home and two workers.
fn strand(affinity: Affinity) -> (Arc<Strand>, [Thread; 3]) {
    let (strand, threads) = (Strand::new(affinity), [(); 3].map(|()| Thread::start()));
    strand.set_home(threads[0].host.runtime.clone());
    strand.set_workers(&[threads[1].host.clone(), threads[2].host.clone()]);
    settle(&threads);
    (strand, threads)
}

fn settle(threads: &[Thread]) {
    threads.iter().for_each(|it| it.run(|| {}));
}

/// Returns a function that starts a task, and the channel on which that reports its thread.
fn probe(strand: &Arc<Strand>) -> (impl FnOnce() + Send + use<>, Receiver<ThreadId>) {
    let ((report, reports), strand) = (channel(), strand.clone());
    let task = async move { report.send(thread::current().id()).unwrap() };
    (move || strand.spawn(Box::pin(task)), reports)
}

fn thread_of_task_from(waker: &Thread, strand: &Arc<Strand>) -> ThreadId {
    let (start, reports) = probe(strand);
    waker.run(start);
    next(&reports)
}

#[test]
fn a_task_runs_where_it_is_woken_unless_the_strand_is_reserved() {
    let (strand, threads) = strand(Affinity::Waker);
    for thread in &threads {
        assert_eq!(thread_of_task_from(thread, &strand), thread.id);
    }
    strand.reserve();
    assert_eq!(thread_of_task_from(&threads[1], &strand), threads[0].id);
}

#[test]
fn tasks_leave_a_blocked_worker_and_return() {
    let (strand, threads) = strand(Affinity::Worker);
    let (start, reports) = probe(&strand);
    let block = threads[1].block_after(start);
    // The second worker would answer a probe by running the task.
    let _other = threads[2].block_after(|| {});
    (0..2).for_each(|_| strand.check());
    assert_eq!(next(&reports), threads[0].id);
    drop(block);
    settle(&threads[..2]);
    assert_eq!(thread_of_task_from(&threads[0], &strand), threads[1].id);
}

/// Returns a function that sends a byte to a task, and returns the thread that has read it.
fn reader(strand: &Arc<Strand>) -> impl FnMut() -> ThreadId + use<> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut sender = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let ((report, reports), stream) = (channel(), listener.accept().unwrap().0);
    stream.set_nonblocking(true).unwrap();
    strand.spawn(Box::pin(async move {
        let mut socket = Socket::new(tokio::net::TcpStream::from_std(stream).unwrap());
        while socket.read_u8().await.is_ok() {
            report.send(thread::current().id()).unwrap();
        }
    }));
    move || {
        sender.write_all(&[0]).unwrap();
        next(&reports)
    }
}

#[test]
fn sockets_follow_the_only_worker_that_uses_the_strand() {
    let (strand, threads) = strand(Affinity::Waker);
    let mut read = reader(&strand);
    let mut reader_with = |users: &[Thread]| {
        for _ in 0..3 {
            users
                .iter()
                .for_each(|it| _ = thread_of_task_from(it, &strand));
            strand.check();
            settle(&threads);
        }
        // A socket moves when it next has to wait.
        read();
        (0..2).for_each(|_| settle(&threads));
        read()
    };
    assert_eq!(reader_with(&threads[1..2]), threads[1].id);
    assert_eq!(reader_with(&threads[1..]), threads[0].id);
    assert_eq!(reader_with(&threads[2..]), threads[2].id);
    let [home, first, second] = threads;
    drop((first, second));
    assert_eq!(read(), home.id);
}

#[test]
fn a_panic_ends_one_task_and_the_home_thread_ends_all() {
    let (strand, [home, worker, _other]) = strand(Affinity::Worker);
    let state = Arc::new(());
    let held = state.clone();
    strand.spawn(Box::pin(async move {
        let _held = held;
        spawn(async { panic!("on purpose") });
        std::future::pending::<()>().await;
    }));
    worker.run(|| {});
    assert_eq!(thread_of_task_from(&home, &strand), worker.id);
    assert_eq!(Arc::strong_count(&state), 2);
    drop(home);
    assert_eq!(Arc::strong_count(&state), 1);
}
