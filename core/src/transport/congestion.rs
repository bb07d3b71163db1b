//! Congestion control for the bulk data that is sent to one member (RFC 8085, section 3.1; rule C16).
//!
//! All broadcasts, store updates and register transfers to a member pass through one [`Path`], which limits
//! the bytes in flight and paces them. Control messages bypass it. A channel of requests has a path of its own.
//!
//! The path keeps a record of each datagram until it has arrived or is lost. A datagram can carry a *marker*,
//! which the receiver echoes together with a report of what has arrived. A marker is never repeated, so each
//! echo is a valid round-trip sample. The path does not retransmit: it only reports losses to its caller.
//!
//! Files: [`window`] (how much may be sent), [`mtu`] (paths that lose only long datagrams).

pub(crate) mod fuzz;
mod mtu;
mod window;

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::base::backoff::Backoff;
use crate::base::round_trip::RoundTrip;
use crate::base::time::Time;
use mtu::{BlackHoleDetector, DatagramSize};
use window::{DELAY_MAX, Flight, SEGMENT, Usage, Window};

pub(crate) use window::WINDOW_INITIAL;

/// [`WINDOW_INITIAL`], for sizes in memory.
#[expect(clippy::cast_possible_truncation, reason = "the window is small")]
pub(crate) const INITIAL_WINDOW_BYTES: usize = WINDOW_INITIAL as usize;

/// The records of a path cover the largest window, even if its datagrams are half empty.
const RECORDS_MAX: usize = 4_096;
/// The records that an unreachable path keeps, because their late echoes still measure the round trip.
const LATE_RECORDS_MAX: usize = 32;

/// The shortest and the longest interval between *polls*, which are markers without new data.
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_secs(1);
/// A path that needs this many polls for an echo is interrupted. A congested one passes such short datagrams.
const OUTAGE_POLLS: u8 = 3;

/// A member counts as unreachable if it echoes no marker for this long. This is also the idle time after
/// which a path's window is outdated.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// A path may catch up on this much time in one burst, because timers are coarse.
const BURST_TIME: Duration = Duration::from_millis(4);

/// A datagram that is in flight, or that follows one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Record {
    pub(crate) marker: Option<u32>,
    /// The number of transmissions that were complete with this datagram.
    pub(crate) transmission: u64,
    sent: Time,
    /// The bytes in flight. They include those of earlier datagrams that were too short for a record.
    bytes: u64,
    size: DatagramSize,
    /// The number of unanswered polls, up to and including this datagram.
    polls: u8,
    has_arrived: bool,
}

/// What an echo has shown.
#[derive(Debug)]
pub(crate) struct Echo {
    pub(crate) round_trip: Duration,
    /// The numbers of the records that are lost, in ascending order.
    pub(crate) lost: Vec<u64>,
}

/// The bytes that a path has sent, and those whose fate it has learned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Fates {
    pub(super) sent: u32,
    pub(super) delivered: u32,
    pub(super) lost: u32,
}

impl Fates {
    pub(super) fn resolved(self) -> u64 {
        u64::from(self.delivered) + u64::from(self.lost)
    }

    pub(super) const fn add(&mut self, other: Self) {
        self.sent = self.sent.saturating_add(other.sent);
        self.delivered = self.delivered.saturating_add(other.delivered);
        self.lost = self.lost.saturating_add(other.lost);
    }
}

fn add_bytes(count: &mut u32, bytes: u64) {
    *count = count.saturating_add(u32::try_from(bytes).unwrap_or(u32::MAX));
}

/// The congestion state of the path to one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Path {
    /// The records have consecutive numbers, from `first_record`.
    records: VecDeque<Record>,
    first_record: u64,
    /// The record numbers that follow the latest marker, and the latest echoed one.
    marked_end: u64,
    echoed_end: u64,
    /// The record number that follows the latest datagram for which half of the window was in use.
    used_end: u64,

    /// The bytes of all records, plus `unrecorded`.
    in_flight: u64,
    /// The bytes since the latest record, and since the latest marker.
    unrecorded: u64,
    unmarked: u64,
    /// When the first of the `unrecorded` bytes was sent.
    unrecorded_since: Time,
    /// The number of complete transmissions. The caller identifies a transmission by this count.
    transmissions: u64,
    /// All transmissions up to this one have arrived or are lost.
    passed: u64,

    /// The number of polls since the last echo.
    polls: u8,
    /// The start of the current wait for the receiver: its last echo, or the first marker after that.
    progress_at: Time,
    echoed_at: Option<Time>,
    sent_at: Time,
    /// The time at which pacing allows the next datagram.
    resumes_at: Time,

    round_trip: RoundTrip,
    /// The round trip that is assumed until the first echo.
    expected_round_trip: Duration,
    window: Window,
    black_hole: BlackHoleDetector,
    /// What the uplink's budget has not counted yet, and when the latest lost datagram was sent.
    fates: Fates,
    lost_sent_at: Time,
}

/// The state of the path, as its caller sees it.
impl Path {
    pub(crate) fn is_full(&self) -> bool {
        self.in_flight >= self.window.in_flight_max()
    }

    /// Returns the bytes that may be sent in a round trip.
    pub(crate) fn window(&self) -> usize {
        usize::try_from(self.window.bytes()).unwrap_or(usize::MAX)
    }

    pub(crate) const fn is_half_full(&self) -> bool {
        self.in_flight * 2 >= self.window.bytes()
    }

    pub(crate) const fn awaits_marker_echo(&self) -> bool {
        self.marked_end > self.echoed_end
    }

    /// Whether a datagram with payloads may be sent.
    pub(crate) fn is_open(&self, now: Time) -> bool {
        !self.is_full() && now >= self.resumes_at
    }

    /// Whether so much is in flight that a missing acknowledgement is more likely delayed than lost.
    pub(crate) fn is_busy(&self) -> bool {
        self.in_flight > self.window.bytes().min(WINDOW_INITIAL) / 2 || self.window.queueing() > DELAY_MAX / 2
    }

    /// Whether the path has carried so little that its state may be dropped.
    pub(crate) const fn is_disposable(&self) -> bool {
        self.window.bytes() == WINDOW_INITIAL && self.long_losses() == 0 && !self.awaits_marker_echo()
    }

    /// Whether the path has not found its capacity yet, so that a backlog is probably temporary.
    pub(crate) fn is_ramping_up(&self) -> bool {
        self.window.is_doubling()
    }

    /// Returns the round trip without queueing, if it is known.
    pub(crate) const fn unloaded_round_trip(&self) -> Option<Duration> {
        self.window.base
    }

    /// Whether the latest long datagrams were lost, so that short ones should be tried.
    pub(crate) const fn may_drop_long_datagrams(&self) -> bool {
        self.black_hole.is_suspected()
    }

    /// Returns a count that changes when a long datagram is lost.
    pub(crate) const fn long_losses(&self) -> u8 {
        self.black_hole.long_lost
    }

    /// Whether the path delivers short datagrams, but no long ones.
    pub(crate) const fn drops_long_datagrams(&self) -> bool {
        self.black_hole.is_confirmed()
    }

    /// Returns the number of transmissions that were sent.
    pub(crate) const fn transmissions(&self) -> u64 {
        self.transmissions
    }

    /// Whether the transmission with this number has arrived or is lost. The first one has the number 1.
    pub(crate) const fn has_passed(&self, transmission: u64) -> bool {
        transmission <= self.passed
    }

    /// Returns the number of the oldest record whose fate is unknown.
    pub(crate) const fn first_record(&self) -> u64 {
        self.first_record
    }

    /// Returns the number of the record that will cover the bytes which are sent now.
    pub(crate) fn next_record(&self) -> u64 {
        self.first_record + self.records.len() as u64
    }

    pub(crate) const fn unmarked_bytes(&self) -> u64 {
        self.unmarked
    }

    /// Whether the window needs an echo to keep moving.
    pub(crate) fn needs_marker(&self) -> bool {
        let window = self.window.bytes();
        let spacing = (window / 8).max((window / 2).min(2 * SEGMENT));
        self.unmarked >= spacing || self.unmarked > 0 && self.is_full()
    }

    /// Returns how long this path has been waiting for the echo of a marker.
    pub(crate) const fn silence(&self, now: Time) -> Duration {
        if self.awaits_marker_echo() { now.since(self.progress_at) } else { Duration::ZERO }
    }

    pub(crate) fn has_recent_echo(&self, now: Time) -> bool {
        self.polls < OUTAGE_POLLS && self.echoed_at.is_some_and(|at| now.since(at) < SILENCE_MAX)
    }

    pub(crate) fn is_unreachable(&self, now: Time) -> bool {
        self.polls >= OUTAGE_POLLS
            && self.silence(now) >= (self.timeout() * 3).clamp(SILENCE_MAX, SILENCE_MAX * 2)
    }

    pub(crate) fn timeout(&self) -> Duration {
        // A steady round trip has no deviation, but the receiver may still delay an echo.
        let timeout = self.round_trip.timeout().unwrap_or(self.expected_round_trip * 2);
        timeout.max(self.round_trip.mean() * 5 / 4).max(POLL_MIN)
    }

    /// Returns when this path may next send data or a marker, unless a response arrives first. The caller
    /// must have data to send, or be waiting for a response.
    pub(crate) fn next_wake(&self, has_data: bool) -> Time {
        if has_data && !self.is_full() { self.resumes_at } else { self.poll_at() }
    }

    /// Returns when a poll may be sent. The interval doubles until an echo arrives.
    pub(crate) fn poll_at(&self) -> Time {
        if !self.awaits_marker_echo() {
            // The echo of an earlier poll could not show that an overtaken datagram is lost.
            let overtaken = self.records.front().filter(|_| self.first_record < self.echoed_end);
            return overtaken.map_or(Time::ZERO, |record| record.sent + self.reordering());
        }

        let index = (self.marked_end - 1).checked_sub(self.first_record);
        let marker = index.and_then(|index| self.records.get(usize::try_from(index).ok()?));
        let interval = Backoff::new(self.timeout(), POLL_MAX).nth((self.polls / 2).min(8));
        marker.map_or(Time::ZERO, |record| record.sent).max(self.progress_at) + interval
    }

    /// Returns by how much time a datagram may be overtaken without counting as lost (RFC 8985).
    fn reordering(&self) -> Duration {
        (self.round_trip.deviation() * 4).min(self.round_trip.mean()).min(DELAY_MAX)
    }
}

/// Sending.
impl Path {
    /// Initialises the round trip without queueing, if it is unknown. The first markers may overestimate it,
    /// because they can queue behind data for other members.
    pub(crate) fn seed_round_trip(&mut self, unloaded: impl FnOnce() -> Option<Duration>) {
        self.window.base = self.window.base.or_else(unloaded);
    }

    /// Sets a guess of the round trip, for the pacing and the polls before the first echo.
    pub(crate) fn expect_round_trip(&mut self, guess: impl FnOnce() -> Duration) {
        if self.expected_round_trip.is_zero() {
            self.expected_round_trip = guess();
        }
    }

    /// Counts bytes of a transmission.
    pub(crate) fn on_sent(&mut self, bytes: usize, now: Time) {
        let idle = now.since(self.sent_at.max(self.resumes_at).max(self.progress_at));
        if idle >= SILENCE_MAX {
            self.window.restart_after_idling(idle);
            self.polls = 0;
            self.clear_in_flight(0, now);
        }
        self.expire_unrecorded(now);

        let bytes = bytes as u64;
        add_bytes(&mut self.fates.sent, bytes);
        self.in_flight += bytes;
        self.unrecorded += bytes;
        self.unmarked += bytes;
        self.sent_at = now;
        if self.is_half_full() {
            self.used_end = self.next_record() + 1;
        }

        // Spread the data over the round trip, so that it does not overflow a short queue.
        let pause = self.window.time_for(bytes, self.expected_round_trip);
        self.resumes_at = (self.resumes_at.max(now - BURST_TIME) + pause).min(now + SILENCE_MAX);
    }

    /// Returns the bytes since the last call. Losses from before `since` are omitted.
    pub(super) fn take_fates(&mut self, since: Time) -> Fates {
        let fates = core::mem::take(&mut self.fates);
        if self.lost_sent_at < since { Fates { lost: 0, ..fates } } else { fates }
    }

    pub(super) fn pause_until(&mut self, time: Time) {
        self.resumes_at = self.resumes_at.max(time);
    }

    /// Stops counting short datagrams that have long left the network, so that a trickle costs no echoes. A
    /// reduced window needs those echoes to grow again.
    fn expire_unrecorded(&mut self, now: Time) {
        if now.since(self.unrecorded_since) >= SILENCE_MAX && self.window.bytes() >= WINDOW_INITIAL {
            self.in_flight -= self.unrecorded;
            self.unmarked -= core::mem::take(&mut self.unrecorded);
        }
        if self.unrecorded == 0 {
            self.unrecorded_since = now;
        }
    }

    /// Counts a transmission that was sent completely, or was cancelled.
    pub(crate) const fn on_transmitted(&mut self) {
        self.transmissions += 1;
    }

    /// Records a datagram with a marker.
    pub(crate) fn on_marker(&mut self, tag: u32, now: Time) {
        if !self.awaits_marker_echo() {
            self.progress_at = now;
        }
        if core::mem::take(&mut self.unmarked) == 0 {
            self.polls = self.polls.saturating_add(1);
        }

        self.record(Some(tag), now);
        self.marked_end = self.next_record();
    }

    /// Records a datagram whose arrival the echo of a later marker will report.
    pub(crate) fn on_unmarked(&mut self, now: Time) {
        self.record(None, now);
    }

    fn record(&mut self, marker: Option<u32>, now: Time) {
        if self.records.len() == RECORDS_MAX {
            self.remove_oldest();
        }

        self.records.push_back(Record {
            marker,
            transmission: self.transmissions,
            sent: now,
            bytes: core::mem::take(&mut self.unrecorded),
            size: DatagramSize::Unknown,
            polls: self.polls,
            has_arrived: false,
        });
    }

    fn remove_oldest(&mut self) {
        if let Some(record) = self.records.pop_front() {
            self.first_record += 1;
            self.in_flight -= record.bytes;
            self.passed = self.passed.max(record.transmission);
        }
    }

    /// Sets the size of the messages in the datagram that was just recorded.
    pub(crate) fn on_datagram(&mut self, len: usize, now: Time) {
        let is_inside = |record: &&mut Record| record.sent == now && record.size == DatagramSize::Unknown;
        for record in self.records.iter_mut().rev().take_while(is_inside) {
            record.size = DatagramSize::of(len);
        }
    }

    /// Gives up everything in flight, and restarts from a small window (RFC 9002, section 7.6).
    pub(crate) fn on_unreachable(&mut self, now: Time) {
        self.window.restart_after_outage();
        self.clear_in_flight(LATE_RECORDS_MAX, now);
    }

    /// Lifts all limits for the last messages before a leave, because no echo can arrive afterwards.
    pub(crate) fn open_for_leave(&mut self, now: Time) {
        self.window = Window::unlimited();
        self.resumes_at = now;
        self.clear_in_flight(0, now);
    }

    fn clear_in_flight(&mut self, kept_records: usize, now: Time) {
        while self.records.len() > kept_records {
            self.remove_oldest();
        }
        self.records.shrink_to_fit();
        for record in &mut self.records {
            record.bytes = 0;
        }

        self.in_flight = 0;
        self.unrecorded = 0;
        self.unmarked = 0;
        self.passed = self.transmissions;
        self.echoed_end = self.next_record();
        self.progress_at = now;
    }
}

/// Feedback.
impl Path {
    /// Handles an echo, or returns `None` if no marker has this tag. `has_arrived` is the receiver's report
    /// on the earlier datagrams, and `paths` the number of paths on which this node is sending.
    pub(crate) fn on_echo(
        &mut self,
        tag: u32,
        has_arrived: impl Fn(&Record) -> bool,
        paths: usize,
        now: Time,
    ) -> Option<Echo> {
        let index = self.records.iter().position(|record| record.marker == Some(tag))?;
        let echoed = self.records[index];
        let echoed_number = self.first_record + index as u64;
        let flight =
            Flight { bytes: self.in_flight, end: self.next_record(), paths: paths.max(1) as u64, now };

        // A repeated echo reports further arrivals, but is too late for a sample.
        let round_trip = now.since(echoed.sent);
        if !echoed.has_arrived {
            self.round_trip.measure_path(round_trip);
            self.window.on_round_trip(round_trip, echoed_number, flight);
        }

        // A late report also covers the data that the caller has given up, which may never have arrived.
        let recent = now - round_trip - self.timeout();
        for (record, number) in self.records.iter_mut().zip(self.first_record..=echoed_number) {
            if !record.has_arrived && (number == echoed_number || has_arrived(record)) {
                let usage = if number < self.used_end { Usage::Used } else { Usage::Underused };
                self.window.on_delivered(record.bytes, number, usage);
                add_bytes(&mut self.fates.delivered, if record.sent >= recent { record.bytes } else { 0 });
                self.in_flight -= core::mem::take(&mut record.bytes);
                record.has_arrived = true;
            }
        }

        let lost = self.resolve(&echoed, echoed_number, flight);
        self.window.try_finish_round(self.first_record, flight);
        self.echoed_end = self.echoed_end.max(echoed_number + 1);
        self.polls = 0;
        self.progress_at = now;
        self.echoed_at = Some(now);
        Some(Echo { round_trip, lost })
    }

    /// Removes the oldest records whose fate an echo has decided, and returns the numbers of the lost ones.
    fn resolve(&mut self, echoed: &Record, echoed_number: u64, flight: Flight) -> Vec<u64> {
        let ends_outage = echoed.polls.min(self.polls) >= OUTAGE_POLLS;
        let mut lost = Vec::new();

        while let Some(&record) = self.records.front() {
            let number = self.first_record;
            if record.has_arrived {
                self.black_hole.on_echoed(record.size);
            } else if number < echoed_number && record.sent + self.reordering() <= echoed.sent {
                self.black_hole.on_lost(record.size);
                lost.push(number);
                self.lost_sent_at = record.sent;
                add_bytes(&mut self.fates.lost, if ends_outage { 0 } else { record.bytes });

                // Neither an outage nor a sender that cannot fill its datagrams measures the capacity.
                if !ends_outage && record.size != DatagramSize::Tiny {
                    self.window.on_lost(record.bytes, flight);
                    if number < self.used_end {
                        self.window.drain_if_overflowing(number, self.round_trip.deviation(), flight);
                    }
                }
            } else {
                break;
            }
            self.remove_oldest();
        }
        lost
    }

    /// Keeps the window close to the bytes that the other side sends in a round trip (rule J1).
    pub(crate) fn match_reverse_traffic(&mut self, bytes: u64, paths: usize) {
        self.window.match_reverse_traffic(bytes, paths);
    }

    /// Checks the records, and that the window lets data pass.
    pub(crate) fn check(&self) {
        let recorded: u64 = self.records.iter().map(|record| record.bytes).sum();
        assert_eq!(recorded + self.unrecorded, self.in_flight, "the bytes in flight are recorded");
        assert!(self.records.len() <= RECORDS_MAX, "records are bounded");
        assert!(self.passed <= self.transmissions, "only sent data leaves the network");
        self.window.check();
    }
}

#[cfg(test)]
mod tests;
