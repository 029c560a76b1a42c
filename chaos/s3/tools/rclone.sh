# What the scenario `s3-tools` does after the lines in docs/guides/s3-clients.md. It has stored 2,000 files and more.
rclone copy dfs:photos ./copy --transfers 32
diff -r files copy

# The next sync takes over what has changed, and nothing else.
rm -r files/many/1
mkdir files/new
echo new > 'files/new/a+b c'
echo changed > files/many/2/2
rclone sync ./files dfs:photos --transfers 32 -v 2> log
[ "$(grep -c ': Copied' log)" -eq 2 ] || { cat log; exit 1; }
rclone sync dfs:photos ./copy --transfers 32
diff -r files copy

# A film from a pipe, in parts, copied in parts, moved, and read from the middle.
rclone rcat dfs:photos/piped --streaming-upload-cutoff 5M < files/film
rclone copyto files/film 'dfs:photos/in parts' --s3-upload-cutoff 5M
rclone copyto 'dfs:photos/in parts' dfs:photos/copied --s3-copy-cutoff 5M
rclone moveto 'dfs:photos/in parts' 'dfs:photos/moved +'
for name in piped copied 'moved +'; do rclone cat "dfs:photos/$name" | cmp - files/film; done
rclone cat 'dfs:photos/moved +' --offset 7000000 --count 100 | cmp - <(tail -c +7000001 files/film | head -c 100)

rclone purge dfs:photos
[ -z "$(rclone lsf dfs:)" ]
