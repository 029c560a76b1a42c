//! The table of what people may try who mean harm, and what holds each row. Each entry stands for a class: when you find another
//! input of a class, add it where the others are. The scenario `s3` runs those that are written in Python.
//!
//! `chaos/repository-checks/tests/suite/abuse.rs` checks that the tests in this table exist.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

pub struct Row {
    pub number: u8,
    pub about: &'static str,
    /// At least three different inputs are tried on a cluster, by the [`Part`] of this suite that has the row.
    pub is_here: bool,
    /// Tests with three inputs or more, which `make test-all` runs.
    pub tests: &'static [&'static str],
}

const fn row(number: u8, about: &'static str, is_here: bool, tests: &'static [&'static str]) -> Row {
    Row { number, about, is_here, tests }
}

pub const ROWS: &[Row] = &[
    row(
        1,
        "access tokens without an algorithm or a signature",
        true,
        &[
            "metadata-server/service/src/handlers/users/login/forged.rs::no_other_algorithm_is_taken",
            "metadata-server/service/src/handlers/users/login/forged.rs::the_good_token_is_taken",
        ],
    ),
    row(
        2,
        "access tokens that are signed with the public key as a secret",
        true,
        &["metadata-server/service/src/handlers/users/login/forged.rs::the_public_key_is_no_secret"],
    ),
    row(
        3,
        "access tokens that name or bring a key of their own",
        true,
        &["metadata-server/service/src/handlers/users/login/forged.rs::a_header_cannot_choose_the_key"],
    ),
    row(
        4,
        "expired access tokens, those from the future, and clocks that are wrong",
        true,
        &[
            "metadata-server/service/src/handlers/users/login/forged.rs::the_time_of_the_state_decides",
            "metadata-server/service/src/handlers/users/login/tokens.rs::either_clock_ends_a_token_and_the_leeway_is_bounded",
            "metadata-server/raft/src/members/wall_clocks.rs::one_wrong_clock_decides_nothing",
        ],
    ),
    row(
        5,
        "good tokens of another cluster or for another purpose",
        true,
        &[
            "metadata-server/service/src/handlers/users/login/forged.rs::claims_must_be_those_of_this_cluster",
            "metadata-server/tests/servers/login.rs::a_session_from_its_beginning_to_its_end",
        ],
    ),
    row(
        6,
        "users who were removed, disabled or demoted, and credentials that were revoked",
        true,
        &["metadata-server/tests/servers/login.rs::every_member_refuses_an_ended_session_at_the_next_call"],
    ),
    row(
        7,
        "every route and method by everybody who may not call it",
        true,
        &["metadata-server/tests/servers/matrix.rs::every_operation_with_every_caller"],
    ),
    row(
        8,
        "fields that the caller may not set",
        true,
        &["metadata-server/tests/servers/login.rs::requests_of_strangers_are_small_and_strict"],
    ),
    row(
        9,
        "numbers below zero, beyond counting and beyond the end",
        true,
        &["metadata-server/tests/servers/rest.rs::bad_input_gets_a_problem_document_and_never_a_500"],
    ),
    row(
        10,
        "HTTP whose lengths and line ends do not add up",
        true,
        &[
            "metadata-server/tests/servers/rest_wire.rs::framing_that_does_not_add_up_ends_the_connection",
            "metadata-server/tests/servers/rest_wire.rs::a_bare_line_feed_ends_the_connection",
        ],
    ),
    row(11, "line ends and quotes in names and metadata", true, &[]),
    row(
        12,
        "JSON that is deep, long or has a field twice",
        true,
        &[
            "metadata-server/tests/servers/rest.rs::bad_input_gets_a_problem_document_and_never_a_500",
            "crates/transport/src/body_limits.rs::bodies_share_one_room_and_one_user_does_not_fill_it",
        ],
    ),
    row(13, "compressed bodies", true, &[]),
    row(
        14,
        "stored files that a browser would run",
        true,
        &["metadata-server/tests/servers/rest_docs.rs::pages"],
    ),
    row(
        15,
        "requests of pages from other origins",
        true,
        &[
            "metadata-server/tests/servers/rest_calls.rs::heads",
            "gateway/tests/suite/browsers.rs::pages_of_other_sites_may_do_what_the_rules_of_a_bucket_say",
            "gateway/src/cors/page.rs::credentials_are_for_sites_that_a_rule_names",
        ],
    ),
    row(
        16,
        "guessing of passwords and of user names",
        true,
        &[
            "metadata-server/tests/servers/login.rs::guessing_gets_slow_and_tells_nothing",
            "metadata-server/service/src/handlers/users/login/attempts.rs::an_address_that_tries_many_names_waits_too",
        ],
    ),
    row(
        17,
        "headers that claim another address",
        true,
        &[
            "metadata-server/tests/servers/login.rs::guessing_gets_slow_and_tells_nothing",
            "gateway/src/server/proxies.rs::only_what_a_trusted_proxy_has_written_counts",
        ],
    ),
    row(
        18,
        "webhooks that lead into the cluster's own network",
        true,
        &[
            "metadata-server/service/src/audit/webhook.rs::only_public_addresses_are_called",
            "metadata-server/service/src/audit/webhook.rs::a_name_that_also_leads_inside_is_refused",
            "metadata-server/service/src/audit/webhook.rs::addresses_that_will_not_do_are_refused_at_the_start",
            "metadata-server/service/src/audit/webhook.rs::one_request_and_the_status_of_its_answer",
        ],
    ),
    row(
        19,
        "metrics and what helps to find faults, without a credential",
        true,
        &["chunk-server/src/tests/membership.rs::metrics_are_for_servers"],
    ),
    row(
        20,
        "signed requests that were changed, or are too old",
        false,
        &["chaos/s3/abuse.py::changed_requests"],
    ),
    row(
        21,
        "requests with two signatures, or with none",
        false,
        &["chaos/s3/abuse.py::two_signatures_or_none"],
    ),
    row(
        22,
        "forms that are not what their policy says, or that nobody has signed",
        false,
        &[
            "crates/s3-protocol/src/post_policy.rs::a_form_has_what_the_policy_names_and_nothing_else",
            "metadata-server/service/src/handlers/gateway/decide.rs::a_form_gets_a_ticket_for_the_file_that_its_policy_allows",
            "gateway/tests/suite/browsers.rs::a_form_that_is_not_as_it_must_be_stores_nothing",
            "gateway/src/signed/form.rs::forms_that_are_cut_short_or_too_long_are_refused",
        ],
    ),
    row(
        23,
        "copies from sources that the caller may not read",
        false,
        &["chaos/s3/abuse.py::forbidden_sources"],
    ),
    row(24, "wrong parts, and multipart uploads of others", false, &["chaos/s3/abuse.py::wrong_parts"]),
    row(25, "headers that only a server may set", false, &["chaos/s3/abuse.py::internal_headers"]),
    row(26, "names that no bucket may have", false, &["chaos/s3/abuse.py::bucket_names"]),
    row(27, "lists with odd numbers, markers and delimiters", false, &["chaos/s3/abuse.py::odd_lists"]),
    row(
        28,
        "changes of locked versions, and locks that nobody can read",
        false,
        &["chaos/s3/abuse.py::locked_versions"],
    ),
    row(
        29,
        "servers with a wrong, foreign, expired or revoked certificate, or with none",
        true,
        &[
            "crates/transport/tests/suite/handshake.rs::a_foreign_authority_is_refused_by_both_sides",
            "crates/transport/tests/suite/handshake.rs::another_role_or_id_than_meant_is_refused_by_the_dialler",
            "crates/transport/tests/suite/handshake.rs::an_expired_certificate_is_refused",
            "crates/transport/tests/suite/handshake.rs::a_revoked_certificate_counts_no_more_on_either_side",
            "metadata-server/tests/servers/access.rs::nodes_speak_for_themselves_alone",
        ],
    ),
    row(
        30,
        "servers that are started without good keys",
        true,
        &[
            "chunk-server/tests/program.rs::it_refuses_what_an_operator_got_wrong",
            "metadata-server/service/src/keyring.rs::reads_only_a_private_well_formed_file",
            "metadata-server/service/src/keyring.rs::the_newest_key_must_not_be_zeros",
            "crates/server-kit/src/secret_file.rs::what_is_not_a_key_file_is_refused",
        ],
    ),
    row(
        31,
        "gRPC messages that are too long, cut short, compressed, or have millions of fields",
        true,
        &[
            "metadata-server/tests/servers/rest_wire.rs::a_message_that_cannot_be_read_is_the_callers_fault",
            "proto/src/codec.rs::nothing_hides_elements_from_the_count",
            "chunk-server/src/server/first_message.rs::nothing_long_is_waited_for",
        ],
    ),
    row(
        32,
        "plaintext, old TLS, and handshakes that do not go on",
        true,
        &[
            "crates/transport/tests/suite/handshake.rs::plaintext_silence_and_old_tls_leave_the_server_alive",
            "crates/transport/tests/suite/handshake.rs::a_client_without_alpn_speaks_http1",
        ],
    ),
    row(
        33,
        "calls to chunk servers with no grant, a forged one, or one for something else",
        true,
        &[
            "chunk-server/src/tests/put.rs::grants_that_are_forged_foreign_expired_or_used_up_are_refused",
            "chunk-server/src/tests/get.rs::a_grant_opens_only_the_chunks_it_lists",
            "chunk-server/src/tests/control.rs::only_metadata_servers_give_orders",
        ],
    ),
    row(
        34,
        "changed files of a chunk server, and links and pipes in their place",
        true,
        &[
            "chunk-server/src/store/segment/rot_tests.rs::one_flipped_byte_anywhere",
            "chunk-server/src/store/segment/rot_tests.rs::files_cut_short_or_grown",
            "chunk-server/src/store/segment/rot_tests.rs::records_inside_a_chunk_are_not_records",
            "chunk-server/src/store/disk.rs::links_pipes_and_taken_names_are_refused",
            "crates/chunk-format/src/record.rs::lengths_no_chunk_has_are_refused",
            "crates/server-kit/src/secret_file.rs::only_the_owner_may_read_a_key",
        ],
    ),
    row(
        35,
        "wrong and missing master keys, and keys where others can read them",
        true,
        &[
            "metadata-server/service/src/keyring.rs::a_wrapped_secret_opens_only_under_its_id_and_master",
            "metadata-server/service/src/keyring.rs::reads_only_a_private_well_formed_file",
            "crates/server-kit/src/hardening.rs::hardened_means_no_core_and_no_reader",
        ],
    ),
    row(
        36,
        "changed audit logs, and names that look like records",
        true,
        &[
            "metadata-server/service/src/audit/file.rs::damage_is_named_with_its_place",
            "metadata-server/service/src/audit/file.rs::a_log_that_was_written_again_leaves_a_trace",
            "dfsctl/src/audit/record.rs::a_record_is_one_line_whatever_its_names_are",
        ],
    ),
    row(
        37,
        "key files, backups and exports",
        true,
        &["crates/atomic-file/src/lib.rs::the_mode_is_what_was_asked_and_leftovers_do_no_harm"],
    ),
    row(38, "dependencies with known weaknesses, from elsewhere, or with other licences", false, &[]),
    row(
        39,
        "share links that are guessed or have ended, and files beside what was shared",
        false,
        &[
            "metadata-server/tests/servers/links.rs::a_link_opens_one_folder_until_it_is_taken_back",
            "metadata-server/tests/servers/links.rs::passwords_and_limits_hold",
            "gateway/tests/suite/links.rs::visitors_who_never_read_do_not_stop_users",
            "gateway/src/web/links/names.rs::no_name_leads_out_of_the_folder",
            "gateway/src/web/links/pages.rs::names_are_text_and_nothing_else",
        ],
    ),
    row(
        40,
        "published files that are not what their CID says, and readers who take more than others can spare",
        false,
        &[
            "ipfs/content/tests/suite/content.rs::a_publisher_who_lies_harms_nobody",
            "ipfs/content/tests/suite/content.rs::one_publisher_cannot_hide_what_another_one_has_published",
            "metadata-server/core/src/ops/published_data_tests.rs::nobody_hides_a_block_of_another_one_behind_many_lies",
            "ipfs/content/src/folder.rs::folders_without_entries_end_soon",
            "ipfs/content/src/foreign.rs::a_file_that_lies_about_its_parts_ends_there",
            "gateway/tests/suite/ipfs.rs::readers_who_never_read_do_not_stop_users",
            "gateway/src/web/ipfs/address.rs::links_to_a_folder_stay_on_the_site",
            "gateway/src/web/ipfs/tar.rs::links_stay_in_the_archive",
        ],
    ),
    row(
        41,
        "change feeds and notification targets that the caller may not use",
        false,
        &[
            "chaos/events/streams.py::bad_requests_are_refused",
            "chaos/events/streams.py::rights_are_checked_at_delivery",
            "chaos/events/streams.py::a_policy_for_one_level_gives_no_feed",
            "chaos/events/webhooks.py::users_name_only_targets_of_their_groups",
        ],
    ),
    row(
        42,
        "tokens and callbacks of identity providers that are forged or replayed, and stretched temporary credentials",
        false,
        &[
            "chaos/sso/checks.py::forged_tokens_prove_nobody",
            "chaos/sso/checks.py::a_callback_belongs_to_one_login",
            "chaos/sso/checks.py::names_and_unmapped_groups_give_no_rights",
            "chaos/sso/checks.py::temporary_credentials_cannot_be_stretched",
            "metadata-server/core/src/ops/identity_tests.rs::a_name_never_leads_into_the_account_of_another_identity",
        ],
    ),
    row(
        43,
        "other pages, hostile names and uploaded code in the web console, and its routes without the right",
        false,
        &[
            "gateway/src/console/guard.rs::requests_of_other_pages_are_refused",
            "gateway/src/console/site.rs::only_the_consoles_own_host_has_an_origin",
            "gateway/src/console/content.rs::stored_headers_cannot_make_a_file_active",
            "gateway/src/console/codes.rs::a_code_works_once_and_not_for_long",
            "gateway/src/console/relay.rs::no_relayed_method_returns_a_chunk_secret",
        ],
    ),
    row(
        44,
        "foreign, malformed and replayed PubSub messages, and WebSocket addresses that a peer names",
        false,
        &[
            "ipfs/bridge/src/pubsub/mod.rs::only_fresh_messages_of_configured_publishers_pass",
            "ipfs/bridge/src/pubsub/mod.rs::a_message_has_cids_and_nothing_else",
            "ipfs/bridge/tests/exchange.rs::a_websocket_address_is_never_dialed",
        ],
    ),
];

/// The two scenarios of this suite.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The scenario `abuse` sends requests to running servers.
    Requests,
    /// The scenario `abuse-starts` starts servers with bad keys, files and settings.
    Starts,
}

impl Part {
    fn of(row: u8) -> Self {
        if matches!(row, 18 | 30 | 34 | 35) { Self::Starts } else { Self::Requests }
    }
}

/// Rows that the clusters of this suite cannot try: why not, and the scenarios that try them, or a part of them, on
/// clusters of their own.
const ELSEWHERE: &[(u8, &str, &[&str])] = &[
    (38, "it is about the build: `make lint` and `make test-abuse` run cargo-deny", &[]),
    (39, "it needs gateways", &["share-links"]),
    (40, "it needs gateways", &["ipfs-strangers"]),
    (41, "it needs gateways", &["events-streams", "events-webhooks"]),
    (42, "it needs identity providers", &["sso-checks", "sso-providers"]),
    (43, "it needs a browser", &["console-abuse"]),
    (44, "it needs a bridge to IPFS", &["ipfs-pubsub"]),
];

/// `tried` says how many inputs of each row this part has tried.
pub fn are_held(part: Part, tried: &BTreeMap<u8, usize>) -> Result<()> {
    for Row { number, about, is_here, tests } in ROWS.iter().filter(|row| Part::of(row.number) == part) {
        let count = tried.get(number).copied().unwrap_or_default();
        ensure!((count >= 3) == *is_here, "row {number}, {about}: {count} inputs were tried");
        println!("  {number:>2}. {about}: {count} inputs here, {} tests elsewhere", tests.len());
        if let Some((_, why, scenarios)) = ELSEWHERE.iter().find(|(row, ..)| row == number) {
            println!("      It is not tried here, because {why}.");
            for name in *scenarios {
                println!("      See `chaos run {name}`.");
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SCENARIOS;

    /// Most rows were once held only by tests of one server, and nothing said why.
    #[test]
    fn a_row_that_is_not_tried_here_says_why() {
        let others = ROWS.iter().filter(|row| !row.is_here && !(20..=28).contains(&row.number));
        let explained: Vec<u8> = ELSEWHERE.iter().map(|(number, ..)| *number).collect();
        assert_eq!(others.map(|row| row.number).collect::<Vec<_>>(), explained);
        for name in ELSEWHERE.iter().flat_map(|(_, _, scenarios)| *scenarios) {
            assert!(SCENARIOS.iter().any(|scenario| scenario.name == *name), "{name}");
        }
    }

    #[test]
    fn every_row_stands_once_and_is_held() {
        let numbers: Vec<u8> = ROWS.iter().map(|row| row.number).collect();
        assert_eq!(numbers, (1..=44).collect::<Vec<_>>());
        // cargo-deny holds row 38.
        assert!(ROWS.iter().all(|row| row.is_here || !row.tests.is_empty() || row.number == 38));
    }
}
