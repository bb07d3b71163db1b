//! A counting allocator shows that a node allocates nothing in the steady state, and that `Config::small`
//! bounds the heap.

#[path = "../../no_std/src/cluster.rs"]
#[expect(unreachable_pub, reason = "the firmware exports these items")]
mod workload;

use core::alloc::{GlobalAlloc, Layout};
use core::cell::Cell;
use std::alloc::System;

use bruit_core::{Action, Config, Event, Node, NodeId, Outbox, Time, virtual_addr};

use crate::support::lan;
use workload::{Cluster, Heap};

/// Wraps the system allocator and counts the allocations of the current thread.
struct CountingAllocator;

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
    static HEAP: Cell<Heap> = const { Cell::new(Heap::EMPTY) };
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn count(bytes: usize) {
    // The counters may already be destroyed while a thread exits.
    let _ = ALLOCATIONS.try_with(|count| count.set(count.get() + 1));
    let _ = HEAP.try_with(|heap| heap.set(heap.get().plus(bytes.cast_signed())));
}

fn count_freed(bytes: usize) {
    let _ = HEAP.try_with(|heap| heap.set(heap.get().plus(-bytes.cast_signed())));
}

#[expect(unsafe_code, reason = "`GlobalAlloc` is an unsafe trait")]
// SAFETY: every call goes unchanged to the allocator of the system.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`, which is all that `System` requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count_freed(layout.size());
        // SAFETY: the pointer came from the system's allocator.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // Count the new block before freeing the old one, because a reallocation may briefly need both.
        count(size);
        count_freed(layout.size());
        // SAFETY: the pointer came from the system's allocator.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

/// The datagrams in flight, in reused buffers.
struct Network {
    free: Vec<Vec<u8>>,
    queue: std::collections::VecDeque<(usize, usize, Vec<u8>)>,
}

impl Network {
    fn enqueue_sends(&mut self, from: usize, out: &Outbox) {
        for action in out.iter() {
            if let Action::Send { to, bytes } = action {
                let Some(to) = (0..).take(64).find(|i| virtual_addr(*i as u64 + 1) == to) else { continue };
                let mut buffer = self.free.pop().unwrap_or_default();
                buffer.clear();
                buffer.extend_from_slice(&bytes);
                self.queue.push_back((from, to, buffer));
            }
        }
    }
}

/// Runs the nodes until `end`. Returns the number of allocations inside `handle_into`.
fn run(nodes: &mut [Node], network: &mut Network, out: &mut Outbox, end: Time) -> u64 {
    let mut allocations = 0;
    loop {
        let wakes = nodes.iter().enumerate().filter_map(|(i, node)| Some((node.next_wake()?, i)));
        let Some((now, index)) = wakes.min().filter(|(wake, _)| *wake <= end) else { return allocations };

        let mut handle = |node: &mut Node, event: Event<'_>, out: &mut Outbox| {
            out.clear();
            let before = ALLOCATIONS.get();
            node.handle_into(event, now, out);
            allocations += ALLOCATIONS.get() - before;
        };

        handle(&mut nodes[index], Event::Tick, out);
        network.enqueue_sends(index, out);

        while let Some((from, to, bytes)) = network.queue.pop_front() {
            handle(
                &mut nodes[to],
                Event::Datagram { from: virtual_addr(from as u64 + 1), bytes: &bytes },
                out,
            );
            network.enqueue_sends(to, out);
            network.free.push(bytes);
        }
    }
}

#[test]
fn steady_state_cluster_does_not_allocate() {
    let boot = |i: u64| {
        bruit_core::Boot::new(NodeId(i), format!("n{i}"), virtual_addr(i), 1, [i.to_le_bytes()[0]; 32])
    };
    let mut nodes: Vec<Node> =
        (1..=8).map(|i| Node::new(boot(i), lan(), Time::ZERO).expect("the config is valid")).collect();
    let mut network = Network { free: Vec::new(), queue: std::collections::VecDeque::new() };
    let mut out = Outbox::new();

    for (i, node) in nodes.iter_mut().enumerate() {
        node.handle_into(
            Event::Command(bruit_core::Command::Join { seeds: vec![virtual_addr(1)] }),
            Time::ZERO,
            &mut out,
        );
        network.enqueue_sends(i, &out);
        out.clear();
    }

    assert!(run(&mut nodes, &mut network, &mut out, Time::from_secs(120)) > 0, "joining does allocate");
    assert!(nodes.iter().all(|node| node.member_count() == 8));

    let allocations = run(&mut nodes, &mut network, &mut out, Time::from_secs(1_120));
    assert_eq!(allocations, 0, "no allocations in 1,000 s of steady state");
}

/// The heap limit that `Config::small` documents.
const SMALL_HEAP: isize = 70_000;

/// Broadcasts for `seconds`, checks the deliveries, and returns the peak heap usage of a node.
fn heap_peak(config: &Config, seconds: usize, payload_bytes: usize) -> isize {
    let mut cluster = Cluster::new(bruit_core::Layers::ALL, config, None, |heap, work| {
        HEAP.set(*heap);
        work();
        *heap = HEAP.get();
    });
    cluster.broadcast(seconds, &vec![7; payload_bytes]);
    cluster.heap_peak()
}

#[test]
fn small_preset_delivers_broadcasts_within_heap_limit() {
    let peak = heap_peak(&Config::small("test"), 4, 64);
    assert!(peak < SMALL_HEAP, "{peak} bytes");
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn small_preset_stays_within_its_heap_limit_under_sustained_load() {
    for (seconds, payload_bytes) in [(40, 64), (12, 0)] {
        let peak = heap_peak(&Config::small("test"), seconds, payload_bytes);
        assert!(peak < SMALL_HEAP, "{peak} bytes with payloads of {payload_bytes}");
    }
    assert!(heap_peak(&Config::lan("test"), 4, 64) > SMALL_HEAP);

    // Enlarge the cache. At this send rate, the small preset evicts its largest payloads after only 250 ms,
    // which can be too soon to retransmit lost messages.
    let mut config = Config::small("test");
    config.broadcast.cache_bytes_max *= 4;
    heap_peak(&config, 8, 256);
}
