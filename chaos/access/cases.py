"""Fixed scripts for the rules of readers.py. Most once lost or exposed data. Arguments name single cases."""

import sys
from concurrent.futures import ThreadPoolExecutor

from audience.users import Users
from own_cluster import own_cluster
from readers import play

# The bucket, and the steps. A step without a role is the owner's.
CASES = {
    "emptying_spares_versions_of_moved_files": "versioned: put p/x; put p/x; mv p/ q/; empty /",
    "emptying_spares_them_under_a_reused_name": "versioned: put p/x; put p/x; mv p/x p/y; put p/x; rm p/x; empty /",
    "emptying_spares_them_unversioned": "default: put p/x; put p/x; put p/y; mv p/x p/y; put p/x; rm p/x; empty /",
    "restore_spares_file_moved_over_another": "default: put p/x; put p/y; mark; mv p/x p/y; rewind /",
    "restore_spares_renamed_folder": "prefix-policy: put q/x; mark; writer mv q/ r/; rewind / delete",
    "restore_spares_renamed_folder_with_tags": "tag-policy: put q/x; mark; writer mv q/ r/; rewind r/ delete",
    "undo_of_replace_exposes_nothing": "default: put p/x; put p/y; link p/x; move p/x p/y; undo",
    "removed_writer_keeps_nothing": "prefix-policy: writer upload q/x; revoke / writer",
    "removed_writer_links_nothing": "prefix-policy: writer upload q/x; revoke / writer; writer link q/x",
    "removed_writer_reads_no_edit": "prefix-policy: writer upload q/x; revoke / writer; edit q/x",
    "saved_draft_stays_hidden": "tag-policy: put p/x draft; save p/x",
    "draft_stays_hidden_after_sed": "tag-policy: put p/x draft; sed p/x",
    "conflict_copy_of_draft_stays_hidden": "tag-policy: put p/x draft; clash p/x without-tags",
    "write_only_user_publishes_no_draft": "tag-policy: put p/x draft; overwrite p/x",
    "key_for_folder_reads_no_sibling": "default: put p/x; put pq/x; narrow p/",
    "restore_names_new_readers": "default: put p/x; rm p/; put p/y; share p/ viewer read; restore p/",
    "restore_names_new_links": "default: put p/x; rm p/; put p/y; link p/; restore p/",
    "undo_of_replace_names_new_readers": "default: put p/x; put q/x; move p/x q/x; share q/ viewer read; undo",
    "undo_of_move_names_new_readers": "default: put p/x; put p/y; move p/x q/x; share p/ viewer read; undo",
    "undo_of_delete_names_new_links": "default: put p/x; put p/y; delete p/x; link p/; undo",
    "rewind_names_links_to_moved_file": "default: put q/x; mark; put q/x; put p/y; link p/; mv q/x p/x; rewind p/",
    "unpublish_ends_file_that_was_left_out": "default: add p/ xy; add p/ x; unpublish 2",
    "unpublish_ends_renamed_folder": "default: put p/x; publish p/; mv p/ q/; unpublish 1",
    "purge_ends_listing": "default: put p/x; publish p/; purge p/",
    "rename_publishes_no_older_file": "publishing: put p/x; autopublish; mv p/x p/y",
    "rename_publishes_nothing_again": "publishing: autopublish; put p/x; unpublish p/x; mv p/x p/y",
    "restore_publishes_nothing_again": "publishing: autopublish; put p/x; unpublish p/x; rm p/x; restore p/x",
    "cid_outlives_move": "default: put p/x; put p/y; publish p/x; mv p/x p/y",
    "cid_outlives_save": "default: put p/x; publish p/x; save p/x",
}


def run_case(users, name):
    bucket, steps = CASES[name].split(": ")
    lines = [step if step.split()[0] in users.names else f"owner {step}" for step in steps.split("; ")]
    faults = play(users, bucket, lambda _: lines).values()
    details = "".join(f"\n            {fault.kind}: {fault.detail}" for fault in faults)
    print(f"  {'FAILED' if faults else 'ok':8}{name}{details}\n", end="")
    return bool(faults)


if __name__ == "__main__":
    if unknown := set(sys.argv[1:]) - set(CASES):
        sys.exit(f"no case {' '.join(unknown)}: there are {' '.join(CASES)}")
    with own_cluster(gateways=1), ThreadPoolExecutor(4) as pool:
        users = Users()
        sys.exit(any(list(pool.map(lambda name: run_case(users, name), sys.argv[1:] or CASES))))
