# shellcheck shell=bash disable=SC2034
# lib.sh sources this: how many compilers fit into the memory that is free.

# The most that one compiler holds: for a part of RocksDB, for a crate of a quick build, and for one of a release build.
rocksdb_job_mib=2200
quick_job_mib=3000
release_job_mib=4800
# Few crates are that large, and they depend on each other. Jobs beyond them compile small crates.
large_jobs=4
small_job_mib=1000

# What the kernel could give without swap, or the limit of a container or another control group if that is lower.
# DFS_BUILD_MEMORY_MIB says it instead.
free_memory_mib() {
  if [ -n "${DFS_BUILD_MEMORY_MIB:-}" ]; then
    [[ $DFS_BUILD_MEMORY_MIB =~ ^[1-9][0-9]{0,8}$ ]] || die "DFS_BUILD_MEMORY_MIB=$DFS_BUILD_MEMORY_MIB is not a number of MiB"
    echo "$DFS_BUILD_MEMORY_MIB"
    return
  fi
  local free controllers group file limit
  free=$(awk '$1 == "MemAvailable:" { print int($2 / 1024) }' /proc/meminfo)
  while IFS=: read -r _ controllers group; do
    # The limits of a group's parents hold too.
    while [[ $controllers == "" || $controllers == memory ]]; do
      for file in "/sys/fs/cgroup$group/memory.max" "/sys/fs/cgroup/memory$group/memory.limit_in_bytes"; do
        limit=$(cat "$file" 2>/dev/null) || continue
        if [[ $limit =~ ^[0-9]+$ ]] && [ $((limit >> 20)) -lt "$free" ]; then free=$((limit >> 20)); fi
      done
      [[ $group == /* ]] || break
      group=${group%/*}
    done
  done </proc/self/cgroup
  echo "$free"
}

# The user's CARGO_BUILD_JOBS, or what fits: at least one job, and at most one for each core.
chosen_jobs=${CARGO_BUILD_JOBS:-}
if [ "$chosen_jobs" = "${DFS_LIMITED_JOBS:-}" ]; then chosen_jobs=; fi
jobs_within_memory() { # MIB_OF_A_LARGE_JOB
  if [[ $chosen_jobs =~ ^[1-9][0-9]*$ ]]; then
    echo "$chosen_jobs"
    return
  fi
  local free jobs cores
  free=$(free_memory_mib) || return
  jobs=$((free / $1)) cores=$(nproc)
  if [ "$jobs" -ge $large_jobs ]; then jobs=$((large_jobs + (free - large_jobs * $1) / small_job_mib)); fi
  echo $((jobs < 1 ? 1 : jobs > cores ? cores : jobs))
}

# DFS_LIMITED_JOBS tells a script that this one calls that the number is not the user's.
limit_jobs() { # MIB_OF_A_LARGE_JOB
  [ -z "$chosen_jobs" ] || return 0
  CARGO_BUILD_JOBS=$(jobs_within_memory "$1")
  export CARGO_BUILD_JOBS DFS_LIMITED_JOBS=$CARGO_BUILD_JOBS
}
