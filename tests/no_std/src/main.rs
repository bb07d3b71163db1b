//! Runs a cluster with `Config::small` on an emulated Cortex-M4, and prints its use of heap and stack.
//! `.ci/run no_std` builds and runs it.
#![no_std]
#![no_main]

extern crate alloc;

mod cluster;

use alloc::{format, vec};
use core::alloc::{GlobalAlloc, Layout};
use core::cell::{Cell, RefCell};
use core::ops::Range;
use core::ptr::{NonNull, null_mut};
use core::time::Duration;

use bruit_core::quorum::{Roster, RosterChange};
use bruit_core::{Command, Config, ElectionMode, Layers, Node, Write};
use cluster::{Cluster, Heap};

const LAYERS: Layers = if cfg!(feature = "membership") {
    Layers::MEMBERSHIP
} else if cfg!(feature = "data") {
    Layers::DATA
} else {
    Layers::ALL
};

const HEAP: Range<usize> = 0x2001_0000..0x203C_0000;
/// It ends at the initial stack pointer in `link.x`.
const STACK: Range<usize> = 0x203C_0000..0x2040_0000;
/// Marks the unused words of the stack.
const PAINT: u32 = 0xA5A5_A5A5;

/// A first-fit allocator that counts the requested bytes.
struct Counting {
    free: RefCell<linked_list_allocator::Heap>,
    count: Cell<Heap>,
}

#[global_allocator]
static ALLOCATOR: Counting =
    Counting { free: RefCell::new(linked_list_allocator::Heap::empty()), count: Cell::new(Heap::EMPTY) };

// SAFETY: the firmware has one thread and no interrupts.
unsafe impl Sync for Counting {}

// SAFETY: every call is forwarded unchanged to `linked_list_allocator`.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.count.set(self.count.get().plus(layout.size().cast_signed()));
        self.free.borrow_mut().allocate_first_fit(layout).map_or(null_mut(), NonNull::as_ptr)
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        self.count.set(self.count.get().plus(-layout.size().cast_signed()));
        // SAFETY: `alloc` returned the pointer for this layout.
        unsafe { self.free.borrow_mut().deallocate(NonNull::new_unchecked(pointer), layout) }
    }
}

fn meter(heap: &mut Heap, work: &mut dyn FnMut()) {
    ALLOCATOR.count.set(*heap);
    work();
    *heap = ALLOCATOR.count.get();
}

/// Makes an Arm semihosting call to the emulator.
#[cfg_attr(not(target_arch = "arm"), expect(unused_variables, reason = "other targets are only checked"))]
fn semihost(operation: u32, argument: usize) {
    // SAFETY: the operations that are used here only read memory.
    #[cfg(target_arch = "arm")]
    unsafe {
        core::arch::asm!("bkpt 0xab", inout("r0") operation => _, in("r1") argument);
    }
}

fn print(line: core::fmt::Arguments<'_>) {
    const SYS_WRITE0: u32 = 4;
    semihost(SYS_WRITE0, format!("{line}\n\0").as_ptr() as usize);
}

/// The semihosting codes that make the emulator exit with status 0 and 1.
enum Exit {
    Success = 0x2_0026,
    Failure = 0x2_0023,
}

fn exit(reason: Exit) -> ! {
    const SYS_EXIT: u32 = 0x18;
    let code = reason as usize;
    loop {
        semihost(SYS_EXIT, code);
    }
}

#[panic_handler]
fn panic(info: &core::panic::PanicInfo<'_>) -> ! {
    print(format_args!("{info}"));
    exit(Exit::Failure)
}

/// Returns the peak size of the stack since the previous call, and paints its unused part again.
#[inline(never)]
fn take_stack_peak() -> usize {
    let here = 0_u32;
    let unused = (STACK.start..(&raw const here) as usize - 256).step_by(4).map(|at| at as *mut u32);
    // SAFETY: the words are RAM below this function's frame.
    let untouched = unused.clone().take_while(|word| unsafe { word.read_volatile() } == PAINT).count();
    for word in unused {
        // SAFETY: as above.
        unsafe { word.write_volatile(PAINT) };
    }
    STACK.len() - 4 * untouched
}

fn report(phase: &str, cluster: &Cluster) {
    let (heap, stack) = (cluster.heap_peak(), take_stack_peak());
    print(format_args!("{phase}: peak heap of a node {heap} bytes, peak stack {stack} bytes"));
}

#[inline(never)]
fn measure() {
    print(format_args!("size_of::<Node>(): {} bytes", size_of::<Node>()));
    let mut config = Config::small("device");
    if LAYERS.has_coordination() {
        config.election.mode = ElectionMode::Lease;
    }
    let keyring = bruit_core::Key::new([7; 32]).ok().filter(|_| cfg!(feature = "seal"));
    let mut cluster = Cluster::new(LAYERS, &config, keyring.map(bruit_core::Keyring::of).as_ref(), meter);
    report("start and join", &cluster);

    if LAYERS.has_data() {
        cluster.broadcast(60, &[7; 64]);
        report("broadcasts", &cluster);
    }
    if LAYERS.has_coordination() {
        coordinate(&mut cluster);
        report("a KV key, a leader and a lock", &cluster);
    }
}

fn coordinate(cluster: &mut Cluster) {
    cluster
        .command(0, || Command::ChangeRoster(RosterChange::Replace(Roster::of_voters(["n0", "n1", "n2"]))));
    cluster.command(1, || Command::Kv(vec![Write::put("key", "value")]));
    cluster.run(Duration::from_secs(10));
    cluster.command(0, || Command::Lock("job".into()));
    cluster.run(Duration::from_secs(30));
    assert!(cluster.nodes().all(|node| node.kv().get("key").is_some()), "the key has replicated");
    assert!(cluster.nodes().any(|node| node.locks().token("job", node.now()).is_some()), "the lock is held");
}

#[unsafe(no_mangle)]
extern "C" fn reset() -> ! {
    // SAFETY: the register enables the FPU, and nothing else uses the heap's addresses.
    unsafe {
        (0xE000_ED88 as *mut u32).write_volatile(0xF << 20);
        ALLOCATOR.free.borrow_mut().init(HEAP.start as *mut u8, HEAP.len());
    }
    take_stack_peak();
    measure();
    exit(Exit::Success)
}
