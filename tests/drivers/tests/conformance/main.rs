//! Conformance scenarios over real loopback sockets. Each runs on every driver and on mixed clusters. The
//! tests bind free ports, and wait for conditions instead of fixed times.
#![expect(clippy::std_instead_of_core, reason = "a test is built on std")]

mod broadcast;
mod certificates;
mod handle;
mod lifecycle;
mod locks;
mod monitoring;
mod multicast;
mod network;
mod panics;
mod readers;
mod registers;
mod requests;
mod restart;
mod runtime;
mod schedule;
mod shards;
mod stopping;
mod store;
mod support;
mod tasks;
mod tcp;
mod tls;
mod tls_files;
mod transport;
mod turmoil;
mod updates;
mod voters;
mod watches;

/// Defines one test for each scenario and each combination of drivers. A scenario is a function whose
/// argument gives the drivers of its three nodes. The first two combinations cover both drivers, so the others
/// are left to the deep run. The scenarios before the semicolon also run over TCP and TLS.
macro_rules! conformance {
    ($($module:ident::$scenario:ident,)* ; $($udp_module:ident::$udp_scenario:ident,)*) => {
        conformance!(@udp $($module::$scenario,)* $($udp_module::$udp_scenario,)*);
        conformance!(@cluster over_tcp true tcp [Udp, TokioMany, TokioOne] $($module::$scenario,)*);
        conformance!(@cluster over_tls true tls [TokioDedicated, Udp, TokioMany] $($module::$scenario,)*);
    };
    (@udp $($scenarios:tt)*) => {
        conformance!(@cluster udp false udp [Udp, Udp, Udp] $($scenarios)*);
        conformance!(@cluster mixed_dedicated false udp [TokioDedicated, Udp, TokioMany] $($scenarios)*);
        conformance!(@cluster tokio_one_thread true udp [TokioOne, TokioOne, TokioOne] $($scenarios)*);
        conformance!(@cluster tokio_many_threads true udp [TokioMany, TokioMany, TokioMany] $($scenarios)*);
        conformance!(@cluster mixed true udp [Udp, TokioMany, TokioOne] $($scenarios)*);
    };
    (
        @cluster $name:ident $is_long:tt $transport:ident [$a:ident, $b:ident, $c:ident]
        $($module:ident::$scenario:ident,)*
    ) => {
        mod $name {
            use crate::support::DriverKind;
            $(#[test]
            #[cfg_attr($is_long, ignore = "long")]
            fn $scenario() {
                crate::certificates::over(stringify!($transport), || {
                    crate::$module::$scenario([DriverKind::$a, DriverKind::$b, DriverKind::$c]);
                });
            })*
        }
    };
}

conformance! {
    lifecycle::members_see_each_other_and_their_metadata,
    lifecycle::calling_the_handle_inside_a_read_closure_panics,
    lifecycle::a_view_subscription_follows_the_membership_until_the_node_stops,
    lifecycle::members_distinguish_a_leave_from_a_crash,
    lifecycle::idle_or_stopped_node_rejects_calls_without_blocking,
    lifecycle::a_member_stops_when_it_is_removed,
    lifecycle::leave_does_not_wait_for_dns,
    lifecycle::stopped_node_releases_its_address,
    lifecycle::a_failed_start_reports_its_cause,
    lifecycle::restarted_member_rejoins_with_higher_epoch,
    lifecycle::the_journal_of_a_real_run_can_be_replayed,
    lifecycle::a_slow_reader_is_told_that_it_missed_notices,
    lifecycle::panic_in_read_closure_does_not_stop_the_node,
    panics::panic_on_caller_thread_stops_the_member,
    panics::panic_in_event_loop_stops_the_member,
    panics::panic_on_disk_thread_stops_the_member,
    readers::each_reader_of_notices_has_its_own_queue,
    readers::a_message_subscription_receives_only_its_topic,
    readers::query_collects_responses_from_all_members,
    readers::direct_query_awaits_only_its_target,
    readers::a_live_view_omits_values_written_before_a_member_restarted,
    handle::a_second_member_joins_the_cluster_that_the_first_member_started,
    handle::member_maps_are_readable_by_key_prefix_and_snapshot,
    handle::a_leader_can_be_reelected_after_resigning,
    handle::a_member_that_leaves_permanently_stops_being_a_voter,
    handle::a_member_can_be_vetoed_or_removed_through_the_handle,
    voters::a_voter_change_needs_no_retry_for_the_responses,
    voters::a_follower_changes_the_voters_through_the_leader,
    voters::a_voter_change_just_after_a_crash_is_refused,
    voters::a_member_keeps_its_vote_if_the_removal_times_out,
    locks::a_lock_has_only_one_holder_at_a_time,
    locks::a_lock_waiter_that_gives_up_leaves_its_turn_to_the_next_local_one,
    stopping::a_stop_or_a_drop_persists_the_delayed_writes,
    stopping::a_voter_with_a_state_directory_stores_its_votes,
    stopping::subscriptions_end_only_after_the_last_disk_write,
    stopping::stopping_releases_the_port_even_if_a_handle_still_exists,
    stopping::debug_output_omits_stored_values,
    stopping::abandoned_queries_do_not_evict_a_query_still_in_use,
    locks::a_lock_waiter_requests_again_after_its_domain_was_inactive,
    locks::acquire_succeeds_only_once_the_lock_is_held,
    locks::lock_is_free_on_every_member_once_its_release_returns,
    locks::each_local_lock_user_has_its_own_ttl,
    locks::the_time_to_stop_follows_a_shorter_lease_of_the_voters,
    locks::a_pending_lock_release_is_sent_when_the_node_stops,
    locks::the_new_cluster_option_is_rejected_after_a_restart,
    locks::a_leaving_member_keeps_a_lock_until_the_lock_handle_is_dropped,
    locks::a_lost_lock_eventually_passes_to_the_next_local_waiter,
    registers::a_queued_register_request_times_out_without_a_leader,
    registers::a_register_handle_shortens_the_timeout_of_a_queued_request,
    registers::an_update_that_always_conflicts_ends_without_a_change,
    registers::stopping_fails_the_waiting_register_requests,
    registers::registers_are_restored_from_the_state_directory_and_the_journal,
    network::a_ping_measures_the_round_trip_time,
    network::key_from_file_and_key_from_memory_interoperate,
    network::members_join_by_dns_name_and_by_peers_file,
    network::duplicate_id_is_detected_through_dns_seed,
    network::dual_stack_socket_reports_plain_ipv4_addresses,
    network::members_communicate_over_ipv6,
    broadcast::every_member_including_the_sender_delivers_a_broadcast_once,
    broadcast::large_payload_arrives_intact,
    broadcast::delivery_is_reported_first_for_a_majority_then_for_all_members,
    broadcast::a_delivery_report_lists_the_missing_members_after_a_timeout,
    broadcast::a_broadcast_that_cannot_be_sent_is_rejected_with_the_reason,
    broadcast::no_accepted_broadcast_is_lost_when_the_send_queue_is_full,
    broadcast::lagging_reader_catches_up_from_recent_broadcasts,
    broadcast::a_broadcast_reaches_every_member_with_every_preset,
    restart::saving_broadcast_ids_periodically_prevents_duplicates_after_a_crash,
    restart::leaving_persists_the_ids_of_delivered_broadcasts,
    restart::saving_broadcast_ids_before_delivery_prevents_duplicates_after_a_crash,
    restart::without_persistence_a_restarted_member_delivers_broadcasts_again,
    restart::persisting_the_ids_of_delivered_broadcasts_requires_a_state_directory,
    ;
    // These need UDP, or bring their own sockets.
    restart::a_flush_stores_the_map_before_it_returns,
    shards::shard_moves_only_after_its_owner_drops_it,
    shards::a_leave_does_not_wait_for_shards_that_the_application_never_took,
    shards::a_shard_set_stays_open_until_its_last_handle_is_dropped,
    shards::the_handle_of_a_shard_lost_in_a_partition_stays_invalid,
    shards::all_views_choose_the_same_owners,
    tasks::a_task_that_returns_early_is_restarted_with_a_backoff,
    requests::concurrent_requests_are_in_flight_together,
    requests::each_request_is_handled_once_during_hand_overs,
    requests::a_failed_request_tells_whether_it_may_have_been_handled,
    requests::a_task_learns_the_deadline_and_the_end_of_its_request,
    monitoring::readiness_and_metrics_follow_the_member,
    monitoring::a_removed_member_reports_why_it_has_stopped,
    registers::concurrent_register_updates_lose_no_increment,
    registers::register_writes_beyond_the_limit_take_effect,
    registers::dropped_register_writes_are_withdrawn_from_the_queue,
    network::datagram_flood_does_not_starve_timers_or_commands,
    network::a_member_can_join_through_a_load_balancer_that_loops_back,
    network::reply_to_temporary_port_reaches_the_node,
    transport::a_cluster_recovers_from_a_partition_of_the_memory_network,
    transport::custom_socket_works_with_dns_encryption_and_state_directory,
    transport::custom_socket_rejects_multicast_and_mismatched_addresses,
    transport::an_idle_node_stops_when_its_custom_socket_fails,
    transport::persistent_read_errors_stop_the_node,
    multicast::multicast_ping_is_acknowledged_by_unicast,
    multicast::multicast_works_over_ipv6,
    multicast::main_socket_receives_multicast_on_its_own_port,
    multicast::members_discover_each_other_by_multicast,
    multicast::unusable_multicast_group_fails_the_start,
    broadcast::one_multicast_datagram_reaches_every_member,
}
