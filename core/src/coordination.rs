//! The coordination layer: exclusion and linearizable state, which need a majority of the voters.

#[doc(alias("etcdctl", "operator"))]
pub mod admin;
#[doc(alias("failover", "split brain", "fencing token"))]
pub mod election;
pub(crate) mod explain;
#[doc(alias("fencing token", "mutex"))]
pub mod locks;
#[doc(alias("cas", "compare-and-set", "linearizable", "checkpoint"))]
pub mod registers;
#[doc(alias("rpc", "at most once"))]
pub mod requests;
#[doc(alias("sharding", "partitioning", "ownership"))]
pub mod shards;
