# What the scenario `s3-tools` does after the lines in docs/guides/s3-clients.md.
diff -r files restored/files

# A backup that was killed in the middle is in nobody's way. Its lock is that of a dead process.
head -c 40000000 /dev/urandom > files/new
restic backup ./files --limit-upload 500 &
until [ -n "$(restic list locks --no-lock)" ]; do sleep 0.1; done
kill -KILL $!
wait $! || true
restic unlock
rm files/film
restic backup ./files
restic forget --keep-last 1 --prune
restic check --read-data
restic restore latest --target ./again
diff -r files again/files
