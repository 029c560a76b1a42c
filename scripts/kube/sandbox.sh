# shellcheck shell=bash disable=SC2154
# The namespaces and cgroups of scripts/kube.sh. Its cgroups lie below those of the caller, whose limits so apply too.

hierarchies() { sed -n 's/^[1-9][0-9]*:\([^:]*\):.*/\1/p' /proc/self/cgroup; }

make_cgroups() { # NAME; prints the folders
  local id controllers path parent file
  while IFS=: read -r id controllers path; do
    [ "$id" != 0 ] || continue
    parent=/sys/fs/cgroup/${controllers#name=}${path%/}
    mkdir -p "$parent/$1"
    for file in cpuset.cpus cpuset.mems; do
      [ ! -f "$parent/$file" ] || cat "$parent/$file" > "$parent/$1/$file"
    done
    echo "$parent/$1"
  done < /proc/self/cgroup
}

join() { local group; while read -r group; do echo $BASHPID > "$group/cgroup.procs"; done; }
cgroup() { grep -m 1 -E "^/sys/fs/cgroup/([a-z_]+,)?$1[,/]" "$dir/cgroups"; }

# Shows only our own part of the cgroup tree, and lets nothing change the kernel but this namespace's network settings.
seal() {
  local controllers
  mount -t sysfs -o ro,nosuid,nodev,noexec sysfs /sys
  mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  for controllers in $(hierarchies); do
    mkdir "/sys/fs/cgroup/${controllers#name=}"
    mount -t cgroup -o "${controllers/#name=/none,name=}" cgroup "/sys/fs/cgroup/${controllers#name=}"
  done
  mount --bind /proc/sys /proc/sys
  mount --bind /proc/sys/net /proc/sys/net
  mount -o remount,bind,ro /proc/sys
  mount -t tmpfs -o mode=755 tmpfs /run
  mkdir -m 1777 /run/tmp
}

isolated=(unshare --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc --propagation private)
clean_env() { exec env -i PATH="$PATH" HOME=/run/tmp TMPDIR=/run/tmp KUBE_DIR="$dir" "$@"; }

# The first process inside, as the machine numbers it. It counts only while it is in our cgroup.
first() {
  local pid
  pid=$(pgrep -P "$(cat "$dir/pid")") && grep -qx "$pid" "$(cgroup pids)/cgroup.procs" && echo "$pid"
}

start_sandbox() { # VERB
  make_cgroups "kube-test-$$" > "$dir/cgroups" || lack "cgroups cannot be made here"
  echo "${KUBE_MEMORY_MB:-6144}M" > "$(cgroup memory)/memory.limit_in_bytes"
  # The weight of four busy processes, so that a build beside it does not starve the control plane.
  echo 4096 > "$(cgroup cpu)/cpu.shares"
  (join < "$dir/cgroups"; echo $BASHPID > "$dir/pid"; clean_env setsid "${isolated[@]}" --net bash "$dir/scripts/kube.sh" "$1") \
    < /dev/null &> "$dir/log/control" &
  disown
}

# With the first process the kernel ends all others inside, and their mounts and links go with them.
end_sandbox() {
  local group
  [ -f "$dir/cgroups" ] || return 0
  while read -r group; do await 120 "$group to be empty" remove_cgroup "$group"; done < "$dir/cgroups"
}

remove_cgroup() { # FOLDER
  [ -d "$1" ] || return 0
  xargs -r kill -KILL < "$1/cgroup.procs" || true
  find "$1" -depth -type d -delete
}

inside() { # VERB ARGUMENT..
  local pid
  pid=$(first) || die "nothing runs in $dir"
  (join < "$dir/cgroups"; clean_env nsenter --target "$pid" --net --mount --pid --uts --ipc --cgroup bash "$dir/scripts/kube.sh" "$@")
}

run() {
  local pid
  pid=$(first) || die "nothing runs in $dir"
  nsenter --target "$pid" --net env -u http_proxy -u https_proxy -u HTTP_PROXY -u HTTPS_PROXY -u ALL_PROXY -u all_proxy \
    KUBECONFIG="$dir/kubeconfig" KUBECACHEDIR="$dir/cache" \
    HELM_CACHE_HOME="$dir/helm" HELM_CONFIG_HOME="$dir/helm" HELM_DATA_HOME="$dir/helm" "$@"
}
