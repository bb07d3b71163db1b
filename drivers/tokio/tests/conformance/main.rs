//! Conformance scenarios over real loopback sockets. Each runs on every driver and on mixed clusters. The
//! tests bind free ports, and wait for conditions instead of fixed times.
#![expect(clippy::std_instead_of_core, reason = "a test is built on std")]

mod broadcast;
mod handle;
mod lifecycle;
mod locks;
mod multicast;
mod network;
mod panics;
mod readers;
mod restart;
mod shards;
mod stopping;
mod support;
mod tcp;
mod transport;

/// Defines one test for each scenario and each combination of drivers. A scenario is a function whose
/// argument gives the drivers of its three nodes.
macro_rules! conformance {
    ($($module:ident::$scenario:ident,)*) => {
        conformance!(@cluster udp [Udp, Udp, Udp] $($module::$scenario,)*);
        conformance!(@cluster tokio_one_thread [TokioOne, TokioOne, TokioOne] $($module::$scenario,)*);
        conformance!(@cluster tokio_many_threads [TokioMany, TokioMany, TokioMany] $($module::$scenario,)*);
        conformance!(@cluster mixed [Udp, TokioMany, TokioOne] $($module::$scenario,)*);
        conformance!(@cluster mixed_dedicated [TokioDedicated, Udp, TokioMany] $($module::$scenario,)*);
    };
    (@cluster $name:ident [$a:ident, $b:ident, $c:ident] $($module:ident::$scenario:ident,)*) => {
        mod $name {
            use crate::support::DriverKind;
            $(#[test]
            fn $scenario() {
                crate::$module::$scenario([DriverKind::$a, DriverKind::$b, DriverKind::$c]);
            })*
        }
    };
}

conformance! {
    lifecycle::members_see_each_other_and_their_metadata,
    lifecycle::reentrant_call_in_read_panics_without_stopping_the_node,
    lifecycle::views_yield_current_state_and_changes_until_the_node_stops,
    lifecycle::leave_is_reported_as_left_and_crash_as_down,
    lifecycle::idle_or_stopped_node_rejects_calls_without_blocking,
    lifecycle::removed_member_stops_and_closes_its_subscriptions,
    lifecycle::leave_does_not_wait_for_dns,
    lifecycle::stopped_node_releases_its_address,
    lifecycle::start_errors_name_their_cause,
    lifecycle::restarted_member_rejoins_with_higher_epoch,
    lifecycle::journal_of_real_run_replays,
    lifecycle::slow_reader_gets_lag_notice_without_blocking_the_node,
    lifecycle::panic_in_read_closure_does_not_stop_the_node,
    panics::panic_on_caller_thread_stops_the_member,
    panics::panic_in_event_loop_stops_the_member,
    panics::panic_on_disk_thread_stops_the_member,
    readers::each_reader_of_notices_has_its_own_queue,
    readers::message_subscription_filters_by_topic_and_counts_missed,
    readers::query_collects_responses_from_all_members,
    readers::direct_query_awaits_only_its_target,
    readers::live_views_share_unchanged_maps_and_hide_maps_of_previous_boots,
    handle::first_member_starts_cluster_and_second_joins,
    handle::member_maps_are_readable_by_key_prefix_and_snapshot,
    handle::leader_resigns_and_is_reelected,
    handle::permanent_leave_removes_the_vote,
    handle::handle_vetoes_explains_and_removes_members,
    locks::named_voters_grant_a_lock_to_one_handle_at_a_time,
    stopping::subscriptions_end_only_after_the_last_disk_write,
    stopping::stop_releases_port_while_a_handle_exists,
    stopping::debug_output_is_short_and_has_no_values,
    stopping::dropped_queries_are_evicted_but_unread_queries_are_kept,
    locks::acquire_returns_held_lock_or_timeout_or_stop_error,
    locks::each_local_lock_user_has_its_own_ttl,
    locks::stop_sends_pending_lock_release,
    locks::new_cluster_is_rejected_after_restart,
    locks::leave_keeps_lock_until_its_handle_is_dropped,
    locks::lost_lock_blocks_local_waiters_only_for_the_grace_period,
    shards::shard_moves_only_after_its_owner_drops_it,
    shards::leave_drains_shards_without_waiting_for_untaken_ones,
    shards::shard_set_opens_once_and_closes_with_its_last_clone,
    shards::isolated_owner_loses_shard_and_old_handle_stays_invalid,
    shards::all_views_choose_the_same_owners,
    network::ping_measures_round_trip_and_appears_in_trace,
    network::key_from_file_and_key_from_memory_interoperate,
    network::datagram_flood_does_not_starve_timers_or_commands,
    network::members_join_by_dns_name_and_by_peers_file,
    network::duplicate_id_is_detected_through_dns_seed,
    network::dual_stack_socket_reports_plain_ipv4_addresses,
    network::members_join_and_ping_over_ipv6,
    network::member_joins_through_load_balancer_that_routes_to_itself,
    network::reply_to_temporary_port_reaches_the_node,
    transport::memory_network_partitions_and_heals,
    transport::custom_socket_works_with_dns_encryption_and_state_directory,
    transport::custom_socket_rejects_multicast_and_mismatched_addresses,
    transport::custom_socket_wakes_idle_node_and_its_failure_stops_the_node,
    transport::persistent_read_errors_stop_the_node,
    multicast::multicast_ping_is_acknowledged_by_unicast,
    multicast::multicast_works_over_ipv6,
    multicast::main_socket_receives_multicast_on_its_own_port,
    multicast::members_discover_each_other_by_multicast,
    multicast::unusable_multicast_group_fails_the_start,
    broadcast::every_member_delivers_once_including_the_origin,
    broadcast::large_payload_arrives_intact,
    broadcast::delivery_report_reaches_majority_then_all,
    broadcast::delivery_report_times_out_and_lists_missing_members,
    broadcast::invalid_or_untimely_broadcast_is_rejected,
    broadcast::full_send_queue_rejects_broadcasts_and_loses_no_accepted_ones,
    broadcast::lagging_reader_catches_up_from_recent_broadcasts,
    broadcast::every_preset_reaches_every_member,
    broadcast::one_multicast_datagram_reaches_every_member,
    restart::periodically_persisted_seen_set_survives_crash,
    restart::leave_flushes_the_seen_set,
    restart::seen_set_persisted_before_delivery_survives_crash,
    restart::restart_without_seen_set_redelivers_broadcasts,
    restart::persisted_seen_set_requires_state_directory,
}
