//! The reads that have run, but whose long results are missing (rule I17).
//!
//! They wait outside the window, so they delay no other request. Each keeps its deadline, and runs again if its
//! result cannot arrive.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::Serialize;

use super::env::{Env, RetryTimer};
use super::list::ListReader;
use super::pending::PendingRequest;
use super::transfer::{Download, Fetched};

/// A former leader may finish a download, unless it is silent for this many response timeouts.
const FORMER_LEADER_TIMEOUTS: u32 = 4;

/// What a read needs next.
pub(super) enum Next {
    Send(PendingRequest),
    Expire(PendingRequest),
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct LongResults {
    downloads: Vec<(PendingRequest, Download, ListReader)>,
    /// The reads that must run again. One does so for each long result that arrives, and one at each retry.
    deferred: VecDeque<PendingRequest>,
    arrivals: usize,
    retry: RetryTimer,
}

impl LongResults {
    pub(super) fn len(&self) -> usize {
        self.downloads.len() + self.deferred.len()
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = &PendingRequest> {
        self.downloads.iter().map(|(pending, ..)| pending).chain(&self.deferred)
    }

    pub(super) fn downloads(&mut self) -> impl Iterator<Item = &mut Download> {
        self.downloads.iter_mut().map(|(_, download, _)| download)
    }

    pub(super) const fn is_downloading(&self) -> bool {
        !self.downloads.is_empty()
    }

    pub(super) fn download(&mut self, mut pending: PendingRequest, download: Download) {
        pending.transferred_parts.get_or_insert(0);
        self.downloads.push((pending, download, ListReader::default()));
    }

    pub(super) fn defer(&mut self, mut pending: PendingRequest) {
        pending.transferred_parts.get_or_insert(0);
        pending.span = None;
        self.deferred.push_back(pending);
    }

    /// Records that a long result has freed its room at the leader.
    pub(super) fn on_arrived(&mut self) {
        self.arrivals += 1;
        self.retry_now();
    }

    pub(super) fn retry_now(&mut self) {
        self.retry = RetryTimer::default();
    }

    pub(super) fn cancel(&mut self, id: u64) {
        self.downloads.retain(|(pending, ..)| pending.id != id);
        self.deferred.retain(|pending| pending.id != id);
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = PendingRequest> + use<> {
        let Self { downloads, deferred, .. } = core::mem::take(self);
        downloads.into_iter().map(|(pending, ..)| pending).chain(deferred)
    }

    /// Reports the complete downloads, and returns the reads that need the client.
    pub(super) fn step(&mut self, env: &mut Env<'_>) -> Vec<Next> {
        let mut next = Vec::new();
        for (pending, download, rows) in core::mem::take(&mut self.downloads) {
            next.extend(self.continue_download(pending, download, rows, env).map(Next::Expire));
        }

        while let Some(index) =
            self.deferred.iter().position(|pending| env.poll_deadline(pending.awaited_until()))
        {
            next.extend(self.deferred.remove(index).map(Next::Expire));
        }

        let mut count = core::mem::take(&mut self.arrivals);
        if self.deferred.len() > count && self.retry.next_attempt(env).is_some() {
            count += 1;
        }
        next.extend(self.deferred.drain(..count.min(self.deferred.len())).map(Next::Send));
        next
    }

    /// Returns the read if its time has run out.
    fn continue_download(
        &mut self,
        mut pending: PendingRequest,
        mut download: Download,
        mut rows: ListReader,
        env: &mut Env<'_>,
    ) -> Option<PendingRequest> {
        match download.poll(env) {
            Fetched::Piece(bytes) if rows.push(&bytes).is_some() => {}
            Fetched::End(bytes) => {
                if let Some(rows) = rows.push(&bytes).and_then(|()| rows.finish()) {
                    pending.report_rows(rows, env);
                    self.on_arrived();
                } else {
                    self.defer(pending);
                }
                return None;
            }
            Fetched::Piece(_) | Fetched::Failed => {
                self.defer(pending);
                return None;
            }
        }

        pending.on_downloaded(download.received_parts(), env);
        if env.poll_deadline(pending.awaited_until()) {
            download.cancel(env);
            return Some(pending);
        }

        let has_successor = env.leader.is_some_and(|(leader, _)| leader != download.source);
        if has_successor
            && env.poll_deadline(download.progress_at + env.response_timeout * FORMER_LEADER_TIMEOUTS)
        {
            self.defer(pending);
        } else {
            self.downloads.push((pending, download, rows));
        }
        None
    }
}
