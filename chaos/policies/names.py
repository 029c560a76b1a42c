"""The names that scripts use. There are few, so that policies and calls often meet."""

BUCKETS = ["plain", "versioned", "locked"]
LATER_BUCKETS = ["later", "later-too"]
# The clusters. One imports MinIO, and one gets the same `mc` lines and calls from the start.
IMPORTED, SCRIPTED = "imported", "scripted"
USERS = ["user-1", "user-2", "user-3"]
GROUPS = ["group-1", "group-2"]
FOLDERS = ["a/", "b/", "user-1/", "user-2/"]
# No key is a prefix of another, because MinIO's listings would hide the longer one.
KEYS = ["a/x", "a/y", "b/x", "user-1/x", "user-2/x", "top"]
