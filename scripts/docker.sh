#!/usr/bin/env bash
# Builds images and runs a cluster of containers. Only Docker is needed, because the programs are compiled in the image.
#   scripts/docker.sh build          the images
#   scripts/docker.sh up             build, start seven servers, put a file, get it, kill two servers, get it again
#   scripts/docker.sh down           stop and keep the data. VOLUMES=1 deletes it and the keys, after asking (YES=1 answers)
#   scripts/docker.sh test           all of this under another name, and delete it at the end
# With IPFS=1 there is an eighth server, the bridge to IPFS.
# PREBUILT=1 puts the programs of ./bin into the images instead of compiling them. They must be built on the Debian release
# of the base image.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
export DOCKER_BUILDKIT=1 COMPOSE_DOCKER_CLI_BUILD=1

need_docker() {
  command -v docker >/dev/null 2>&1 || die "docker is missing; Debian and Ubuntu: apt-get install docker.io docker-compose; else see docs.docker.com/engine/install"
  docker info >/dev/null 2>&1 || die "no Docker engine answers$(docker info 2>&1 | sed -n 's/^ERROR: /: /p' | head -n 1); start it (systemctl start docker), or become a member of the group docker"
  if docker compose version >/dev/null 2>&1; then
    compose=(docker compose)
  elif command -v docker-compose >/dev/null 2>&1; then
    compose=(docker-compose)
  else
    die "neither 'docker compose' nor docker-compose is there; Debian: apt-get install docker-compose"
  fi
  one_machine=("${compose[@]}" -p "$COMPOSE_PROJECT_NAME-one" -f docker/one-machine/compose.yaml)
  compose+=(--project-directory docker -f docker/compose.yaml)
}

programs=(metadata-server chunk-server gateway dfsctl)
servers=(m1 m2 m3 n1 n2 n3 g1)
if [ "${IPFS:-0}" = 1 ]; then
  programs+=(ipfs-bridge)
  servers+=(b1)
  # Compose starts the bridge only with its profile, and the gateway must know where it is.
  export COMPOSE_PROFILES=ipfs DFS_BRIDGE=b1:9002
fi

build() {
  local target context=. args=(-q)
  if [ "${PREBUILT:-0}" = 1 ]; then
    context=$(mktemp -d)
    args+=(--build-arg BINARIES=prebuilt)
    local name
    for name in "${programs[@]}"; do
      [ -x "$bin/$name" ] || die "$bin/$name is missing: make build, with IPFS=1 for the bridge"
      refuse_quick_builds "$name"
      # As in dist.sh, so that images and packages have the same bytes.
      install -s -m 755 "$bin/$name" "$context/" 2>/dev/null || cp "$bin/$name" "$context/$name"
    done
    scripts/notices.py "$context/THIRD-PARTY"
  fi
  if [ "$context" = . ]; then
    say "Everything is compiled the first time: some ten minutes on two cores, and 10 GB of disk."
    # At a terminal the build shows how far it is.
    if [ -t 2 ]; then args=(); fi
  fi
  # A folder without git has no commit. That is no reason to fail.
  args+=(--build-arg "DFS_BUILD_COMMIT=${DFS_BUILD_COMMIT:-$(git describe --always --dirty --abbrev=12 2>/dev/null || true)}")
  for target in "${programs[@]}" server; do
    stage "image distribute/$target:$tag"
    docker build -f docker/Dockerfile "${args[@]}" --target "$target" -t "distribute/$target:$tag" "$context" >&2 || {
      [ "$context" = . ] || rm -rf "$context"
      die "the image of $target could not be built; to see why: DOCKER_BUILDKIT=1 docker build -f docker/Dockerfile --target $target ."
    }
  done
  [ "$context" = . ] || rm -rf "$context"
}

dfsctl() { "${compose[@]}" run --rm -T dfsctl "$@" 2>"$work/stderr" || { cat "$work/stderr" >&2; return 1; }; }
container() { "${compose[@]}" ps -q "$1"; }

# The cluster is ready when each server says that it is.
wait_ready() {
  local name id deadline=$((SECONDS + 180)) missing=("${servers[@]}") asked began
  while :; do
    # On a busy machine one round takes minutes, and what it saw first is out of date at its end.
    # There a probe can also time out now and then, so a server that was ready once is not asked again.
    began=$SECONDS asked=("${missing[@]}") missing=()
    for name in "${asked[@]}"; do
      id=$(container "$name")
      [ -n "$id" ] && [ "$(docker inspect -f '{{.State.Health.Status}}' "$id" 2>/dev/null)" = healthy ] || missing+=("$name")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    if [ "$began" -gt $deadline ]; then
      for name in "${missing[@]}"; do
        say "-- $name"
        docker inspect -f '{{range .State.Health.Log}}{{.Output}}{{end}}' "$(container "$name")" 2>/dev/null | tail -n 3 >&2 || true
        "${compose[@]}" logs --tail 20 "$name" >&2 || true
      done
      die "not ready after 180 s: ${missing[*]}"
    fi
    sleep 1
  done
}

same() { [ "$1" = "$2" ] || die "the file came back different: sha256 $2 instead of $1"; }
sum() { sha256sum | cut -d' ' -f1; }

walk() {
  if [ "${IPFS:-0}" != 1 ]; then
    # One that was started before would go on giving files to other peers, because `up` leaves it alone.
    "${compose[@]}" --profile ipfs rm -sf b1 >/dev/null 2>&1 || true
  fi
  stage "Starting ${servers[*]}"
  "${compose[@]}" up -d --no-build >&2
  wait_ready
  stage "One file in, and out again"
  local want got
  # One file has several chunks, and one is so small that the metadata service stores it.
  head -c 20000000 /dev/urandom > "$work/file"
  want=$(sum < "$work/file")
  dfsctl bucket show demo >/dev/null 2>&1 || dfsctl bucket create demo
  dfsctl put - dfs://demo/file < "$work/file"
  dfsctl put - dfs://demo/README.md < README.md
  got=$(dfsctl cat dfs://demo/file | sum)
  same "$want" "$got"
  printf 'put  sha256 %s\nget  sha256 %s\n' "$want" "$got"
  through_gateway "$want"

  stage "A chunk server and a metadata server killed, the file read again"
  docker kill "$(container n1)" "$(container m1)" >/dev/null
  got=$(dfsctl cat dfs://demo/file | sum)
  same "$want" "$got"
  same "$(sum < README.md)" "$(dfsctl cat dfs://demo/README.md | sum)"
  printf 'get  sha256 %s  without n1 and m1\n' "$got"

  stage "Both started again"
  docker start "$(container_any n1)" "$(container_any m1)" >/dev/null
  wait_ready
  dfsctl cluster status
}

# The gateway is for programs outside of the containers' network, so this machine's curl asks it.
through_gateway() { # SHA256
  command -v curl >/dev/null 2>&1 || { say "There is no curl here, so nobody asked the gateway"; return 0; }
  client_file ca.pem > "$work/ca.pem"
  printf 'authorization: Bearer %s\n' "$(client_file admin.key)" > "$work/header"
  same "$1" "$(ask_gateway b/demo/file | sum)"
  printf 'get  sha256 %s  through the gateway\n' "$1"
  # The console answers only to the host of its URL, whatever port Docker has picked.
  curl -sSf -o "$work/console.html" --cacert "$work/ca.pem" -H "host: localhost:${DFS_CONSOLE_PORT:-9002}" \
    "https://$(docker port "$(container g1)" 9002 | head -n 1)/" && grep -qi '<html' "$work/console.html" ||
    die "the gateway serves no console"
  if [ "${IPFS:-0}" = 1 ]; then
    local peer
    peer=$(bridge_id)
    printf 'peer %s  is the bridge, as the gateway knows it\n' "$peer"
  fi
}

ask_gateway() { # PATH
  local web
  web=$(docker port "$(container g1)" 9001 | head -n 1)
  # It answers 503 while it cannot reach the bridge.
  curl -sSf --retry 5 --cacert "$work/ca.pem" -H "@$work/header" "https://$web/$1"
}

# The id by which other peers know the bridge.
bridge_id() {
  local answer id
  answer=$(ask_gateway ipfs-bridge/peers) || die "the gateway does not reach the bridge"
  id=$(sed -n 's/.*"own_id":"\([^"]*\)".*/\1/p' <<<"$answer")
  [ -n "$id" ] || die "the bridge has no id: $answer"
  printf '%s\n' "$id"
}

check_identity() {
  stage "A new container of the bridge is the same peer"
  command -v curl >/dev/null 2>&1 || { say "There is no curl here, so nobody asked the gateway"; return 0; }
  local before after
  before=$(bridge_id)
  "${compose[@]}" rm -sf b1 >&2
  "${compose[@]}" up -d --no-build >&2
  wait_ready
  after=$(bridge_id)
  [ "$before" = "$after" ] || die "the bridge was $before, and is $after now"
  echo "$after"
}

# What the container of dfsctl has: its key and the certificate of the authority.
client_file() { "${compose[@]}" run --rm -T --entrypoint cat dfsctl "/etc/dfs/$1" 2>/dev/null; }

# This works for a stopped container too.
container_any() { docker ps -aq --filter "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME" --filter "label=com.docker.compose.service=$1" | head -n 1; }

check_hardening() {
  stage "What a container may do"
  local name id
  for name in "${servers[@]}"; do
    id=$(container "$name")
    [ "$(docker exec "$id" id -u)" = 10001 ] || die "$name runs as $(docker exec "$id" id)"
    ! docker exec "$id" sh -c 'echo x > /etc/x' 2>/dev/null || die "$name can write its root file system"
    ! docker exec "$id" sh -c 'echo x >> /etc/dfs/key.pem' 2>/dev/null || die "$name can write its key"
    docker exec "$id" sh -c '! ls /etc/dfs/ca.key /etc/dfs/authority 2>/dev/null' || die "$name sees the authority's key"
    docker exec "$id" grep -q '^CapEff:[[:space:]]*0*$' /proc/1/status || die "$name has capabilities"
  done
  echo "user 10001, no capabilities, read-only root, own keys only, read-only"
}

# `run` publishes no port. Podman gives a new volume to the container's user, so only Docker shows that any UID works.
check_one_machine() {
  stage "The compose file of one machine, under another UID"
  local id deadline=$((SECONDS + 180))
  id=$(DFS_BUCKETS=demo "${one_machine[@]}" run -d --user 4711:4711 dfs)
  until [ "$(docker inspect -f '{{.State.Health.Status}}' "$id")" = healthy ]; do
    [ $SECONDS -lt $deadline ] || { docker logs --tail 20 "$id" >&2; die "dfsctl serve is not healthy after 180 s"; }
    sleep 1
  done
  docker exec -i "$id" dfsctl put - dfs://demo/file < "$work/file"
  same "$(sum < "$work/file")" "$(docker exec "$id" dfsctl cat dfs://demo/file | sum)"
}

down() {
  # Without its profile, the bridge would stay.
  compose+=(--profile ipfs)
  if [ "${VOLUMES:-0}" != 1 ]; then "${compose[@]}" down --remove-orphans; return; fi
  if [ "${YES:-0}" != 1 ]; then
    [ -t 0 ] || die "this deletes all files and keys of the containers' cluster; YES=1 to go on"
    local answer
    read -r -p "Delete all files and keys of the containers' cluster $COMPOSE_PROJECT_NAME? [y/N] " answer
    [ "$answer" = y ] || die "nothing was deleted"
  fi
  "${compose[@]}" down --volumes --remove-orphans
}

verb=${1:-}
case $verb in build | up | down | test) ;; *) sed -n '2,9s/^# \{0,1\}//p' "$0" >&2; exit 2 ;; esac
export COMPOSE_PROJECT_NAME=${COMPOSE_PROJECT_NAME:-distribute}
tag=${DFS_IMAGE_TAG:-dev}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
need_docker
case $verb in
  build) build ;;
  up)
    build
    walk
    cat <<LINES

The cluster is up: https://localhost:${DFS_PORT:-8080} and, with dfsctl,

  alias dfsctl='${compose[*]} run --rm -T dfsctl'
  dfsctl put - dfs://demo/notes.txt < notes.txt
  dfsctl ls -l dfs://demo/

The console is at https://localhost:${DFS_CONSOLE_PORT:-9002}. Log in as admin, after you have set a password:

  dfsctl user password admin --password-file - < FILE

For S3 tools:

  ${compose[*]} run --rm -T --entrypoint cat dfsctl /etc/dfs/ca.pem > ca.pem
  eval "\$(dfsctl s3key create tools --env --endpoint https://localhost:${DFS_S3_PORT:-9000})"; export AWS_CA_BUNDLE=ca.pem
  aws --endpoint-url "\$AWS_ENDPOINT_URL" s3 ls s3://demo/

For curl:

  keys=\$(mktemp -d)
  for name in ca.pem admin.key; do ${compose[*]} run --rm -T --entrypoint cat dfsctl /etc/dfs/\$name > \$keys/\$name; done
  export DFS_REST_URL=https://localhost:${DFS_PORT:-8080} DFS_FILES_URL=https://localhost:${DFS_WEB_PORT:-9001}
  export DFS_CA_FILE=\$keys/ca.pem DFS_API_KEY_FILE=\$keys/admin.key

  make docker-down
LINES
    ;;
  down) down ;;
  test)
    export COMPOSE_PROJECT_NAME=dfs-test-$$ DFS_IMAGE_TAG=test-$$ DFS_PORT=0 DFS_S3_PORT=0 DFS_WEB_PORT=0
    export DFS_CONSOLE_PORT=0 DFS_PEER_ADDRESS=127.0.0.1:0
    tag=$DFS_IMAGE_TAG
    clean() {
      status=$?
      if [ $status -ne 0 ]; then "${compose[@]}" ps >&2 || true; "${compose[@]}" logs --tail 15 >&2 || true; fi
      "${compose[@]}" --profile tools --profile ipfs down --volumes --remove-orphans >/dev/null 2>&1 || true
      "${one_machine[@]}" down --volumes --remove-orphans >/dev/null 2>&1 || true
      docker image rm -f distribute/{server,metadata-server,chunk-server,gateway,dfsctl,ipfs-bridge}:"$tag" >/dev/null 2>&1 || true
      rm -rf "$work"
      exit $status
    }
    trap clean EXIT
    build
    walk
    check_hardening
    check_one_machine
    if [ "${IPFS:-0}" = 1 ]; then check_identity; fi
    docker images --format '{{.Repository}} {{.Size}}' --filter "reference=distribute/*:$tag"
    ;;
esac
