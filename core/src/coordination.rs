//! The coordination layer: exclusion and linearizable state, which need a majority of the voters.

#[doc(alias("failover", "split brain", "fencing token"))]
pub mod election;
#[doc(alias("fencing token", "mutex"))]
pub mod locks;
#[doc(alias("cas", "compare-and-set", "linearizable", "checkpoint"))]
pub mod registers;
#[doc(alias("rpc", "at most once"))]
pub mod requests;
#[doc(alias("sharding", "partitioning", "ownership"))]
pub mod shards;
