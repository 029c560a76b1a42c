#!/usr/bin/env bash
# The last step of `make run`: starts the cluster of this clone, puts a file and gets it back, and prints commands to go on
# with. If it is interrupted before the cluster is ready, it stops all servers.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"

export DFSCTL_CONFIG=$data_dir/dfsctl.toml
dfsctl() { "$bin/dfsctl" "$@"; }

work=$(mktemp -d)
ready=0
finish() {
  status=$?
  rm -rf "$work"
  if [ $ready -eq 0 ]; then
    say "Not ready: stopping all servers"
    dfsctl dev down --data-dir "$data_dir" >&2 || true
    if [ $status -eq 0 ]; then status=1; fi
  fi
  exit $status
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

stage "Starting three metadata servers, three chunk servers and a gateway in $data_dir"
options=(--detach)
# The cluster of an older release has no gateway yet.
if [ -f "$data_dir/plan.json" ] && ! grep -q '"gateway"' "$data_dir/plan.json"; then options+=(--gateways 1); fi
if [ "${IPFS:-0}" = 1 ]; then options+=(--ipfs); fi
dfsctl dev up "${options[@]}" --data-dir "$data_dir"

stage "One file in, and out again"
bucket=demo
# The program itself is a good file to try, because it has several chunks.
file=$bin/dfsctl
dfsctl bucket show $bucket >/dev/null 2>&1 || dfsctl bucket create $bucket
dfsctl put "$file" dfs://$bucket/dfsctl
dfsctl get dfs://$bucket/dfsctl "$work/dfsctl"
put_sum=$(sha256sum < "$file" | cut -d' ' -f1)
got_sum=$(sha256sum < "$work/dfsctl" | cut -d' ' -f1)
printf 'put  sha256 %s  %s bytes\nget  sha256 %s  %s bytes\n' \
  "$put_sum" "$(stat -c %s "$file")" "$got_sum" "$(stat -c %s "$work/dfsctl")"
[ "$put_sum" = "$got_sum" ] || die "the file came back different"
echo "identical"
ready=1

field() { grep -o "\"$1\": *\"[^\"]*\"" "$data_dir/cluster.json" | head -n 1 | sed 's/.*: *"\(.*\)"/\1/'; }
d=$(printf 'DFSCTL_CONFIG=%q %q' "$DFSCTL_CONFIG" "$bin/dfsctl")
q() { printf '%q' "$1"; }
if [ -f "$data_dir/s3.env" ]; then cat <<LINES

For S3 tools, after this line:  . $(q "$data_dir/s3.env")

  aws --endpoint-url "\$AWS_ENDPOINT_URL" s3 ls s3://$bucket/
  env -u AWS_CA_BUNDLE rclone lsl :s3:$bucket --s3-env-auth --s3-provider Other --s3-endpoint "\$AWS_ENDPOINT_URL" --ca-cert "\$AWS_CA_BUNDLE"
  restic -r "s3:\$AWS_ENDPOINT_URL/backups" --cacert "\$AWS_CA_BUNDLE" init
LINES
fi
# A gateway of an older release that still runs has no console, and dfsctl says what to do.
if url=$(dfsctl dev console --data-dir "$data_dir"); then
  printf '\nThe web console (this link logs you in once): %s\n' "$url"
fi
cat <<LINES

The cluster is up. Lines to go on with:

  $d put $(q "$here/README.md") dfs://$bucket/README.md
  $d ls -l dfs://$bucket/
  curl --cacert $(q "$(field ca)") -H "authorization: Bearer \$(cat $(q "$(field admin_key_file)"))" "https://$(field api)/files?prefix=/$bucket/"; echo
  curl --cacert $(q "$(field ca)") -H "authorization: Bearer \$(cat $(q "$(field admin_key_file)"))" "https://$(field web)/b/$bucket/dfsctl" | sha256sum
  $d share dfs://$bucket/dfsctl
  $d ipfs add $(q "$here/README.md")
  $d dev kill n1 --data-dir $(q "$data_dir") && $d cat dfs://$bucket/dfsctl | sha256sum
  make -C $(q "$here") stop

LINES
