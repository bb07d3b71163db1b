//! The queues and snapshots through which an application follows its node.

pub(crate) mod follow;
pub(crate) mod messages;
pub(crate) mod notices;
pub(crate) mod readers;
pub(crate) mod responses;
pub(crate) mod view;
