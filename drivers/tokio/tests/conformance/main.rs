//! One set of scenarios over real sockets on loopback, run on each driver and on a cluster of several drivers. The tests
//! use any free ports, and wait for conditions, never for a fixed time.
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

/// Defines one test for each scenario and each cluster. A scenario takes the kinds of three nodes.
macro_rules! conformance {
    ($($part:ident::$scenario:ident,)*) => {
        conformance!(@cluster udp [Udp, Udp, Udp] $($part::$scenario,)*);
        conformance!(@cluster tokio_one_thread [TokioOne, TokioOne, TokioOne] $($part::$scenario,)*);
        conformance!(@cluster tokio_many_threads [TokioMany, TokioMany, TokioMany] $($part::$scenario,)*);
        conformance!(@cluster mixed [Udp, TokioMany, TokioOne] $($part::$scenario,)*);
        conformance!(@cluster mixed_otherwise [TokioDedicated, Udp, TokioMany] $($part::$scenario,)*);
    };
    (@cluster $name:ident [$a:ident, $b:ident, $c:ident] $($part:ident::$scenario:ident,)*) => {
        mod $name {
            use crate::support::Kind;
            $(#[test]
            fn $scenario() {
                crate::$part::$scenario([Kind::$a, Kind::$b, Kind::$c]);
            })*
        }
    };
}

conformance! {
    lifecycle::members_see_each_other_and_their_metadata,
    lifecycle::a_call_of_the_handle_within_a_read_panics_and_stops_nothing,
    lifecycle::views_show_the_present_then_each_change_and_then_the_end,
    lifecycle::a_leave_and_a_crash_are_told_apart,
    lifecycle::a_node_that_does_not_run_refuses_and_no_call_hangs,
    lifecycle::a_member_that_is_removed_has_stopped_and_its_readers_end,
    lifecycle::a_leave_does_not_wait_for_a_host_name,
    lifecycle::a_stopped_node_frees_its_address,
    lifecycle::a_failed_start_names_the_reason,
    lifecycle::a_restarted_member_is_back_under_a_higher_epoch,
    lifecycle::a_journal_of_a_real_run_replays,
    lifecycle::a_slow_reader_blocks_nobody_and_is_told_what_it_missed,
    lifecycle::a_reader_that_panics_does_not_stop_the_node,
    panics::a_panic_on_the_thread_of_a_caller_stops_the_member,
    panics::a_panic_in_the_event_loop_stops_the_member,
    panics::a_panic_on_the_thread_of_the_disk_stops_the_member,
    readers::each_reader_of_notices_has_its_own_queue,
    readers::messages_of_one_topic_come_alone_and_tell_how_many_were_missed,
    readers::the_responses_to_a_query_come_from_every_member,
    readers::a_query_to_one_member_is_a_request_and_its_response,
    readers::live_views_share_unchanged_maps_and_hide_the_map_of_a_previous_process,
    handle::the_first_member_starts_and_the_others_join_through_it,
    handle::the_store_is_read_by_key_by_prefix_and_as_a_whole,
    handle::a_leader_resigns_and_stands_again,
    handle::a_member_that_leaves_for_good_takes_its_vote_with_it,
    handle::a_member_is_hidden_and_a_failed_one_is_explained_and_removed,
    locks::named_voters_grant_a_lock_to_one_handle_at_a_time,
    stopping::readers_end_only_after_the_last_write,
    stopping::a_leftover_handle_does_not_keep_the_port,
    stopping::debug_output_is_short_and_has_no_values,
    stopping::dropped_queries_free_their_slots_and_displace_no_unread_one,
    locks::acquire_returns_a_held_lock_or_the_reason,
    locks::each_local_user_of_a_name_has_its_own_ttl,
    locks::a_stop_sends_the_release_of_a_dropped_lock,
    locks::a_restart_cannot_declare_a_new_cluster,
    locks::a_leave_keeps_a_lock_until_its_handle_is_dropped,
    locks::a_lost_lock_blocks_its_name_only_for_its_time_to_stop,
    shards::shards_are_shared_and_move_only_when_their_owner_drops_them,
    shards::a_leave_drains_first_and_untaken_shards_do_not_delay_it,
    shards::a_set_has_one_handle_and_closes_with_its_last_clone,
    shards::an_isolated_owner_loses_its_shard_and_its_old_handle_stays_ended,
    shards::all_views_choose_the_same_owners,
    network::pings_and_traces,
    network::members_with_a_key_from_a_file_and_from_memory_are_one_group,
    network::a_flood_stops_no_timer_and_no_command,
    network::members_find_each_other_by_name_and_through_a_peers_file,
    network::an_id_in_use_is_noticed_through_a_host_name,
    network::ipv6_sockets_that_take_ipv4_use_one_form_of_an_address,
    network::members_over_ipv6,
    network::a_member_joins_through_a_service_address_that_leads_back_to_it,
    network::what_arrives_at_a_new_port_reaches_the_node,
    transport::a_memory_network_partitions_and_heals,
    transport::a_custom_socket_keeps_names_keys_and_the_state_directory,
    transport::a_custom_socket_refuses_multicast_and_other_addresses,
    transport::a_custom_socket_wakes_an_idle_node_and_stops_it_by_failing,
    transport::a_custom_socket_that_returns_only_errors_stops_the_node,
    multicast::a_group_is_received_and_the_answer_goes_to_the_senders_own_address,
    multicast::a_group_over_ipv6,
    multicast::a_group_on_the_nodes_own_port_needs_no_second_socket,
    multicast::members_that_know_only_a_group_find_each_other,
    multicast::a_group_that_cannot_be_used_fails_the_start,
    broadcast::every_member_delivers_once_including_the_origin,
    broadcast::a_long_payload_arrives_whole,
    broadcast::a_report_ends_with_all,
    broadcast::a_report_ends_in_time_and_names_who_is_missing,
    broadcast::a_broadcast_that_cannot_be_sent_is_refused,
    broadcast::a_flood_is_refused_as_busy_and_no_accepted_broadcast_is_missing,
    broadcast::a_slow_reader_of_broadcasts_catches_up,
    broadcast::every_preset_reaches_every_member,
    broadcast::one_datagram_to_a_group_reaches_every_member,
    restart::a_seen_set_kept_at_intervals_survives_a_crash,
    restart::a_seen_set_kept_at_intervals_is_complete_after_a_leave,
    restart::a_seen_set_kept_before_delivery_survives_a_crash,
    restart::without_a_seen_set_a_restart_delivers_again,
    restart::a_seen_set_without_a_state_directory_fails_the_start,
}
