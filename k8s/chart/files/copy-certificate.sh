# Keeps ca.pem, key.pem and cert.pem in $TO equal to those of $POD in $FROM.
set -eu
umask 077
trap 'exit 0' TERM
copy() {
  local text
  text=$(cat "$FROM/$1") || return 0
  if [ -f "$TO/$2" ] && [ "$text" = "$(cat "$TO/$2")" ]; then return 0; fi
  printf '%s\n' "$text" >"$TO/$2"
  echo "copied $1"
}
while :; do
  if [ -s "$FROM/ca.pem" ] && [ -s "$FROM/$POD.key" ] && [ -s "$FROM/$POD.pem" ]; then
    copy ca.pem ca.pem
    copy "$POD.key" key.pem
    copy "$POD.pem" cert.pem
  else
    echo "waiting for ca.pem, $POD.pem and $POD.key in the Secret" >&2
  fi
  sleep "${PERIOD:-10}" &
  wait $!
done
