# Puts a file of several chunks into a bucket of its own, reads it back, and removes both.
set -euo pipefail
bucket=helm-test-$RANDOM$RANDOM
dfsctl bucket create "$bucket"
trap 'dfsctl rm --purge --force "dfs://$bucket/file" && dfsctl bucket rm "$bucket"' EXIT
head -c 20000000 /dev/urandom >"$HOME/file"
dfsctl put "$HOME/file" "dfs://$bucket/file"
put=$(sha256sum <"$HOME/file")
got=$(dfsctl cat "dfs://$bucket/file" | sha256sum)
echo "put sha256 $put"
echo "got sha256 $got"
[ "$put" = "$got" ]
