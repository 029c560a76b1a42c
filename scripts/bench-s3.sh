#!/usr/bin/env bash
# scripts/bench-s3.sh [FILE PID,PID]: measures a gateway of a new cluster, and what it costs beside the SDK. With a FILE that has
# lines like those of s3.env it also measures another S3 server on this machine, whose processes have these ids. That server
# must speak plain HTTP. So the gateway is then measured once more without TLS. If haproxy is installed, both are also measured
# with TLS, which haproxy then does for the other server on PROXY_PORT. Both should keep as many copies, and sync them.
# Those who are compared take turns. SIZE, COUNT, PARALLEL and TURNS change the amounts. Each turn needs nine times SIZE on disk.
# With COPIES=1 it needs a third of that, and the chunk servers hide less of what the gateway adds.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
other=${1:-} pids=${2:-}
if [ -n "$other" ] && [ -z "$pids" ]; then die "name the processes of that server too, whose CPU time counts"; fi
amounts=(--large "${SIZE:-1G}" --count "${COUNT:-10000}" --parallel "${PARALLEL:-16}" --turns "${TURNS:-5}")

data_dir=$(mktemp -d "${TMPDIR:-/tmp}/dfs-bench.XXXXXX")
export DFSCTL_CONFIG=$data_dir/dfsctl.toml
# The one process that runs beside the cluster: a second gateway, or the proxy.
beside=''
finish() {
  if [ -n "$beside" ]; then kill "$beside" 2>/dev/null || true; fi
  beside=''
  "$bin/dfsctl" dev down --data-dir "$data_dir" >/dev/null 2>&1 || true
  rm -rf "$data_dir"
}
trap finish EXIT
trap 'exit 130' INT TERM

up() {
  "$bin/dfsctl" dev up --detach --gateways 1 --data-dir "$data_dir" >/dev/null
  if [ -n "${COPIES:-}" ]; then "$bin/dfsctl" bucket create bench --copies "$COPIES" >/dev/null; fi
}

# Starts a gateway without TLS, and writes plain.env for it.
without_tls() {
  local metadata address='' log=$data_dir/plain.log
  metadata=$(sed -n 's/^metadata = \[\(.*\)\]$/\1/p' "$DFSCTL_CONFIG" | tr -d '" ')
  "$bin/gateway" --id g1 --plain-http --s3-listen 127.0.0.1:0 --web-listen 127.0.0.1:0 --metadata "$metadata" \
    --ca "$data_dir/ca.pem" --cert "$data_dir/g1/cert.pem" --key "$data_dir/g1/key.pem" 2> "$log" &
  beside=$!
  for _ in {1..100}; do
    address=$(sed -n 's/.*"s3":"\([^"]*\)".*/\1/p' "$log")
    [ -z "$address" ] || break
    sleep 0.1
  done
  [ -n "$address" ] || die "the gateway did not start: $(cat "$log")"
  sed "s#https://[0-9.:]*#http://$address#" "$data_dir/s3.env" > "$data_dir/plain.env"
}

# Starts haproxy with the certificate of our gateway in front of the other server, and writes proxied.env for it. It only passes
# bytes on, which is the least work for it.
behind_proxy() {
  local address=127.0.0.1:${PROXY_PORT:-39443} server
  server=$(sed -n 's#.*AWS_ENDPOINT_URL=.*http://\([][A-Za-z0-9.:-]*\).*#\1#p' "$other")
  cat "$data_dir/g1/cert.pem" "$data_dir/g1/key.pem" > "$data_dir/proxy.pem"
  cat > "$data_dir/haproxy.cfg" <<CONFIG
global
  tune.bufsize 65536
listen other
  mode tcp
  timeout connect 5s
  timeout client 10m
  timeout server 10m
  bind $address ssl crt $data_dir/proxy.pem alpn http/1.1
  server other $server
CONFIG
  haproxy -D -f "$data_dir/haproxy.cfg" -p "$data_dir/haproxy.pid"
  beside=$(cat "$data_dir/haproxy.pid")
  { sed "s#http://[][A-Za-z0-9.:-]*#https://$address#" "$other"; grep AWS_CA_BUNDLE "$data_dir/s3.env"; } > "$data_dir/proxied.env"
}

echo "machine: $(nproc) cores, $(awk '/MemTotal/ {printf "%.1f GiB", $2 / 1048576}' /proc/meminfo), $(uname -sr)"
up
"$bin/dfsctl" bench s3 "${amounts[@]}"
[ -n "$other" ] || exit 0
stage "A new cluster with a gateway without TLS (plain.env), and $other"
finish
up
without_tls
"$bin/dfsctl" bench s3 "${amounts[@]}" --env "$data_dir/plain.env" --pids "$(running_pids | paste -sd, -),$beside" \
  --env "$other" --pids "$pids"
command -v haproxy >/dev/null || exit 0
stage "A new cluster (s3.env), and $other behind haproxy (proxied.env), both with TLS"
finish
up
behind_proxy
"$bin/dfsctl" bench s3 "${amounts[@]}" --env "$data_dir/s3.env" --pids "$(running_pids | paste -sd, -)" \
  --env "$data_dir/proxied.env" --pids "$pids,$beside"
